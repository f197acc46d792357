"""The rules that give blocks with different columns or types one schema.

Columns are matched by name and stand in the order of their first appearance. A column that a block lacks is null there.
A column of several types gets the type that `common_type` gives. If that type cannot hold an integer exactly, the
result is an error. Decimals and floats have no common type, and neither have text and bytes.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import partial, reduce
from typing import NamedTuple

from mobula.data._blocks import categories, columns, decimals, tensors
from mobula.data._blocks.columns import Column
from mobula.data._lazy import pa

FLOAT_EXACT_MAX = 2**53
"""A float of 64 bits holds every integer up to this one."""


def common_type(name: str, first: pa.DataType, second: pa.DataType) -> pa.DataType:
    """Returns the type for a column that has both types. Raises ValueError if there is none."""
    try:
        kind = _common_type(first, second)
    except pa.ArrowException:
        raise ValueError(_conflict(name, first, second)) from None
    if first != second and (_changes_values(first, kind) or _changes_values(second, kind)):
        target = "..." if pa.types.is_nested(kind) else f'"{kind}"'
        raise ValueError(
            f"{_conflict(name, first, second)}. Give it one type first, as in with_column({name!r}, "
            f"col({name!r}).cast({target}))"
        )
    if not categories.is_ordered(kind) and any(map(categories.is_ordered, (first, second))):
        categories.warn_of_lost_order(f"Only some blocks of column {name!r} have ordered categories")
    return kind


def _conflict(name: str, first: pa.DataType, second: pa.DataType) -> str:
    return f"column {name!r} has incompatible types: {' and '.join(sorted([str(first), str(second)]))}"


def _changes_values(old: pa.DataType, new: pa.DataType) -> bool:
    """Reports whether a type that Arrow has widened turns decimals into floats or text into bytes, at any depth."""
    old = _plain(old)
    new = _plain(new)
    if pa.types.is_struct(old) and pa.types.is_struct(new):
        wider = {field.name: field.type for field in new}
        return any(_changes_values(field.type, wider[field.name]) for field in old)
    if pa.types.is_map(old) and pa.types.is_map(new):
        return _changes_values(old.key_type, new.key_type) or _changes_values(old.item_type, new.item_type)
    if columns.is_list(old) and columns.is_list(new):
        return _changes_values(old.value_type, new.value_type)
    texts = pa.string(), pa.large_string()
    return bool((pa.types.is_decimal(old) and pa.types.is_floating(new)) or (old in texts and new not in texts))


def _common_type(first: pa.DataType, second: pa.DataType) -> pa.DataType:
    if first == second or pa.types.is_null(second):
        return first
    if pa.types.is_null(first):
        return second
    if categories.is_ordered(first) and categories.is_ordered(second):
        return pa.dictionary(pa.int32(), _common_type(first.value_type, second.value_type), ordered=True)
    kinds = [_plain(first), _plain(second)]
    if all(pa.types.is_timestamp(kind) and kind.tz for kind in kinds) and kinds[0].tz != kinds[1].tz:
        kinds = [pa.timestamp(kind.unit, "UTC") for kind in kinds]
    if any(map(pa.types.is_decimal, kinds)):  # Arrow would leave one digit too few for the largest integers.
        kinds = [pa.decimal128(20, 0) if pa.types.is_integer(kind) else kind for kind in kinds]
    return pa.unify_schemas([pa.schema({"": kind}) for kind in kinds], promote_options="permissive").types[0]


def _plain(kind: pa.DataType) -> pa.DataType:
    if pa.types.is_dictionary(kind):
        return _plain(kind.value_type)
    return (
        pa.large_string()
        if pa.types.is_string_view(kind)
        else pa.large_binary()
        if pa.types.is_binary_view(kind)
        else kind
    )


def common_schema(schemas: Iterable[pa.Schema]) -> pa.Schema:
    """Returns the schema that holds the rows of all schemas. Raises ValueError if the types of a column conflict.

    A column of tensors with several shapes, or of Python objects, keeps the first of its types. `conform` does not
    convert such columns.
    """
    types: dict[str, pa.DataType] = {}
    for schema in schemas:
        for name, kind in zip(schema.names, schema.types, strict=True):
            known = types.setdefault(name, kind)
            if not (columns.special(known) and columns.special(kind)):
                types[name] = common_type(name, known, kind)
    return pa.schema(types)


class BlockSchema(NamedTuple):
    """The schema of a block, and its columns that have no values. The types of those columns may be guesses."""

    schema: pa.Schema
    null_columns: tuple[str, ...]

    def known_types(self) -> dict[str, pa.DataType]:
        """Returns the types of the columns that have values."""
        return {field.name: field.type for field in self.schema if field.name not in self.null_columns}


def merged(blocks: Sequence[BlockSchema]) -> BlockSchema:
    """Returns the schema that holds the rows of one or more blocks.

    Raises ValueError if the types of their values conflict.
    """
    with_values = {name for block in blocks for name in block.schema.names if name not in block.null_columns}

    def without_guesses(block: BlockSchema) -> pa.Schema:
        guessed = with_values.intersection(block.null_columns)
        return pa.schema(field.with_type(pa.null()) if field.name in guessed else field for field in block.schema)

    schema = blocks[0].schema
    if any(block.schema != schema for block in blocks):
        schema = common_schema(map(without_guesses, blocks))
    return BlockSchema(schema, tuple(name for name in schema.names if name not in with_values))


def merged_for_files(blocks: Sequence[BlockSchema]) -> pa.Schema:
    """Is `merged`, but a column of tensors gets a type that holds all of them. `conform_for_files` converts it."""
    kinds: dict[str, list[pa.DataType]] = {}
    for block in blocks:
        for name, kind in zip(block.schema.names, block.schema.types, strict=True):
            if name in block.null_columns:
                if columns.special(kind) != columns.RAGGED:
                    continue
                kind = tensors.ragged_type(pa.null())  # Empty arrays have a shape, but no type of elements.
            if kind not in kinds.setdefault(name, []):
                kinds[name].append(kind)
    common = {
        name: kind
        for name, found in kinds.items()
        if len(found) > 1 and any(map(tensors.is_tensor, found)) and (kind := tensors.common_type(found)) is not None
    }

    def retyped(block: BlockSchema) -> BlockSchema:
        fields = (field.with_type(common.get(field.name, field.type)) for field in block.schema)
        return block._replace(schema=pa.schema(fields, block.schema.metadata))

    return merged(list(map(retyped, blocks))).schema


def conform_for_files(block: pa.Table, schema: pa.Schema) -> pa.Table:
    """Is `conform`, but it converts tensors too."""
    for at, (name, values) in enumerate(zip(block.column_names, block.columns, strict=True)):
        if name in schema.names and tensors.is_tensor(values.type) and values.type != (kind := schema.field(name).type):
            block = block.set_column(at, name, _converted_tensors(name, values, kind))
    return conform(block, schema)


def _converted_tensors(name: str, values: Column, kind: pa.DataType) -> Column:
    if values.null_count == len(values):
        return columns.nulls(len(values), kind)
    try:
        return tensors.converted(values, kind)
    except pa.ArrowException as error:
        raise _unconvertible(name, values, kind, error) from None


def holds(schema: pa.Schema, other: pa.Schema) -> bool:
    """Reports whether a schema has all columns of another, with the same or wider types."""
    try:
        return bool(common_schema([schema, other]) == schema)
    except ValueError:
        return False


def conform(block: pa.Table, schema: pa.Schema) -> pa.Table:
    """Returns the columns of the schema, in its order and with its types.

    Raises ValueError for a value that its new type cannot hold.
    """
    if block.schema.equals(schema, check_metadata=True):
        return block
    present = set(block.column_names)
    converted = [
        convert(name, block.column(name), kind) if name in present else columns.nulls(len(block), kind)
        for name, kind in zip(schema.names, schema.types, strict=True)
    ]
    return pa.Table.from_arrays(converted, names=schema.names)


def convert(name: str, values: Column, kind: pa.DataType) -> Column:
    """Returns a column with another type. Raises ValueError for a value that the type cannot hold."""
    if values.type == kind or (columns.special(values.type) and columns.special(kind)):
        return values
    if values.null_count == len(values):
        return columns.nulls(len(values), kind)
    try:
        return (decimals.as_floats(values) if pa.types.is_floating(kind) else values).cast(kind)
    except pa.ArrowException as error:
        raise _unconvertible(name, values, kind, error) from None


def _unconvertible(name: str, values: Column, kind: pa.DataType, error: Exception) -> ValueError:
    return ValueError(f"column {name!r} is {values.type} in some rows, and cannot be converted to {kind}: {error}")


def unified(blocks: Sequence[pa.Table], *, mixed: bool = False) -> list[pa.Table]:
    """Returns the blocks with one schema.

    It sees the values, so it also joins tensors of several shapes and Python objects.

    With ``mixed``, a column whose types conflict becomes a column of Python objects, and is no error.
    """
    if all(block.schema == blocks[0].schema for block in blocks) and not (
        blocks and any(_has_short_codes(kind) or categories.is_ordered(kind) for kind in blocks[0].schema.types)
    ):
        return list(blocks)
    present = [set(block.column_names) for block in blocks]
    names = list(dict.fromkeys(name for block in blocks for name in block.column_names))
    join = _widened_or_pickled if mixed else _widened
    pieces = [
        join(
            name,
            [
                block.column(name) if name in has else pa.nulls(len(block))
                for block, has in zip(blocks, present, strict=True)
            ],
        )
        for name in names
    ]
    return [pa.Table.from_arrays([column[at] for column in pieces], names=names) for at in range(len(blocks))]


def _widened_or_pickled(name: str, pieces: list[Column]) -> list[Column]:
    try:
        return _widened(name, pieces)
    except ValueError:
        return [columns.pickled(columns.to_list(piece)) for piece in pieces]


def _widened(name: str, pieces: list[Column]) -> list[Column]:
    # The type of a piece without values is a guess of its maker, so it counts only if no piece has values.
    filled = [piece for piece in pieces if piece.null_count < len(piece)]
    kinds = (
        list(dict.fromkeys(piece.type for piece in filled))
        or [p.type for p in pieces if not pa.types.is_null(p.type)][:1]
        or [pa.null()]
    )
    if len(kinds) > 1 and any(map(columns.special, kinds)):
        joined = columns.to_arrow([value for piece in pieces for value in columns.to_list(piece)])
        starts = [0]
        for piece in pieces:
            starts.append(starts[-1] + len(piece))
        return [joined.slice(start, len(piece)) for start, piece in zip(starts, pieces, strict=False)]
    try:
        kind = reduce(partial(common_type, name), kinds)
    except ValueError:
        # The same holds within nested values: the type of the items of empty lists is a guess.
        pieces = list(map(_without_guesses, pieces))
        kind = reduce(partial(common_type, name), (piece.type for piece in pieces))
    if _has_short_codes(kind) and filled and _category_count(filled) >= 2 ** (kind.index_type.bit_width - 1):
        kind = pa.dictionary(pa.int32(), kind.value_type, kind.ordered)
    pieces = [convert(name, piece, kind) for piece in pieces]
    return categories.aligned(name, pieces) if categories.is_ordered(kind) else pieces


def _without_guesses(values: Column) -> Column:
    kind = _known_type(values)
    return values if kind == values.type else pa.array(values.to_pylist(), kind)


def _known_type(values: Column) -> pa.DataType:
    """Returns the type of a column, with the null type for the items and fields that have no values."""
    kind = values.type
    if values.null_count == len(values):
        return pa.null()
    if pa.types.is_map(kind):
        return kind if any(values.to_pylist()) else pa.list_(pa.null())
    if columns.is_list(kind):
        item = _known_type(columns.whole(values).flatten())
        return kind if item == kind.value_type else pa.list_(item)
    if pa.types.is_struct(kind):
        return pa.struct([(field.name, _known_type(each)) for field, each in zip(kind, values.flatten(), strict=True)])
    return kind


def _has_short_codes(kind: pa.DataType) -> bool:
    """Reports whether a type has categories whose codes may be too short for the categories of several blocks."""
    return bool(pa.types.is_dictionary(kind) and kind.index_type.bit_width < 32)


def _category_count(pieces: Sequence[Column]) -> int:
    categories = [chunk.dictionary for piece in pieces for chunk in getattr(piece, "chunks", [piece])]
    try:
        return len(pa.chunked_array(categories).unique())
    except pa.ArrowNotImplementedError:
        # Arrow cannot merge such categories either, for example the intervals of pandas.
        return max(map(len, categories))
