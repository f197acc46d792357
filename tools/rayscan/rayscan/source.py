"""Finds the names of Ray in the source of a package."""

from __future__ import annotations

import ast
import re
import warnings
import zipfile
from collections import Counter
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Literal, NamedTuple

Kind = Literal["load", "use", "probe"]
"""How a package needs a name.

* ``load``: while a module loads, in an import, an annotation, a base class or a decorator.
* ``use``: the name is called or read.
* ``probe``: the package goes on if the name is missing.
"""

_NOT_PRODUCT = frozenset({"test", "tests", "testing"})
_CAUGHT = frozenset({"ImportError", "ModuleNotFoundError", "AttributeError"})
_TYPE_PARAMETERS = re.compile(rb"^(\s*(?:async def|def|class) \w+)\[.*?\](?=[(:])", re.MULTILINE)  # of Python 3.12
_DEFINITION = re.compile(rb"\bdef (_\w+)|\b(_\w+)(?:: [^=\n]+)? = ")


class Use(NamedTuple):
    """A name such as "ray.get", a keyword such as "ray.get(timeout=)", or a private attribute such as "._actor_id"."""

    name: str
    kind: Kind


def _is_rays(name: str) -> bool:
    return name.partition(".")[0] == "ray"


def _aliases(tree: ast.AST) -> dict[str, str]:
    """Returns the name of Ray for each local name that an import binds."""
    found: dict[str, str] = {}
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            found |= {a.asname or "ray": a.name if a.asname else "ray" for a in node.names if _is_rays(a.name)}
        elif isinstance(node, ast.ImportFrom) and not node.level and _is_rays(node.module or ""):
            found |= {a.asname or a.name: f"{node.module}.{a.name}" for a in node.names}
        elif isinstance(node, ast.Assign):
            match node:  # such as `ray = lazy_module("ray")`
                case ast.Assign([ast.Name(local)], ast.Call(function, [*_, ast.Constant(str() as module)])):
                    if _is_rays(module) and re.search("import|lazy", ast.unparse(function), re.IGNORECASE):
                        found[local] = module
    return found


