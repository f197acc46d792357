"""Converts Python annotations to schema types.

Those are dicts in the JSON form of proto/mobula/schema/v1/schema.proto.
"""

from __future__ import annotations

import collections.abc as abc
import dataclasses
import datetime
import decimal
import enum
import inspect
import types
import typing
from typing import Any, Literal, TypeAlias

from mobula._calls.actor import ActorClass
from mobula._calls.declared import tags_of
from mobula._calls.handle import ActorHandle
from mobula._calls.refs import ObjectRef
from mobula._schema.problems import Refusal

Json: TypeAlias = dict[str, Any]

_PLAIN: dict[Any, Json] = {
    Any: {"kind": "KIND_ANY"},
    object: {"kind": "KIND_ANY"},
    None: {"kind": "KIND_NIL"},
    type(None): {"kind": "KIND_NIL"},
    bool: {"kind": "KIND_BOOL"},
    int: {"kind": "KIND_INT", "bits": 64},
    float: {"kind": "KIND_FLOAT", "bits": 64},
    complex: {"kind": "KIND_COMPLEX", "bits": 128},
    str: {"kind": "KIND_STRING"},
    bytes: {"kind": "KIND_BYTES"},
    bytearray: {"kind": "KIND_BYTES"},
    memoryview: {"kind": "KIND_BYTES"},
    datetime.datetime: {"kind": "KIND_TIME"},
    datetime.timedelta: {"kind": "KIND_DURATION"},
    list: {"kind": "KIND_LIST", "element": {"kind": "KIND_ANY"}},
    tuple: {"kind": "KIND_LIST", "element": {"kind": "KIND_ANY"}},
    dict: {"kind": "KIND_MAP", "key": {"kind": "KIND_ANY"}, "element": {"kind": "KIND_ANY"}},
    ObjectRef: {"kind": "KIND_REF", "element": {"kind": "KIND_ANY"}},
    ActorHandle: {"kind": "KIND_HANDLE"},
}

_REFUSED: dict[Any, tuple[str, str]] = {
    set: ("sets cannot be sent to other languages", "use a list"),
    frozenset: ("sets cannot be sent to other languages", "use a list"),
    abc.Set: ("sets cannot be sent to other languages", "use a list"),
    datetime.date: ("a date cannot be sent to other languages", "use a datetime with a time zone, or text"),
    datetime.time: ("a time of day cannot be sent to other languages", "use a timedelta, or text"),
    decimal.Decimal: ("a Decimal cannot be sent to other languages", "use text, or whole numbers of the smallest unit"),
    abc.Callable: ("functions do not cross processes", "send the function's name instead"),
    type: ("classes do not cross processes", "send the class's name instead"),
}

_UNTAGGED = "nothing in a value says which of several structures it is"

_LISTS = (list, abc.Sequence, abc.MutableSequence, abc.Iterable, abc.Collection)
_MAPS = (dict, abc.Mapping, abc.MutableMapping)
STREAMS = (abc.Iterator, abc.Generator, abc.AsyncIterator, abc.AsyncGenerator)

_NUMBERS = {"i": "KIND_INT", "u": "KIND_UINT", "f": "KIND_FLOAT", "c": "KIND_COMPLEX", "b": "KIND_BOOL"}


