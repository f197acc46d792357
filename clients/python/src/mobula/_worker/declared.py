"""Converts arguments from other languages to the types that the function has declared.

A map becomes a dataclass, and a text becomes a member of an enum.
"""

from __future__ import annotations

import functools
import types
from collections.abc import Callable, Collection
from typing import Any

from mobula._annotations import read_signature, read_type_hints
from mobula._calls.declared import Reader, reader_of


def fit(
    function: Callable[..., Any], args: list[Any], kwargs: dict[str, Any], only: Collection[int] | None = None
) -> tuple[list[Any], dict[str, Any]]:
    """Returns the arguments of a call as its function declares them.

    What it does not declare, or what is that already, stays as it came.

    ``only`` limits the conversion to the arguments at these positions. Keyword arguments are counted after the
    positional ones. Raises TypeError or ValueError for a value that cannot be what was declared, with the parameter's
    name.
    """
    method = isinstance(function, types.MethodType)
    if method:
        function = function.__func__  # type: ignore[attr-defined]
    if not isinstance(function, types.FunctionType):
        return args, kwargs
    positional, rest, named = _readers(function, method or function.__name__ == "__init__")
    if not named:
        return args, kwargs
    fitted = [
        _read(positional[i] if i < len(positional) else rest, v) if only is None or i in only else v
        for i, v in enumerate(args)
    ]
    if kwargs:
        kwargs = {
            k: _read((k, named.get(k)), v) if only is None or i in only else v
            for i, (k, v) in enumerate(kwargs.items(), len(args))
        }
    return fitted, kwargs


def _read(parameter: tuple[str, Reader | None], value: Any) -> Any:
    name, read = parameter
    if read is None:
        return value
    try:
        return read(value)
    except (TypeError, ValueError) as e:
        e.args = (f"argument {name}: {e}",)
        raise


@functools.lru_cache(maxsize=4096)
def _readers(
    function: Callable[..., Any], skip_first: bool
) -> tuple[list[tuple[str, Reader | None]], tuple[str, Reader | None], dict[str, Reader]]:
    """Returns three readers: for the positional parameters, for those after them, and for named ones."""
    nothing: tuple[str, Reader | None] = ("", None)
    try:
        hints = read_type_hints(function)
        parameters = list(read_signature(function).parameters.values())[skip_first:]
    except Exception:  # annotations that only a checker understands, and functions that are not written in Python
        return [], nothing, {}
    named = {
        p.name: _or_none(read) if p.default is None else read
        for p in parameters
        if (read := reader_of(hints.get(p.name))) is not None
    }
    positional = [
        (p.name, named.get(p.name)) for p in parameters if p.kind in (p.POSITIONAL_ONLY, p.POSITIONAL_OR_KEYWORD)
    ]
    rest = next(((p.name, named.get(p.name)) for p in parameters if p.kind is p.VAR_POSITIONAL), nothing)
    return positional, rest, named


def _or_none(read: Reader) -> Reader:
    """Returns the reader of a parameter whose default is None.

    Such a parameter takes None even if its annotation does not say so.
    """
    return lambda value: None if value is None else read(value)
