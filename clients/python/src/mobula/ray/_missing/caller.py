"""Tells from a frame why a program asks for a name."""

from __future__ import annotations

import ast
import dis
import functools
import inspect
import linecache
import sys
import warnings
from collections.abc import Iterator
from types import FrameType
from typing import Any

IMPORT_ERRORS = frozenset({"ImportError", "ModuleNotFoundError"})
ATTRIBUTE_ERRORS = frozenset({"AttributeError"})
_ALL_ERRORS = frozenset({"Exception", "BaseException"})
_ANSWERS = frozenset({"AttributeError", "SkipTest"})
"""A handler that raises one of these tells ``hasattr`` or a test runner that a feature is absent."""
_LOADERS = frozenset({"_frozen_importlib", "importlib", "mobula", "runpy", "unittest"})
"""The packages none of whose handlers is the program's."""
_RUNNERS = sys.stdlib_module_names | {"_pytest", "hydra", "pluggy", "ray"}
"""The packages that catch all exceptions of the program's functions, only to report them or to pass them on."""
_OUTERMOST = frozenset({"IPython.core.interactiveshell", "_pytest.runner"})
"""The modules that run a cell or a test. No error of the program gets past them."""


def _module(frame: FrameType) -> str:
    """Returns the name of a frame's module, also if that runs as ``__main__``."""
    return str(getattr(frame.f_globals.get("__spec__"), "name", frame.f_globals.get("__name__")))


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


def runs_import(frame: FrameType) -> bool:
    """Reports whether a frame is at an ``import`` statement."""
    return _instruction(frame) in ("IMPORT_FROM", "IMPORT_NAME")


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

    Every handler on the stack counts, also one of all exceptions, unless it belongs to code that only runs the program.
    """
    raised = set(errors)
    current: FrameType | None = frame
    while current is not None and (module := _module(current)) not in _OUTERMOST:
        package = module.partition(".")[0]
        only_runs = package in _RUNNERS and current is not frame and not runs_import(current)
        if package not in _LOADERS and _catches(current, raised, frozenset() if only_runs else _ALL_ERRORS):
            return True
        current = current.f_back
    return False


def _catches(frame: FrameType, raised: set[str], general: frozenset[str]) -> bool:
    """Reports whether a frame handles one of the raised errors. It adds those that its handlers raise instead.

    ``general`` are further names by which a handler counts.
    """
    code = frame.f_code
    entries = dis.Bytecode(code).exception_entries  # type: ignore[attr-defined]
    if not any(entry.start <= frame.f_lasti < entry.end for entry in entries):
        return False
    nodes = _enclosing(frame)
    if nodes is None:  # From Python 3.12 on, every generator and coroutine has an entry, but without this instruction.
        has_handler = dis.opmap["PUSH_EXC_INFO"] in code.co_code[::2]
        return has_handler and (bool(general) or not raised.isdisjoint(code.co_names))
    for node in reversed(nodes):
        errors = raised | general
        if isinstance(node, ast.With | ast.AsyncWith) and _covers(node.body, frame):
            if any(_suppresses(item.context_expr, errors, frame) for item in node.items):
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


def _suppresses(manager: ast.expr, errors: set[str], frame: FrameType) -> bool:
    """Reports whether a context manager may suppress one of the errors.

    It may if it is given the error, if its code names the error, or if it directly surrounds the import.
    """
    names = _mentioned(manager, frame)
    if runs_import(frame) and "catch_warnings" not in names:
        return True
    value = _value(manager.func if isinstance(manager, ast.Call) else manager, frame)
    function = inspect.unwrap(value) if inspect.isfunction(value) else inspect.getattr_static(value, "__exit__", None)
    return not errors.isdisjoint([*names, *(function.__code__.co_names if inspect.isfunction(function) else ())])


def _gives_up(body: list[ast.stmt]) -> bool:
    """Reports whether a handler always raises, or exits with a failure."""
    if any(isinstance(node, ast.Return | ast.Continue | ast.Break) for part in body for node in ast.walk(part)):
        return False
    last = body[-1]
    action = last.exc if isinstance(last, ast.Raise) else last.value if isinstance(last, ast.Expr) else None
    function, arguments = (action.func, action.args) if isinstance(action, ast.Call) else (action, [])
    if function is None or not ast.unparse(function).lower().endswith("exit"):
        return isinstance(last, ast.Raise)
    return any(
        isinstance(status, ast.JoinedStr) or (isinstance(status, ast.Constant) and status.value) for status in arguments
    )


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
