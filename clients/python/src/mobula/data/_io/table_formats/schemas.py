"""Fitting blocks to the schema of a table, without changing the meaning of a value."""

from __future__ import annotations

from collections.abc import Iterable

from mobula.data._blocks import columns
from mobula.data._blocks.columns import Column
from mobula.data._blocks.tables import Block
from mobula.data._lazy import pa

_ADVICE = "If the rows differ in their columns or types, call materialize() before the write"


def in_common_types(schema: pa.Schema) -> pa.Schema:
    """Returns the schema with each type replaced by a similar one that Iceberg and Delta Lake both have, if any."""
    return pa.schema({field.name: _common(field.type) for field in schema})


def _common(kind: pa.DataType) -> pa.DataType:
    if columns.special(kind) == columns.OBJECT:
        return kind
    if columns.special(kind) == columns.TENSOR:
        nested = _common(kind.value_type)
        for _ in kind.shape:
            nested = pa.list_(nested)
        return nested
    if columns.special(kind) == columns.RAGGED:
        return _common(kind.storage_type.field("data").type)
    if pa.types.is_dictionary(kind) or pa.types.is_run_end_encoded(kind):
        return _common(kind.value_type)
    if pa.types.is_struct(kind):
        return pa.struct({field.name: _common(field.type) for field in kind})
    if pa.types.is_map(kind):
        return pa.map_(_common(kind.key_type), _common(kind.item_type))
    if columns.is_list(kind):
        return pa.list_(_common(kind.value_type))
    if pa.types.is_timestamp(kind):
        return pa.timestamp("us", kind.tz and "UTC")
    if pa.types.is_unsigned_integer(kind):
        return pa.type_for_alias(f"int{min(64, 2 * kind.bit_width)}")
    plain = {"text": pa.string(), "bytes": pa.binary(), "date": pa.date32()}
    return pa.float32() if kind == pa.float16() else plain.get(_family(kind), kind)


def _family(kind: pa.DataType) -> str:
    """Returns the name of a type's family. A checked cast within a family keeps the meaning of a value."""
    if isinstance(kind, pa.BaseExtensionType):
        return _family(kind.storage_type)
    if pa.types.is_dictionary(kind):
        return _family(kind.value_type)
    if pa.types.is_integer(kind) or pa.types.is_floating(kind):
        return "number"
    if kind in (pa.string(), pa.large_string(), pa.string_view()):
        return "text"
    if kind in (pa.binary(), pa.large_binary(), pa.binary_view()) or pa.types.is_fixed_size_binary(kind):
        return "bytes"
    if pa.types.is_timestamp(kind):
        return "instant" if kind.tz else "timestamp"
    for name in "date", "time", "duration", "decimal", "struct", "map":
        if getattr(pa.types, f"is_{name}")(kind):
            return name
    return "list" if columns.is_list(kind) else str(kind)


def check_typed(schema: pa.Schema) -> None:
    """Raises ValueError if a column of a table would have no type, or Python objects."""
    for field in schema:
        if columns.special(field.type) == columns.OBJECT:
            raise ValueError(
                f"column {field.name!r} has Python objects or values of mixed types, which a table cannot hold: "
                "convert or drop it"
            )
        if _has_null_type(field.type):
            raise ValueError(
                f"column {field.name!r} has the type {field.type} in the first rows, because values are missing there. "
                f"Give it a type, as in with_column({field.name!r}, col({field.name!r}).cast(...)). {_ADVICE}"
            )


def _has_null_type(kind: pa.DataType) -> bool:
    return bool(pa.types.is_null(kind) or any(_has_null_type(kind.field(at).type) for at in range(kind.num_fields)))


def extended(table: pa.Schema, rows: pa.Schema) -> pa.Schema:
    """Returns the schema of a table, extended by the columns and nested fields that only the new rows have."""
    return pa.schema(_extended_fields(table, rows))


