"""Values that arrive as plain data, and become what a generated package declares."""

from __future__ import annotations

import dataclasses
import enum
import types
import typing
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, TypeVar

from mobula._calls.handle import ActorHandle
from mobula._calls.refs import ObjectRef
from mobula._calls.streams import ObjectRefGenerator
from mobula.exceptions import BadValueError

C = TypeVar("C")
Reader = Callable[[Any], Any]

NAMES = "__mobula_names__"
"""Attribute of a dataclass: the names of its fields in other languages, by their names here."""


def structure(*names: str) -> Callable[[type[C]], type[C]]:
    """Says what the fields of a dataclass are called where it comes from, in their order."""

    def name(cls: type[C]) -> type[C]:
        fields = dataclasses.fields(cls)  # type: ignore[arg-type]
        setattr(cls, NAMES, {f.name: known for f, known in zip(fields, names, strict=True)})
        return cls

    return name


class Array:
    """Stands for numpy's NDArray where annotations are read: generated packages import numpy for type checkers alone."""

    def __class_getitem__(cls, element: Any) -> types.GenericAlias:
        return types.GenericAlias(cls, element if isinstance(element, tuple) else (element,))


class _Numpy:
    """Stands for numpy there."""

    def __getattr__(self, name: str) -> type:
        return type(name, (), {})


_NAMES: dict[str, Any] = {"np": _Numpy(), "NDArray": Array}


def type_hints(thing: Any) -> dict[str, Any]:
    """Returns the types that a function or a class of a generated package is annotated with."""
    return typing.get_type_hints(thing, localns=_NAMES)


def returned(function: Any) -> Any:
    """Returns the type that a function is annotated to return."""

    def only() -> None:
        """Has the one annotation that matters."""

    only.__annotations__ = {"return": function.__annotations__["return"]}
    return typing.get_type_hints(only, function.__globals__, _NAMES)["return"]


def reader_of(hint: Any) -> Reader | None:
    """Returns what makes a value of a type of what has arrived; None where that is the value already."""
    origin, args = typing.get_origin(hint), typing.get_args(hint)
    if isinstance(hint, type) and origin is None:
        return _reader_of_class(hint)
    if origin in (typing.Union, types.UnionType):
        return _reader_of_union(args)
    if origin in (list, Sequence):
        return _List(reader_of(args[0]))
    if origin in (dict, Mapping):
        return _Map(reader_of(args[0]), reader_of(args[1]))
    if origin is tuple:
        return _Tuple([reader_of(a) for a in args])
    if origin is Array:
        return _Numbers(args[0].__name__)
    if origin is ObjectRef:
        return _ref_reader(reader_of(args[0]))
    return None


def _bytes(value: Any) -> Any:
    """Reads bytes. Nil ones are none."""
    return b"" if value is None else value


def _reader_of_class(cls: Any) -> Reader | None:
    if cls is bytes:
        return _bytes
    if dataclasses.is_dataclass(cls):
        return _structures.setdefault(cls, _Structure(cls))
    if issubclass(cls, enum.Enum):
        return cls  # type: ignore[no-any-return]
    if issubclass(cls, ActorHandle) and cls is not ActorHandle:

        def read(handle: Any) -> Any:
            handle.__class__ = cls
            return handle

        return read
    return None


def _reader_of_union(args: tuple[Any, ...]) -> Reader | None:
    readers = [r for r in (reader_of(a) for a in args if a is not type(None)) if r is not None]
    if not readers:
        return None
    if len(readers) > 1:  # nothing says which it is
        return None
    read = readers[0]
    return lambda value: None if value is None else read(value)


class _List:
    """Reads lists. A nil list is an empty one."""

    __slots__ = ("read",)

    def __init__(self, read: Reader | None) -> None:
        self.read = read

    def __call__(self, value: Any) -> Any:
        if value is None:
            return []
        if self.read is None:
            return value if type(value) is list else list(value)
        return [self.read(v) for v in value]


class _Map:
    """Reads maps. A nil map is an empty one."""

    __slots__ = ("key", "value")

    def __init__(self, key: Reader | None, value: Reader | None) -> None:
        self.key, self.value = key, value

    def __call__(self, value: Any) -> Any:
        if value is None:
            return {}
        if self.key is None and self.value is None:
            return value
        key, read = self.key or _same, self.value or _same
        return {key(k): read(v) for k, v in value.items()}


