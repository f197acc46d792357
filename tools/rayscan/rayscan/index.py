"""Lists the modules of an installed Ray and the names in each, for ``mobula.ray._missing``."""

from __future__ import annotations

import ast
import importlib
import importlib.metadata
import importlib.util
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

_LEFT_OUT = frozenset({"tests", "thirdparty_files", "vendor", "vendored", "tuned_examples"})


class Binding(NamedTuple):
    """A name at the top level of a module. ``origin`` is the module and the name from which it is imported."""

    name: str
    origin: tuple[str, str] | None = None
    is_type_variable: bool = False


def bindings(body: Iterable[ast.AST], package: str) -> Iterator[Binding]:
    """Yields the names that statements define, or import from Ray. Relative imports start at ``package``."""
    for node in body:
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
            yield Binding(node.name)
        elif isinstance(node, ast.Assign | ast.AnnAssign) and node.value is not None:
            variable = isinstance(node.value, ast.Call) and ast.unparse(node.value.func).endswith("TypeVar")
            for target in node.targets if isinstance(node, ast.Assign) else [node.target]:
                names = target.elts if isinstance(target, ast.Tuple) else [target]
                yield from (Binding(name.id, None, variable) for name in names if isinstance(name, ast.Name))
        elif isinstance(node, ast.ImportFrom):
            source = importlib.util.resolve_name("." * node.level + (node.module or ""), package)
            if source.partition(".")[0] == "ray":
                yield from (Binding(alias.asname or alias.name, (source, alias.name)) for alias in node.names)
        elif isinstance(node, ast.If) and ast.unparse(node.test).endswith(("TYPE_CHECKING", "'__main__'")):
            yield from bindings(node.orelse, package)
        elif isinstance(node, ast.If | ast.Try | ast.With | ast.ExceptHandler):
            yield from bindings(ast.iter_child_nodes(node), package)


class Index:
    """The names of the package in the directory ``root``."""

    def __init__(self, root: Path) -> None:
        self.modules: dict[str, dict[str, Binding]] = {}
        self._packages: list[str] = []
        for file in sorted(root.rglob("*.py")):
            parts = ("ray", *file.relative_to(root).with_suffix("").parts)
            if _LEFT_OUT.isdisjoint(parts) and all(part.isidentifier() for part in parts):
                self._read(file, parts)
        for module, names in self.modules.items():
            if (star := names.pop("*", None)) and star.origin:
                source = star.origin[0]
                public = [name for name in self.modules.get(source, ()) if name[0] not in "_*"]
                self.modules[module] = {name: Binding(name, (source, name)) for name in public} | names

    def _read(self, file: Path, parts: tuple[str, ...]) -> None:
        for length in range(1, len(parts)):  # A directory needs no __init__.py.
            self.modules.setdefault(".".join(parts[:length]), {})
        package = ".".join(parts[:-1])
        module = package if parts[-1] == "__init__" else ".".join(parts)
        self.modules[module] = {b.name: b for b in bindings(ast.parse(file.read_bytes()).body, package)}
        if module == package and "._" not in module:
            self._packages.append(module)

    def _definition(self, module: str, name: str) -> tuple[str, str]:
        seen = {(module, name)}
        while (found := self.modules.get(module, {}).get(name)) and found.origin and found.origin not in seen:
            module, name = found.origin
            seen.add(found.origin)
        return module, name

    def lines(self) -> Iterator[str]:
        """Yields a line for each module, in the format that ``mobula.ray._missing.index`` describes."""
        exporters = {
            (self._definition(package, name), name): package
            for package in sorted(self._packages, key=lambda package: -package.count("."))
            for name in self.modules[package]
        }
        for module, names in sorted(self.modules.items()):
            words = [_short(module)]
            for name in sorted(names):
                home, original = definition = self._definition(module, name)
                if name.startswith("__"):
                    continue
                if f"{home}.{original}" == f"{module}.{name}" and names[name].origin:
                    continue  # It is a submodule.
                if names[name].origin and module not in self._packages and _is_internal(module):
                    continue
                variable = self.modules.get(home, {}).get(original, names[name]).is_type_variable
                exporter = exporters.get((definition, name), module)
                words.append("~" * variable + name + (f"@{_short(exporter)}" if exporter != module else ""))
            yield " ".join(words)


def _is_internal(module: str) -> bool:
    """Reports whether programs are unlikely to import a name through this module, if another one defines it."""
    return any(part in module for part in ("._internal.", ".examples.", "serve._private.", "autoscaler.", "dashboard."))


def _short(module: str) -> str:
    return module.removeprefix("ray").removeprefix(".") or "."


def text() -> str:
    """Returns the list for the Ray that this Python imports."""
    root = Path(importlib.import_module("ray").__path__[0])
    index = Index(root)
    for module in ["ray._raylet", *(name for name in index.modules if name.endswith("_pb2"))]:
        names = vars(importlib.import_module(module))  # The source does not show the names of these modules.
        index.modules[module] = {
            name: Binding(name) for name in names if not name.startswith("_") or module == "ray._raylet"
        }
    header = f"# Code generated by `make ray-scan` from Ray {importlib.metadata.version('ray')}. DO NOT EDIT."
    return "\n".join([header, *index.lines(), ""])


if __name__ == "__main__":
    Path(sys.argv[1]).write_text(text())
