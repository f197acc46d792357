"""Digests of an actor class, with which ``get_if_exists`` tells that an existing actor runs other code.

A digest must not depend on the folder, the process or the hash seed. So it covers code, and no value that was computed
at run time. The node computes the digests of code that is given by name (nodemanager/system/codedigest).
"""

from __future__ import annotations

import ast
import hashlib
import os
import sys
from collections.abc import Iterable, Iterator
from types import CodeType, FunctionType
from weakref import WeakKeyDictionary

from mobula import _syntax
from mobula._session.process import IMPORTED_AT

_known: WeakKeyDictionary[type, str] = WeakKeyDictionary()


def digests_of(cls: type) -> str:
    """Returns the value of Template.code_digest for a class."""
    if (text := _known.get(cls)) is None:
        classes = [c for c in cls.__mro__ if str(c.__module__).partition(".")[0] not in sys.stdlib_module_names]
        python = f"{sys.version_info[:3]}-O{sys.flags.optimize}".replace(" ", "")
        text = f"methods{python}:{_digest(line for c in classes for line in _methods(c))}"
        sources = [_source(c) for c in classes]
        found = "".join(str(int(bool(source))) for source in sources)
        text = _known[cls] = f"{text} syntax{sys.version_info[1]}-{found}:{_digest(sources)}"
    return text


def differ(ours: str, theirs: str) -> bool:
    """Reports whether any method that both have used has given different digests."""
    by_method = {method: digest for method, _, digest in (entry.partition(":") for entry in theirs.split())}
    return any(
        by_method.get(method, digest) != digest
        for method, _, digest in (entry.partition(":") for entry in ours.split())
    )


def _digest(parts: Iterable[str]) -> str:
    return hashlib.sha256("\n".join(parts).encode(errors="backslashreplace")).hexdigest()[:32]


def _methods(cls: type) -> Iterator[str]:
    """Describes the names and constants in the methods of a class. It needs no source.

    The instructions are left out, because Python compiles the same method differently depending on the imports of its
    module.
    """
    for name, member in sorted(vars(cls).items()):
        function = (
            member.fget
            if isinstance(member, property)
            else member.__func__
            if isinstance(member, staticmethod | classmethod)
            else member
        )
        if isinstance(function, FunctionType) and function.__code__.co_name == name:
            yield f"{name} {_describe(function.__code__)}"


def _describe(constant: object) -> str:
    if isinstance(constant, CodeType):
        is_class_body = "__qualname__" in constant.co_names  # Its constants include its line number.
        return _describe((constant.co_names, constant.co_varnames, () if is_class_body else constant.co_consts))
    if isinstance(constant, tuple):
        return f"({','.join(map(_describe, constant))})"
    if isinstance(constant, frozenset):
        return f"{{{','.join(sorted(map(_describe, constant)))}}}"
    return hex(constant) if type(constant) is int else repr(constant)


def _source(cls: type) -> str:
    """Returns the syntax of a class, and of the definitions in its module that it uses.

    It is empty if that is not known for certain.
    """
    module = _parse(getattr(sys.modules.get(cls.__module__), "__file__", None) or "")
    used: list[ast.AST] = [
        node for node in ast.walk(module) if isinstance(node, ast.ClassDef) and node.name == cls.__name__
    ]
    if len(used) != 1:
        return ""
    unused = [(statement, _defined(statement)) for statement in module.body if statement is not used[0]]
    for node in used:  # The list grows.
        wanted = (
            _names(node, ast.Load) - _names(node, ast.Store) - {n.arg for n in ast.walk(node) if isinstance(n, ast.arg)}
        )
        used += [statement for statement, names in unused if names & wanted]
        unused = [(statement, names) for statement, names in unused if not names & wanted]
    return "\n".join(sorted(map(ast.dump, used)))


def _parse(path: str) -> ast.Module:
    try:
        if os.stat(path).st_ctime <= IMPORTED_AT:  # A newer file may not be the one that this process has loaded.
            with open(path, "rb") as file:
                return _syntax.parse(file.read())
    except (OSError, SyntaxError, ValueError, RecursionError, SystemError):
        pass
    return ast.Module([], [])


def _defined(statement: ast.stmt) -> set[str]:
    if isinstance(statement, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
        return {statement.name}
    return _names(statement, ast.Store) if isinstance(statement, ast.Assign | ast.AnnAssign) else set()


def _names(node: ast.AST, use: type[ast.expr_context]) -> set[str]:
    return {n.id for n in ast.walk(node) if isinstance(n, ast.Name) and isinstance(n.ctx, use)}