class _Reader(ast.NodeVisitor):
    """Collects the uses in one module."""

    def __init__(self, tree: ast.Module) -> None:
        self.uses: list[Use] = []
        self._aliases = _aliases(tree)
        self._lazy_annotations = any(
            isinstance(node, ast.ImportFrom) and node.module == "__future__" for node in tree.body
        )
        self._declaring = False
        self._probing = False
        if self._aliases:
            self.visit(tree)

    def _add(self, name: str, kind: Kind) -> None:
        self.uses.append(Use(name, "probe" if self._probing else kind))

    def _resolve(self, node: ast.expr) -> str | None:
        if isinstance(node, ast.Name):
            return self._aliases.get(node.id)
        if isinstance(node, ast.Attribute) and (owner := self._resolve(node.value)):
            return f"{owner}.{node.attr}"
        if isinstance(node, ast.Call) and self._resolve(node.func) == "ray.get_runtime_context":
            return "ray.get_runtime_context()"
        return None

    def _visit_all(self, nodes: Iterable[ast.AST | None], **state: bool) -> None:
        before = {name: getattr(self, name) for name in state}
        vars(self).update(state)
        for node in filter(None, nodes):
            self.visit(node)
        vars(self).update(before)

    def visit_Import(self, node: ast.Import) -> None:
        for alias in node.names:
            if _is_rays(alias.name):
                self._add(alias.name, "load")

    def visit_ImportFrom(self, node: ast.ImportFrom) -> None:
        if not node.level and _is_rays(node.module or ""):
            for alias in node.names:
                self._add(f"{node.module}.{alias.name}".removesuffix(".*"), "load")

    def visit_If(self, node: ast.If) -> None:
        if ast.unparse(node.test).endswith("TYPE_CHECKING") and not isinstance(node.test, ast.UnaryOp):
            self._visit_all(node.orelse)
        else:
            self.generic_visit(node)

    def visit_Try(self, node: ast.Try) -> None:
        probing = any(
            not isinstance(handler.body[-1], ast.Raise)
            and any(isinstance(part, ast.Name) and part.id in _CAUGHT for part in ast.walk(handler.type or node))
            for handler in node.handlers
        )
        self._visit_all(node.body, _probing=self._probing or probing)
        self._visit_all([*node.handlers, *node.orelse, *node.finalbody])

    def visit_FunctionDef(self, node: ast.FunctionDef | ast.AsyncFunctionDef) -> None:
        annotations = [] if self._lazy_annotations else [node.returns]
        self._visit_all([node.args, *annotations], _declaring=True)
        self._visit_all(node.decorator_list)  # The decorated function uses its decorators.
        self._visit_all(node.body, _probing=False)

    visit_AsyncFunctionDef = visit_FunctionDef

    def visit_arg(self, node: ast.arg) -> None:
        self._visit_all([] if self._lazy_annotations else [node.annotation], _declaring=True)

    def visit_AnnAssign(self, node: ast.AnnAssign) -> None:
        self._visit_all([] if self._lazy_annotations else [node.annotation], _declaring=True)
        self._visit_all([node.target, node.value])

    def visit_ClassDef(self, node: ast.ClassDef) -> None:
        self._visit_all([*node.bases, *node.keywords], _declaring=True)
        self._visit_all([*node.decorator_list, *node.body])

    def visit_Name(self, node: ast.Name) -> None:
        if isinstance(node.ctx, ast.Load) and (name := self._resolve(node)):
            self._add(name, "load" if self._declaring else "use")

    def visit_Attribute(self, node: ast.Attribute) -> None:
        if isinstance(node.ctx, ast.Load) and (name := self._resolve(node)):
            self._add(name, "load" if self._declaring else "use")
            return
        own = isinstance(node.value, ast.Name) and node.value.id in ("self", "cls")
        if node.attr.startswith("_") and isinstance(node.ctx, ast.Load) and not own:
            self._add(f".{node.attr}", "use")
        self.generic_visit(node)

    def visit_Call(self, node: ast.Call) -> None:
        if called := self._resolve(node.func):
            for keyword in node.keywords:
                if keyword.arg:
                    self._add(f"{called}({keyword.arg}=)", "use")
        match node:
            case ast.Call(ast.Name("hasattr" | "getattr" as how), [owner, ast.Constant(str() as name), *default]):
                if (found := self._resolve(owner)) or name.startswith("_"):
                    self._add(f"{found or ''}.{name}", "probe" if how == "hasattr" or default else "use")
            case ast.Call(ast.Attribute(ast.Call(ast.Attribute(_, "options")) as options, "remote")):
                for keyword in options.keywords:
                    if keyword.arg:
                        self._add(f"options({keyword.arg}=)", "use")
        self.generic_visit(node)


def uses_in(source: bytes) -> list[Use]:
    """Returns the uses in a module. Raises SyntaxError if this Python cannot parse it."""
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")  # about the package's escape sequences
        return _Reader(ast.parse(_TYPE_PARAMETERS.sub(rb"\1", source))).uses


def _modules(wheel: Path) -> Iterator[tuple[str, bytes]]:
    with zipfile.ZipFile(wheel) as archive:
        for name in archive.namelist():
            if name.endswith(".py") and _NOT_PRODUCT.isdisjoint(name.split("/")[1:]):
                yield name, archive.read(name)


def scan(wheel: Path) -> tuple[Counter[Use], list[str]]:
    """Counts the uses in a wheel, without running any of it. Also returns the files that cannot be parsed."""
    counts: Counter[Use] = Counter()
    unread = []
    own: set[str] = set()  # A private attribute that the package defines is taken to be its own.
    for name, source in _modules(wheel):
        own |= {f".{(method or field).decode()}" for method, field in _DEFINITION.findall(source)}
        if re.search(rb"""(import |from |["'])ray\b""", source):
            try:
                counts.update(uses_in(source))
            except SyntaxError:
                unread.append(name)
    return Counter({use: count for use, count in counts.items() if use.name not in own}), unread