class Types:
    """Converts annotations, and keeps the definitions of the classes that they mention."""

    def __init__(self, module: types.ModuleType) -> None:
        self.module = module
        self.definitions: dict[str, Json] = {}
        self.order: list[str] = []
        self._literals: dict[Any, str] = {}
        self._unions: dict[frozenset[type], str] = {}

    def convert(self, hint: Any, name: str) -> Json:
        """Returns the schema type of an annotation, or raises Refusal. An anonymous type gets ``name``."""
        if type(hint).__name__ == "TypeAliasType":
            hint = hint.__value__
        if isinstance(hint, typing.NewType):
            hint = hint.__supertype__
        try:
            if hint in _PLAIN:
                return _PLAIN[hint]
        except TypeError:  # The annotation is not hashable.
            pass
        origin = typing.get_origin(hint)
        args = typing.get_args(hint)
        if type(origin).__name__ == "TypeAliasType":  # a generic alias, as NDArray is in newer versions of NumPy
            given = dict(zip(origin.__type_params__, args, strict=False))
            value = origin.__value__
            free = tuple(given.get(parameter, Any) for parameter in getattr(value, "__parameters__", ()))
            return self.convert(value[free] if free else given.get(value, value), name)
        if origin is typing.Annotated or origin in (typing.Required, typing.NotRequired):
            return self.convert(args[0], name)
        if origin in (*_LISTS, *_MAPS, tuple) and not hasattr(hint, "__args__"):  # such as a bare typing.List
            return _PLAIN[dict if origin in _MAPS else list]
        if origin is None:
            return self._of_class(hint, name)
        return self._of_generic(hint, origin, args, name)

    def _of_generic(self, hint: Any, origin: Any, args: tuple[Any, ...], name: str) -> Json:
        if origin is Literal:
            return self._literal(args, name)
        if origin in (typing.Union, types.UnionType):
            return self._union(args, name)
        if origin is tuple and not (len(args) == 2 and args[1] is Ellipsis):
            return {
                "kind": "KIND_TUPLE",
                "elements": [self._inside(a, f"{name}{i + 1}", f"[{i}]") for i, a in enumerate(args)],
            }
        if origin in _LISTS or origin is tuple:
            return {"kind": "KIND_LIST", "element": self._inside(args[0], name, "[]")}
        if origin in _MAPS:
            key = self._inside(args[0], f"{name}Key", "[key]")
            if key["kind"] not in ("KIND_ANY", "KIND_BOOL", "KIND_INT", "KIND_FLOAT", "KIND_STRING", "KIND_DECLARED"):
                raise Refusal("other languages cannot look up such a key", "use text or numbers as keys", "[key]")
            return {"kind": "KIND_MAP", "key": key, "element": self._inside(args[1], name, "[]")}
        if origin is ObjectRef:
            return {"kind": "KIND_REF", "element": self._inside(args[0], name, ".get()")}
        if origin is ActorHandle:
            return self._handle(args[0])
        if origin is type and self._is_actor(args[0]):
            return self._handle(args[0])
        if f"{getattr(origin, '__module__', '')}.{getattr(origin, '__name__', '')}" == "numpy.ndarray":
            return _tensor(args)
        if origin in STREAMS:
            raise Refusal("a stream is the result of a function, and cannot be part of a value", "use a list")
        self._refuse(origin)
        raise Refusal(
            f"{_text(hint)} cannot be sent to other languages", "use built-in types, a dataclass or a TypedDict"
        )

    def _inside(self, hint: Any, name: str, step: str) -> Json:
        try:
            return self.convert(hint, name)
        except Refusal as e:
            raise e.under(step) from None

    def _refuse(self, cls: Any) -> None:
        if cls in _REFUSED:
            raise Refusal(*_REFUSED[cls])

    def _is_actor(self, hint: Any) -> bool:
        return isinstance(hint, ActorClass) or isinstance(
            getattr(self.module, getattr(hint, "__name__", ""), None), ActorClass
        )

    def _handle(self, hint: Any) -> Json:
        cls = hint._class if isinstance(hint, ActorClass) else hint
        if not isinstance(cls, type) or cls.__module__ != self.module.__name__ or not self._is_actor(hint):
            return {"kind": "KIND_HANDLE"}
        return {"kind": "KIND_HANDLE", "id": cls.__qualname__}

    def _union(self, args: tuple[Any, ...], name: str) -> Json:
        some = [a for a in args if a is not type(None)]
        cases = [a for a in some if isinstance(a, type) and (dataclasses.is_dataclass(a) or typing.is_typeddict(a))]
        others = [a for a in some if len(cases) < 2 or a not in cases]
        converted = [self.convert(a, name if len(some) == 1 else f"{name}{i + 1}") for i, a in enumerate(others)]
        if len(cases) > 1:
            converted.append(self._discriminated(cases, name))
        kinds = {c["kind"] for c in converted}
        if len(converted) == 1:
            element = converted[0]
        elif kinds == {"KIND_INT", "KIND_FLOAT"}:
            element = _PLAIN[float]  # Type checkers also accept an int as a float.
        else:
            structures = [
                c
                for c in converted
                if c["kind"] == "KIND_DECLARED" and self.definitions[c["id"]].get("form") != "FORM_ENUM"
            ]
            if len(structures) > 1:  # Aliases have hidden these structures.
                raise Refusal(_UNTAGGED, "list the classes themselves in one union")
            element = {"kind": "KIND_UNION", "elements": converted}
        return {"kind": "KIND_OPTIONAL", "element": element} if len(some) < len(args) else element

    def _discriminated(self, cases: list[Any], name: str) -> Json:
        """Returns a discriminated union of structures.

        If the module has no name for the union, it is named after the place that uses it.
        """
        key = frozenset(cases)
        if key not in self._unions:
            tags = [tags_of(hints_of(cls)) for cls in cases]
            field = next((f for f in sorted(tags[0]) if _tells_apart([of.get(f) for of in tags])), None)
            if field is None:
                raise Refusal(_UNTAGGED, 'give each a field such as kind: Literal["circle"] with a value of its own')
            given = [n for n, v in vars(self.module).items() if _is_union_of(v, cases)]
            ident = self._unions[key] = self._fresh(given[0] if given else name)
            definition: Json = {"id": ident, "name": ident, "form": "FORM_UNION"}
            self.definitions[ident] = definition
            try:
                fields = [
                    {"name": str(of[field]), "type": self.convert(cls, name)}
                    for cls, of in zip(cases, tags, strict=True)
                ]
            except Refusal:
                del self.definitions[ident], self._unions[key]
                raise
            definition.update({"type": _PLAIN[type(tags[0][field])], "fields": fields, "discriminator": field})
        return {"kind": "KIND_DECLARED", "id": self._unions[key]}

    def _of_class(self, cls: Any, name: str) -> Json:
        if isinstance(cls, ActorClass):
            return self._handle(cls)
        if not isinstance(cls, type):
            raise Refusal(f"{_text(cls)} is not a type with known values", "write the type")
        self._refuse(cls)
        full = f"{cls.__module__}.{cls.__qualname__}"
        if full == "numpy.ndarray":
            return {"kind": "KIND_TENSOR"}
        if cls.__module__ == "numpy":
            return _scalar(cls)
        if hasattr(cls, "DESCRIPTOR") and hasattr(cls, "SerializeToString"):
            return {"kind": "KIND_MESSAGE", "id": cls.DESCRIPTOR.full_name}
        if self._is_actor(cls):
            return self._handle(cls)
        ident = cls.__qualname__ if cls.__module__ == self.module.__name__ else full
        if ident not in self.definitions:
            self.definitions[ident] = definition = {"id": ident, "name": self._fresh(cls.__name__)}
            try:
                definition.update(self._define(cls))
            except Refusal:
                del self.definitions[ident]
                raise
        return {"kind": "KIND_DECLARED", "id": ident}

    def _fresh(self, name: str) -> str:
        """Returns a unique name for a definition."""
        taken = {d["name"] for d in self.definitions.values()}
        fresh = name
        i = 2
        while fresh in taken:
            fresh, i = f"{name}{i}", i + 1
        return fresh

    def _define(self, cls: Any) -> Json:
        doc = doc_of(cls)
        if issubclass(cls, enum.Enum):
            return {**doc, "form": "FORM_ENUM", **_enum(cls)}
        if dataclasses.is_dataclass(cls):
            if not all(f.init for f in dataclasses.fields(cls)):
                raise Refusal(
                    "a field that its constructor does not take would be lost", "make the constructor take all fields"
                )
            optional = {
                f.name
                for f in dataclasses.fields(cls)
                if f.default is not dataclasses.MISSING or f.default_factory is not dataclasses.MISSING
            }
            return {
                **doc,
                "form": "FORM_STRUCTURE",
                "fields": self._fields(cls, [f.name for f in dataclasses.fields(cls)], optional),
            }
        if typing.is_typeddict(cls):
            full = hints_of(cls, extras=True)  # __optional_keys__ is incomplete if the annotations are strings.
            optional = {
                k
                for k, v in full.items()
                if typing.get_origin(v) is typing.NotRequired or (k in cls.__optional_keys__ and not _required(v))
            }
            return {**doc, "form": "FORM_STRUCTURE", "fields": self._fields(cls, list(full), optional)}
        raise Refusal(
            f"a {cls.__name__} cannot be sent to other languages", "make it a dataclass, or use built-in types"
        )

    def _fields(self, cls: Any, names: list[str], optional: set[str]) -> list[Json]:
        hints = hints_of(cls)
        out = []
        for name in names:
            field: Json = {"name": name, "type": self._inside(hints[name], f"{cls.__name__}{pascal(name)}", f".{name}")}
            if name in optional:
                field["optional"] = True
            out.append(field)
        return out

    def _literal(self, values: tuple[Any, ...], name: str) -> Json:
        """Returns the enum of a Literal.

        If the module has no name for the Literal, it is named after the place that uses it.
        """
        if not (all(type(v) is str for v in values) or all(type(v) is int for v in values)):
            raise Refusal(
                "other languages support only enums of strings and enums of integers",
                "use only strings, or the type of the values",
            )
        known = self._literals.get(values)
        if known is None:
            given = [
                n
                for n, v in vars(self.module).items()
                if typing.get_origin(v) is Literal and typing.get_args(v) == values
            ]
            known = self._literals[values] = self._fresh(given[0] if given else name)
            self.definitions[known] = {
                "id": known,
                "name": known,
                "form": "FORM_ENUM",
                **_values({_word(v): v for v in values}),
            }
        return {"kind": "KIND_DECLARED", "id": known}