def _extended_fields(old: Iterable[pa.Field], new: Iterable[pa.Field]) -> list[pa.Field]:
    added = {field.name: field for field in new}
    kept = [_extended_field(field, added.pop(field.name, field)) for field in old]
    return [*kept, *added.values()]


def _extended_field(old: pa.Field, new: pa.Field) -> pa.Field:
    kind, other = old.type, new.type
    if pa.types.is_struct(kind) and pa.types.is_struct(other):
        return old.with_type(pa.struct(_extended_fields(kind, other)))
    if pa.types.is_map(kind) and pa.types.is_map(other):
        return old.with_type(pa.map_(kind.key_field, _extended_field(kind.item_field, other.item_field)))
    if (pa.types.is_list(kind) or pa.types.is_large_list(kind)) and columns.is_list(other):
        make = pa.list_ if pa.types.is_list(kind) else pa.large_list
        return old.with_type(make(_extended_field(kind.value_field, other.value_field)))
    return old


def fitted(block: Block, schema: pa.Schema) -> Block:
    """Returns a block with the schema of a table. A column that the block lacks is null.

    Raises ValueError if the table lacks a column, or cannot hold a value.
    """
    if added := [name for name in block.column_names if name not in schema.names]:
        raise ValueError(f"the table has no column {added[0]!r}; its columns are {schema.names}. {_ADVICE}")
    present = set(block.column_names)
    converted = [_fitted(block[f.name] if f.name in present else pa.nulls(len(block)), f) for f in schema]
    return pa.Table.from_arrays(converted, schema=schema)


def _fitted(values: Column, field: pa.Field) -> Column:
    if values.null_count and not field.nullable:
        raise ValueError(f"the table requires a value in column {field.name!r}, but a row has none")
    if values.null_count == len(values):
        return columns.nulls(len(values), field.type)
    if values.type == field.type:
        return values
    problem = f"column {field.name!r} is {values.type} in some rows, but {field.type} in the table"
    try:
        values = _plain(values)
        if not _converts(values.type, field.type):
            raise ValueError(f"{problem}: cast it. {_ADVICE}")
        if pa.types.is_integer(values.type) and pa.types.is_decimal(field.type):
            values = values.cast(pa.decimal128(20))  # For integers, Arrow checks the type instead of the values.
        return values.cast(field.type)
    except pa.ArrowException as error:
        raise ValueError(f"{problem}: {error}. {_ADVICE}") from None


def _plain(values: Column) -> Column:
    """Returns a column with lists for arrays, and with an Arrow type for Python objects if they have one."""
    if columns.special(values.type) == columns.OBJECT:
        values = columns.unpickled(values)
    special = columns.special(values.type)
    if special == columns.TENSOR and len(values.type.shape) == 1:
        return columns.whole(values).storage
    if special in (columns.TENSOR, columns.RAGGED):
        return pa.array([None if each is None else each.tolist() for each in columns.to_list(values)])
    return columns.decoded(values)


def _converts(old: pa.DataType, new: pa.DataType) -> bool:
    """Reports whether Arrow's checked cast keeps all values.

    The cast alone is not a sufficient check, because it also parses strings and drops fields.
    """
    if pa.types.is_null(old) or (pa.types.is_integer(old) and pa.types.is_decimal(new)):
        return True
    if columns.special(old) or _family(old) != _family(new):
        return False
    if columns.special(new) == columns.TENSOR:
        return len(new.shape) == 1 and _converts(old.value_type, new.value_type)
    old, new = (getattr(kind, "storage_type", kind) for kind in (old, new))
    if pa.types.is_struct(old):
        types = {field.name: field.type for field in new}
        return all(field.name in types and _converts(field.type, types[field.name]) for field in old)
    if pa.types.is_map(old):
        return _converts(old.key_type, new.key_type) and _converts(old.item_type, new.item_type)
    return not columns.is_list(old) or _converts(old.value_type, new.value_type)
