"""Checks calls that no type checker has looked at.

An argument of the wrong kind, or with a part of the wrong kind, is refused before it is sent.
"""

from __future__ import annotations

import dataclasses
import datetime
import functools
import inspect
import itertools
import numbers
import types
import typing
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Any

from mobula._calls.call import PYTHON
from mobula._calls.declared import Array, type_hints
from mobula._calls.refs import ObjectRef
from mobula.stubs._portable import portable_refs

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

_UNPICKLED = (type(None), bool, int, float, complex, str, bytes, object, Any)
"""The types whose values every language can read however Python stored them, and the types that say nothing about their
values.
"""


@functools.lru_cache(maxsize=256)
def _kind(cls: object) -> str | None:
    """Returns the kind of a class; None where the class alone does not tell."""
    if not isinstance(cls, type) or cls is memoryview:
        return None
    if dataclasses.is_dataclass(cls):
        return _kind(dict)
    return next((kind for kind, base in _KINDS if issubclass(cls, base)), None)


def has_parts(value: object) -> bool:
    """Reports whether there is more to look at in a value than its class."""
    return isinstance(value, (list, tuple, dict)) or dataclasses.is_dataclass(value)


def _alternatives(hint: Any) -> list[Any]:
    """Returns the types that a parameter takes, beside refs."""
    origin = typing.get_origin(hint) or hint
    if origin in (typing.Union, types.UnionType):
        return [alternative for one in typing.get_args(hint) for alternative in _alternatives(one)]
    if origin is ObjectRef:
        return []
    return [float, int] if origin is float else [type(None) if hint is None else hint]


class _Mismatch(typing.NamedTuple):
    path: str
    wanted: str
    given: str


class _Declared:
    """A type, as far as values are compared with it."""

    __slots__ = ("_elements", "_fitting", "_hints", "_kinds", "_values", "pickled")

    def __init__(self, hint: Any) -> None:
        self._hints = _alternatives(hint)
        self._kinds = [_kind(typing.get_origin(one) or one) for one in self._hints]
        classes: list[Any] = [typing.get_origin(one) or one for one in self._hints]
        # a copy would cost an array its shared memory
        self.pickled = Array not in classes and any(one not in _UNPICKLED for one in classes)
        self._fitting: set[type] = set()  # classes without parts that have passed
        self._elements = self._within(list, Sequence, tuple)
        self._values = None if any(map(dataclasses.is_dataclass, self._hints)) else self._within(dict, Mapping)

    def _within(self, *origins: object) -> _Declared | None:
        """Returns the type of all that lies in such a container, if only one can be meant."""
        meant = [one for one in self._hints if typing.get_origin(one) in origins]
        return (
            _Declared(typing.get_args(meant[0])[-1])
            if len(meant) == 1 and typing.get_origin(meant[0]) is not tuple
            else None
        )

    def mismatch(self, value: Any) -> _Mismatch | None:
        """Returns the first part of a value that is of another kind than was declared."""
        cls: type = type(value)
        if cls in self._fitting or not self._kinds or None in self._kinds:
            return None
        kind = _kind(cls)
        if kind is not None and kind not in self._kinds:
            return _Mismatch("", " or ".join(map(str, dict.fromkeys(self._kinds))), kind)
        if not has_parts(value):
            self._fitting.add(cls)
        elif isinstance(value, (list, tuple)):
            return self._elements._among(range(len(value)), value) if self._elements else None
        elif isinstance(value, dict):
            return self._values._among(value, value.values()) if self._values else None
        elif cls in self._hints:
            for name, field in _declared(cls).items():
                if found := field.mismatch(getattr(value, name)):
                    return found._replace(path=f".{name}{found.path}")
        return None

    def _among(self, keys: Iterable[object], values: Collection[object]) -> _Mismatch | None:
        if not self._fitting.issuperset(map(type, values)):
            for key, value in zip(keys, values, strict=True):
                if found := self.mismatch(value):
                    return found._replace(path=f"[{key!r}]{found.path}")
        return None


@functools.cache
def _declared(thing: object) -> dict[str, _Declared]:
    """Returns the fields of a dataclass, or the parameters of a function.

    That waits for the first call: they mention what is declared later.
    """
    return {name: _Declared(hint) for name, hint in type_hints(thing).items()}


class Parameters:
    """The parameters of a declaration."""

    __slots__ = ("_function", "_names", "_pickled", "_rest")

    def __init__(self, declared: Any, skip_first: bool) -> None:
        self._function = declared
        self._pickled: frozenset[str] | None = None
        names, rest, _ = inspect.getargs(declared.__code__)
        self._names = names[skip_first : declared.__code__.co_argcount]
        self._rest = rest or ""

    def pickled(self) -> frozenset[str]:
        """Returns the names of the parameters whose values Python pickles when it puts or returns them."""
        if self._pickled is None:
            self._pickled = frozenset(
                name for name, declared in _declared(self._function).items() if declared.pickled and name != "return"
            )
        return self._pickled

    def name(self, position: int) -> str:
        """Returns the name of the parameter that takes the argument at a position."""
        return self._names[position] if position < len(self._names) else self._rest

    def check(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> None:
        """Raises TypeError for an argument, or a part of one, of a kind that its parameter does not take."""
        declared = _declared(self._function)
        for name, value in (
            *zip(itertools.chain(self._names, itertools.repeat(self._rest)), args, strict=False),
            *kwargs.items(),
        ):
            try:
                found = declared[name].mismatch(value) if name in declared else None
            except RecursionError:  # packing it tells whether it holds itself
                continue
            if found:
                raise TypeError(
                    f"{self._function.__qualname__}() takes {found.wanted} as '{name}{found.path}', "
                    f"and was given {found.given}"
                )


def checked(constructor: Callable[..., Any]) -> Callable[..., Any]:
    """Returns the function of a class method, which checks its arguments first."""
    parameters = Parameters(constructor, skip_first=True)

    @functools.wraps(constructor)
    def construct(cls: type, /, *args: Any, **kwargs: Any) -> Any:
        parameters.check(args, kwargs)
        if cls._source.language != PYTHON:  # type: ignore[attr-defined]
            args, kwargs = portable_refs(parameters, args, kwargs)
        return constructor(cls, *args, **kwargs)

    return construct
