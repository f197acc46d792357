"""Tells from a frame why a program asks for a name."""

from __future__ import annotations

import ast
import dis
import functools
import inspect
import linecache
import warnings
from collections.abc import Iterator
from types import FrameType
from typing import Any

IMPORT_ERRORS = frozenset({"ImportError", "ModuleNotFoundError"})
ATTRIBUTE_ERRORS = frozenset({"AttributeError"})
_ALL_ERRORS = frozenset({"Exception", "BaseException"})
_ANSWERS = frozenset({"AttributeError", "SkipTest"})
"""A handler that raises one of these tells ``hasattr`` or a test runner that a feature is absent."""


def is_importlib(frame: FrameType) -> bool:
    """Reports whether a frame belongs to Python's import system."""
    return str(frame.f_globals.get("__name__")).partition(".")[0] in ("importlib", "_frozen_importlib")


def _instruction(frame: FrameType) -> str:
    code, offset = frame.f_code.co_code, frame.f_lasti
    while offset > 0 and dis.opname[code[offset]] == "CACHE":
        offset -= 2
    return dis.opname[code[offset]]


def imports(frame: FrameType) -> bool:
    """Reports whether a frame asks for a name on behalf of ``from module import name``."""
    return frame.f_code.co_name == "_handle_fromlist" or _instruction(frame) == "IMPORT_FROM"


def declares(frame: FrameType) -> bool:
    """Reports whether a frame reads ``owner.name`` in the body of a module or a class, or in an annotation.

    That is where base classes, decorators and default values are read. ``hasattr`` and ``getattr`` do not count.
    """
    in_function = frame.f_code.co_flags & inspect.CO_OPTIMIZED and frame.f_code.co_name != "__annotate__"
    return not in_function and _instruction(frame) in ("LOAD_ATTR", "LOAD_METHOD")


def decorates(frame: FrameType) -> bool:
    """Reports whether a frame evaluates or applies a decorator."""
    return any(
        _covers([decorator], frame)
        for node in _enclosing(frame) or ()
        for decorator in getattr(node, "decorator_list", ())
    )


def probes(frame: FrameType, errors: frozenset[str]) -> bool:
    """Reports whether the program would catch one of these errors from this frame, and go on without the name.

    A handler of all exceptions counts only directly around the lookup or around an import. Elsewhere it reports
    failures, and does not test for a feature. The frames of Mobula, which runs a worker's code, end the search.
    """
    direct = True
    raised = set(errors)
    current: FrameType | None = frame
    while current is not None and not str(current.f_globals.get("__name__")).startswith("mobula."):
        if is_importlib(current):
            direct = True
        elif _catches(current, raised, direct):
            return True
        else:
            direct = False
        current = current.f_back
    return False


def _catches(frame: FrameType, raised: set[str], direct: bool) -> bool:
    """Reports whether a frame handles one of the raised errors. It adds those that its handlers raise instead."""
    entries = dis.Bytecode(frame.f_code).exception_entries  # type: ignore[attr-defined]
    if not any(entry.start <= frame.f_lasti < entry.end for entry in entries):
        return False
    nodes = _enclosing(frame)
    if nodes is None:
        return direct or not raised.isdisjoint(frame.f_code.co_names)
    for node in reversed(nodes):
        errors = raised | _ALL_ERRORS if direct else raised
        if isinstance(node, ast.With) and _covers(node.body, frame):  # such as contextlib.suppress(ImportError)
            if any(errors & _mentioned(item.context_expr, frame) for item in node.items):
                return True
        elif isinstance(node, ast.Try | ast.TryStar) and _covers(node.body, frame):
            handlers = [h for h in node.handlers if errors & _mentioned(h.type or ast.Name("BaseException"), frame)]
            if not handlers:
                continue
            instead = _raised_by(handlers[0].body[-1], frame)
            if not _gives_up(handlers[0].body) or instead & _ANSWERS:
                return True
            raised |= instead
    return False


def _gives_up(body: list[ast.stmt]) -> bool:
    """Reports whether a handler always raises or exits."""
    if any(isinstance(node, ast.Return | ast.Continue | ast.Break) for part in body for node in ast.walk(part)):
        return False
    last = body[-1]
    return isinstance(last, ast.Raise) or ast.unparse(last).startswith(("sys.exit(", "exit("))


def _mentioned(expression: ast.expr, frame: FrameType) -> set[str]:
    """Returns the names in an expression, and the names of the classes for which they stand."""
    names: set[str] = set()
    for node in ast.walk(expression):
        if isinstance(node, ast.Name | ast.Attribute):
            names.add(node.id if isinstance(node, ast.Name) else node.attr)
            names.update(kind.__name__ for kind in _classes(node, frame))
    return names


def _raised_by(statement: ast.stmt, frame: FrameType) -> set[str]:
    """Returns the names by which a specific handler could catch the error of a ``raise`` statement."""
    if not isinstance(statement, ast.Raise) or statement.exc is None:
        return set()
    error = statement.exc.func if isinstance(statement.exc, ast.Call) else statement.exc
    bases = {base.__name__ for kind in _classes(error, frame) for base in kind.__mro__}
    return bases - _ALL_ERRORS - {"object", "SystemExit"}


def _classes(expression: ast.expr, frame: FrameType) -> list[type]:
    """Returns the class, or the tuple of classes, for which a dotted name stands."""
    value = _value(expression, frame)
    return [each for each in (value if type(value) is tuple else [value]) if issubclass(type(each), type)]


def _value(expression: ast.expr, frame: FrameType) -> Any:
    """Returns the value of a dotted name, or None. It runs none of the program's code."""
    if isinstance(expression, ast.Attribute):
        return inspect.getattr_static(_value(expression.value, frame), expression.attr, None)
    if not isinstance(expression, ast.Name):
        return None
    name, code = expression.id, frame.f_code
    if name in code.co_varnames + code.co_cellvars + code.co_freevars:
        return frame.f_locals.get(name)
    return frame.f_globals.get(name, frame.f_builtins.get(name))


def _covers(nodes: list[ast.stmt] | list[ast.expr], frame: FrameType) -> bool:
    return nodes[0].lineno <= (frame.f_lineno or 0) <= (nodes[-1].end_lineno or 0)


def _enclosing(frame: FrameType) -> list[ast.AST] | None:
    """Returns the nodes around the current line, within the frame's function. Returns None without source."""
    tree = _parse("".join(linecache.getlines(frame.f_code.co_filename, frame.f_globals)))
    if tree is None:
        return None
    nodes: list[ast.AST] = []
    for node in _around(tree, frame.f_lineno or 0):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef) and _covers(node.body, frame):
            nodes.clear()  # A try statement around a definition is not active during a call.
        nodes.append(node)
    return nodes


def _around(parent: ast.AST, line: int) -> Iterator[ast.AST]:
    for node in ast.iter_child_nodes(parent):
        if isinstance(node, ast.stmt):
            first = min(part.lineno for part in (node, *getattr(node, "decorator_list", ())))
            if not first <= line <= (node.end_lineno or first):
                continue
            yield node
        if not isinstance(node, ast.expr):
            yield from _around(node, line)


@functools.lru_cache(maxsize=8)
def _parse(source: str) -> ast.Module | None:
    try:
        with warnings.catch_warnings(action="ignore"):  # The compiler has already warned of this source.
            return ast.parse(source) if source else None
    except (SyntaxError, ValueError):
        return None
