"""Stops calls that no type checker has looked at: an argument of the wrong kind is refused before it is sent.

What lies within a list or a structure is left to the function's own side, which reads it anyway.
"""

from __future__ import annotations

import dataclasses
import datetime
import functools
import numbers
import types
import typing
from collections.abc import Mapping, Sequence
from typing import Any

from mobula._calls.refs import ObjectRef
from mobula.stubs._read import Array, type_hints

# The first that fits counts: a bool is a number too, and text a sequence.
_KINDS: tuple[tuple[str, type | tuple[type, ...]], ...] = (
    ("None", type(None)),
    ("a bool", bool),
    ("an int", numbers.Integral),
    ("a float", numbers.Real),
    ("text", str),
    ("bytes", (bytes, bytearray)),
    ("a datetime", datetime.datetime),
    ("a timedelta", datetime.timedelta),
    ("a mapping or a dataclass", Mapping),
    ("a sequence", (Sequence, Array)),
)


@functools.lru_cache(maxsize=256)
def _kind(cls: object) -> str | None:
    """Returns the kind of a class; None where the class alone does not tell."""
    if not isinstance(cls, type) or cls is memoryview:
        return None
    if dataclasses.is_dataclass(cls):
        return _kind(dict)
    return next((kind for kind, base in _KINDS if issubclass(cls, base)), None)


def _taken(hint: Any) -> list[str | None]:
    """Returns the kinds that a parameter takes, beside refs."""
    origin = typing.get_origin(hint) or hint
    if origin in (typing.Union, types.UnionType):
        return [kind for one in typing.get_args(hint) for kind in _taken(one)]
    if origin is ObjectRef:
        return []
    return ["a float", "an int"] if origin is float else [_kind(origin)]


class Parameters:
    """The parameters of a declaration."""

    __slots__ = ("_declared", "_names", "_taken")

    def __init__(self, declared: Any, names: Sequence[str]) -> None:
        """Takes the names of those that are given by their place."""
        self._declared = declared
        self._names = names
        self._taken: dict[str, list[str | None]] | None = None  # read at the first call: annotations mention what is declared later

    def check(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> None:
        """Raises TypeError for an argument of a kind that its parameter does not take."""
        if self._taken is None:
            self._taken = {name: _taken(hint) for name, hint in type_hints(self._declared).items()}
        for name, value in (*zip(self._names, args, strict=False), *kwargs.items()):
            cls: type = type(value)
            taken, kind = self._taken.get(name), _kind(cls)
            if kind is not None and taken and None not in taken and kind not in taken:
                wanted = " or ".join(map(str, dict.fromkeys(taken)))
                raise TypeError(f"{self._declared.__qualname__}() takes {wanted} as '{name}', and was given {kind}")