def _tells_apart(tags: list[Any]) -> bool:
    return {type(tag) for tag in tags} in ({str}, {int}) and len(set(tags)) == len(tags) and "" not in tags


def _is_union_of(value: Any, cases: list[Any]) -> bool:
    hint = value.__value__ if type(value).__name__ == "TypeAliasType" else value
    args = typing.get_args(hint) if typing.get_origin(hint) in (typing.Union, types.UnionType) else ()
    return len(args) == len(cases) and all(case in args for case in cases)


def _required(hint: Any) -> bool:
    return typing.get_origin(hint) is typing.Required


def hints_of(thing: Any, *, extras: bool = False) -> dict[str, Any]:
    """Returns the annotations of a function or a class. Raises Refusal for one that cannot be resolved."""
    try:
        return typing.get_type_hints(thing, include_extras=extras)
    except NameError as e:
        raise Refusal(
            f"its annotation mentions {e.name}, which is not defined at run time",
            "import it outside of TYPE_CHECKING too",
        ) from None
    except Exception as e:  # Annotations are the user's code, and may raise anything.
        raise Refusal(f"its annotations cannot be read: {e}", "write types") from None


def doc_of(thing: Any) -> Json:
    """Returns the docstring, unless it is missing or generated."""
    text = inspect.cleandoc(thing.__doc__) if isinstance(getattr(thing, "__doc__", None), str) else ""
    name = getattr(thing, "__name__", "")
    if not text or (
        isinstance(thing, type) and (text.startswith(f"{name}(") or text == inspect.getdoc(thing.__mro__[1]))
    ):
        return {}  # Dataclasses and enums generate these docstrings.
    return {"doc": text}


