"""The types of the columns of JSON files. The functions here use the types of Arrow, and two of them as markers."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace

from mobula.data._blocks import columns
from mobula.data._blocks.columns import Column
from mobula.data._blocks.unify import FLOAT_EXACT_MAX
from mobula.data._lazy import pa, pc


def mixed() -> pa.DataType:
    """Returns the marker for values that no type of Arrow holds. Their whole column has Python objects."""
    return pa.binary()


def _long() -> pa.DataType:
    """Returns the marker for integers of 64 bits that a float may not hold exactly."""
    return pa.uint64()


@dataclass(frozen=True)
class JsonFindings:
    """The types that the program has given, and the types or markers that were found for the other columns."""

    declared: Mapping[str, pa.DataType]
    found: Mapping[str, pa.DataType] = field(default_factory=dict)

    def merged(self, later: JsonFindings) -> JsonFindings:
        """Returns the findings for these rows and the later rows together."""
        return replace(self, found=_joined_fields(self.found, later.found))

    def doubts(self) -> list[str]:
        """Returns no warnings, since JSON has one way to write each type."""
        return []

    def schema(self) -> pa.Schema:
        """Returns the narrowest schema that holds all the rows."""
        objects = columns.pickled([]).type if mixed() in self.found.values() else None
        found = {
            name: objects if kind == mixed() else replaced(kind, _long(), pa.int64())
            for name, kind in self.found.items()
        }
        return pa.schema({**self.declared, **found})


def _fields(kind: pa.DataType) -> dict[str, pa.DataType]:
    return {each.name: each.type for each in kind}


def _joined_fields(first: Mapping[str, pa.DataType], second: Mapping[str, pa.DataType]) -> dict[str, pa.DataType]:
    return {**first, **{name: _joined(first.get(name, pa.null()), kind) for name, kind in second.items()}}


def _joined(first: pa.DataType, second: pa.DataType) -> pa.DataType:
    if first == second or pa.types.is_null(second):
        return first
    if pa.types.is_null(first):
        return second
    if pa.types.is_list(first) and pa.types.is_list(second):
        item = _joined(first.value_type, second.value_type)
        return item if item == mixed() else pa.list_(item)
    if pa.types.is_struct(first) and pa.types.is_struct(second):
        fields = _joined_fields(_fields(first), _fields(second))
        return mixed() if mixed() in fields.values() else pa.struct(fields)
    for narrow, wide in (pa.int64(), pa.float64()), (pa.int64(), _long()), (pa.timestamp("s"), pa.string()):
        if {first, second} == {narrow, wide}:
            return wide
    return mixed()


def replaced(kind: pa.DataType, old: pa.DataType, new: pa.DataType) -> pa.DataType:
    """Returns a type in which one type is replaced by another, at any depth."""
    if pa.types.is_list(kind):
        return pa.list_(replaced(kind.value_type, old, new))
    if pa.types.is_struct(kind):
        return pa.struct({name: replaced(each, old, new) for name, each in _fields(kind).items()})
    return new if kind == old else kind


def marked_type(
    values: Column, has_long_integer: Callable[[tuple[str, ...]], bool], path: tuple[str, ...]
) -> pa.DataType:
    """Returns the type of an array that Arrow has parsed, with markers.

    ``has_long_integer`` checks the original text for long integers at a path of keys.
    """
    kind = values.type
    if pa.types.is_list(kind):
        item = marked_type(values.values, has_long_integer, path)
        return item if item == mixed() else pa.list_(item)
    if pa.types.is_struct(kind):
        fields = {
            each.name: marked_type(values.field(at), has_long_integer, (*path, each.name))
            for at, each in enumerate(kind)
        }
        return mixed() if mixed() in fields.values() else pa.struct(fields)
    if kind in (pa.int64(), pa.float64()):
        magnitude = max(abs(each.as_py() or 0) for each in pc.min_max(values).values())
        if kind == pa.int64():
            return _long() if magnitude > FLOAT_EXACT_MAX else kind
        if magnitude >= FLOAT_EXACT_MAX and has_long_integer(path):
            return mixed()
    return kind


def values_at(value: object, path: tuple[str, ...]) -> Iterator[object]:
    """Yields the values at a path of keys. A list stands for all its items."""
    if isinstance(value, list):
        for item in value:
            yield from values_at(item, path)
    elif not path:
        yield value
    elif isinstance(value, dict):
        yield from values_at(value.get(path[0]), path[1:])


def repaired(values: Column) -> Column:
    """Returns an array in which lists of only nulls have all their items. Arrow's parser gives them too few."""
    if pa.types.is_list(values.type):
        only_nulls = pa.types.is_null(values.type.value_type)
        items = pa.nulls(values.offsets[-1].as_py()) if only_nulls else repaired(values.values)
        return pa.Array.from_buffers(values.type, len(values), values.buffers()[:2], children=[items])
    if pa.types.is_struct(values.type):
        fields = [repaired(values.field(at)) for at in range(values.type.num_fields)]
        return pa.Array.from_buffers(values.type, len(values), values.buffers()[:1], children=fields)
    return values
