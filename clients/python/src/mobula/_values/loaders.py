"""Lets a pickle call a function that earlier versions of this package lack.

A job's processes may have different versions.

The pickle has an expression that does the same work more slowly. An earlier version evaluates the expression, and this
version imports the function.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from importlib import import_module
from typing import Any


class _Call:
    """Represents the result of a call that is made when the pickle is loaded."""

    __slots__ = ("_reduced",)

    def __init__(self, function: Callable[..., Any], *arguments: object) -> None:
        self._reduced = function, arguments

    def __reduce__(self) -> tuple[Any, ...]:
        return self._reduced

    def __call__(self, *arguments: object) -> Any:
        raise TypeError("only the reader of the pickle can make this call")  # pickle requires a callable object


_FIND = _Call(getattr, _Call(import_module, "mobula._values"), "find_loader", eval)
"""Every version has the package ``mobula._values``."""


def with_fallback(function: Callable[..., Any], expression: str) -> Callable[..., Any]:
    """Returns the callable that a reducer must use in place of the function.

    Stored pickles contain the function's name, so that name must not change.
    """
    return _Call(_FIND, f"{expression} # {function.__module__} {function.__name__}")


@cache
def find_loader(text: str) -> Any:
    """Returns the function that the comment after an expression names."""
    _, module, name = text.rsplit(" ", 2)
    return getattr(import_module(module), name)