def _same(value: Any) -> Any:
    return value


class _Tuple:
    """Reads lists of a known length."""

    __slots__ = ("parts",)

    def __init__(self, parts: list[Reader | None]) -> None:
        self.parts = parts

    def __call__(self, value: Any) -> Any:
        return tuple(v if read is None else read(v) for read, v in zip(self.parts, value, strict=True))


class _Numbers:
    """Reads arrays of numbers. A nil array is an empty one, and what came as a list becomes one."""

    __slots__ = ("dtype",)

    def __init__(self, dtype: str) -> None:
        self.dtype = dtype

    def __call__(self, value: Any) -> Any:
        import numpy

        if isinstance(value, numpy.ndarray):
            return value
        return numpy.asarray([] if value is None else value, None if self.dtype == "generic" else self.dtype)


class _Structure:
    """Reads maps as a dataclass. What a newer program has added is passed over, and what an older one lacks is the default, or the zero value."""

    __slots__ = ("cls", "parts")

    def __init__(self, cls: Any) -> None:
        self.cls = cls
        self.parts: list[tuple[str, str, Reader | None, Callable[[], Any]]] | None = None

    def __call__(self, value: Any) -> Any:
        parts = self.parts
        if parts is None:  # made now, since types may mention each other
            parts = self.parts = list(self._parts())
        if type(value) is not dict:
            raise BadValueError(f"{'nil' if value is None else f'a {type(value).__name__}'} has come where a {self.cls.__name__} was declared")
        given = {}
        for name, sent, read, zero in parts:
            if sent in value:
                v = value[sent]
                given[name] = v if read is None else read(v)
            else:
                given[name] = zero()
        return self.cls(**given)

    def _parts(self) -> Iterator[tuple[str, str, Reader | None, Callable[[], Any]]]:
        hints, names = type_hints(self.cls), getattr(self.cls, NAMES, {})
        for f in dataclasses.fields(self.cls):
            read = reader_of(hints[f.name])
            if f.default is not dataclasses.MISSING:
                zero = _constant(f.default)
            elif f.default_factory is not dataclasses.MISSING:
                zero = f.default_factory
            else:
                zero = _zero(hints[f.name], read)
            yield f.name, names.get(f.name, f.name), read, zero


_structures: dict[Any, _Structure] = {}


def _constant(value: Any) -> Callable[[], Any]:
    return lambda: value


def _zero(hint: Any, read: Reader | None) -> Callable[[], Any]:
    """Returns what makes the zero value of a type."""
    if isinstance(read, (_List, _Map, _Numbers)):
        return lambda: read(None)
    if isinstance(read, _Structure):
        return lambda: read({})
    if hint in (bool, int, float, complex, str, bytes):
        return hint  # type: ignore[no-any-return]
    if isinstance(hint, type) and issubclass(hint, enum.Enum):
        return lambda: hint("" if issubclass(hint, str) else 0)
    return _constant(None)


def ref_class(read: Reader) -> type[ObjectRef[Any]]:
    """Returns a class of refs whose values are read so."""

    class TypedRef(ObjectRef[Any]):
        """A ref that knows the type of its value."""

        __slots__ = ()
        _read = staticmethod(read)

    TypedRef.__name__ = TypedRef.__qualname__ = "ObjectRef"
    return TypedRef


def stream_class(read: Reader) -> type[ObjectRefGenerator[Any]]:
    """Returns a class of streams whose items are read so."""
    cls = ref_class(read)

    class TypedStream(ObjectRefGenerator[Any]):
        """A stream that knows the type of its items."""

        __slots__ = ()

        def _take(self, following: Callable[[], bytes | None]) -> ObjectRef[Any] | None:
            ref: Any = super()._take(following)
            if ref is not None:
                ref.__class__ = cls
            return ref  # type: ignore[no-any-return]

    return TypedStream


def _ref_reader(read: Reader | None) -> Reader | None:
    if read is None:
        return None
    cls = ref_class(read)

    def typed(ref: Any) -> Any:
        ref.__class__ = cls
        return ref

    return typed