def pascal(name: str) -> str:
    """Converts a name to the form MaxRetries."""
    return "".join(part[:1].upper() + part[1:] for part in name.split("_"))


def _text(hint: Any) -> str:
    return hint.__name__ if isinstance(hint, type) and not typing.get_args(hint) else str(hint).replace("typing.", "")


def _word(value: Any) -> str:
    """Returns a name for a value of a Literal."""
    word = "".join(c if c.isalnum() else "_" for c in str(value)).strip("_")
    return word if word.isidentifier() else f"value_{word}".rstrip("_")


def _enum(cls: Any) -> Json:
    values = {name: member.value for name, member in cls.__members__.items() if member.name == name}
    if any(issubclass(cls, t) and all(type(v) is t for v in values.values()) for t in (str, int)):
        return _values(values)
    raise Refusal(
        "only enums whose members are strings or integers can be sent to other languages",
        "derive it from enum.StrEnum or enum.IntEnum",
    )


def _values(values: dict[str, Any]) -> Json:
    if all(type(v) is str for v in values.values()):
        return {"type": _PLAIN[str], "values": [{"name": n, "text": v} for n, v in values.items()]}
    if any(not -(1 << 63) <= v < 1 << 63 for v in values.values()):
        raise Refusal("a value of it does not fit 64 bits", "use smaller numbers, or strings")
    return {"type": _PLAIN[int], "values": [{"name": n, "number": str(v)} for n, v in values.items()]}


def _scalar(cls: Any) -> Json:
    """Returns the schema type of a NumPy scalar."""
    import numpy

    try:
        dtype = numpy.dtype(cls)
    except TypeError:
        dtype = numpy.dtype(object)
    kind = _NUMBERS.get(dtype.kind)
    if (
        kind is None
        or dtype.itemsize > (16 if dtype.kind == "c" else 8)
        or inspect.isabstract(cls)
        or cls.__name__ in ("number", "generic")
    ):
        raise Refusal(f"numpy.{cls.__name__} cannot be sent to other languages", "use numbers of a known width")
    return {"kind": kind} if kind == "KIND_BOOL" else {"kind": kind, "bits": dtype.itemsize * 8}


def _tensor(args: tuple[Any, ...]) -> Json:
    """Returns the schema type of a NumPy array, from its shape and its element type."""
    out: Json = {"kind": "KIND_TENSOR"}
    shape, dtype = map(typing.get_args, args)
    element = next(iter(dtype), Any)
    if isinstance(element, type) and element.__name__ not in ("generic", "number"):
        out["element"] = _scalar(element)
    if shape and Ellipsis not in shape:
        out["rank"] = len(shape)
    return out
