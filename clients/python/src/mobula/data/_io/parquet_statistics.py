"""Chooses the row groups of a Parquet file whose statistics allow a row that meets a condition."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from functools import partial
from typing import Any, TypeAlias

from mobula.data._engine.conditions import Bounds, Condition, comparisons, may_hold
from mobula.data._io.skipping import constant_bounds, is_stored
from mobula.data._lazy import pa

_NANOSECONDS = {"milliseconds": 10**6, "microseconds": 10**3, "nanoseconds": 1}
_BEFORE_ARROW_4 = "parquet-cpp version"
"""This writer compared the bytes of decimals in the wrong way."""

_Decoder: TypeAlias = Callable[[Any, Any], tuple[Any, Any]]
"""Turns the least and the greatest value, as Parquet stores them, into bounds of the dataset's values."""


def matching_groups(
    condition: Condition, schema: pa.Schema, constants: Mapping[str, object], own: pa.Schema, metadata: Any
) -> list[int]:
    """Returns the numbers of the row groups that may have a row that meets a condition.

    Args:
        condition: what a row must meet.
        schema: the columns of the dataset, to whose types the rows are converted.
        constants: the columns that the file's path gives.
        own: the schema of the file.
        metadata: the FileMetaData of the file.
    """
    names = {each.column for each in comparisons(condition)}.intersection(schema.names)
    stored = {name for name in names if is_stored(name, constants, own.names)}
    fixed = {name: constant_bounds(name, constants.get(name), schema.field(name).type) for name in names - stored}
    readers = {
        name: partial(_bounds, at, own.field(name).type, _decoder(metadata, at, own.field(name), schema.field(name)))
        for name, at in _plain_leaves(own, metadata, stored).items()
    }

    def may_match(group: Any) -> bool:
        known = fixed | {name: read(group) for name, read in readers.items()}
        return group.num_rows > 0 and may_hold(condition, lambda name: known.get(name, Bounds()))

    return [number for number in range(metadata.num_row_groups) if may_match(metadata.row_group(number))]


def _plain_leaves(own: pa.Schema, metadata: Any, names: set[str]) -> dict[str, int]:
    """Returns the Parquet leaf index of each named column that has one value in each row."""
    leaves = map(metadata.schema.column, range(metadata.num_columns))
    return {
        leaf.name: at
        for at, leaf in enumerate(leaves)
        # The field b of a struct a has the same path as a column "a.b", but another name.
        if leaf.name in names
        and leaf.path == leaf.name
        and not leaf.max_repetition_level
        and own.names.count(leaf.name) == 1
    }


def _bounds(at: int, kind: pa.DataType, decode: _Decoder | None, group: Any) -> Bounds:
    statistics = group.column(at).statistics
    if statistics is None:
        return Bounds()
    nulls = statistics.null_count if statistics.has_null_count else None
    # Older versions of Arrow did not count the nulls among categories.
    unknown = Bounds(has_nulls=nulls != 0 or pa.types.is_dictionary(kind), has_values=nulls != group.num_rows)
    if decode is None or not statistics.has_min_max:
        return unknown
    try:
        low, high = decode(statistics.min_raw, statistics.max_raw)
    except (ValueError, OverflowError):  # A text was cut within a character, or a date is outside Python's range.
        return unknown
    return Bounds(low, high, unknown.has_nulls, unknown.has_values) if low <= high else unknown


def _decoder(metadata: Any, at: int, own: pa.Field, wanted: pa.Field) -> _Decoder | None:
    """Returns the decoder for a leaf's statistics, or None if they do not bound the values that the dataset gives."""
    leaf = metadata.schema.column(at)
    kind, target = _unordered(own.type), _unordered(wanted.type)
    if pa.types.is_timestamp(kind) and pa.types.is_timestamp(target):
        if leaf.logical_type.type != "TIMESTAMP" or (kind.tz is None) != (target.tz is None):
            return None
        unit = json.loads(leaf.logical_type.to_json())["timeUnit"]
        return partial(_times, datetime(1970, 1, 1, tzinfo=UTC if kind.tz else None), _NANOSECONDS[unit])
    if pa.types.is_decimal(kind) and (metadata.created_by or "").startswith(_BEFORE_ARROW_4):
        return None
    convert = _converter(kind, target)
    return None if convert is None else lambda low, high: (convert(low), convert(high))


def _unordered(kind: pa.DataType) -> pa.DataType:
    """Returns the value type of an unordered dictionary, and any other type unchanged.

    Ordered categories keep their type, because they do not compare as their values do.
    """
    return kind.value_type if pa.types.is_dictionary(kind) and not kind.ordered else kind


def _converter(kind: pa.DataType, target: pa.DataType) -> Callable[[Any], Any] | None:
    """Returns the function from a stored value to the dataset's value, if the conversion keeps the order."""
    if pa.types.is_integer(kind) and (pa.types.is_integer(target) or target == pa.float64()):
        number = int if pa.types.is_integer(target) else float
        # Parquet stores an unsigned number as the signed number with the same bits.
        modulus = 1 << max(32, kind.bit_width)
        return number if pa.types.is_signed_integer(kind) else lambda raw: number(raw % modulus)
    if pa.types.is_decimal(kind) and pa.types.is_decimal(target):
        return partial(_decimal, kind.scale)
    if kind in (pa.float32(), pa.float64()) and target in (kind, pa.float64()):
        return float
    families: list[tuple[list[pa.DataType], Callable[[Any], Any]]] = [
        ([pa.string(), pa.large_string(), pa.string_view()], bytes.decode),
        ([pa.binary(), pa.large_binary(), pa.binary_view()], bytes),
        ([pa.bool_()], bool),
        ([pa.date32()], lambda days: date(1970, 1, 1) + timedelta(days)),
    ]
    return next((convert for kinds, convert in families if kind in kinds and target in kinds), None)


def _decimal(scale: int, raw: int | bytes) -> Decimal:
    return Decimal(f"{raw if isinstance(raw, int) else int.from_bytes(raw, signed=True)}e{-scale}")


def _times(epoch: datetime, nanoseconds: int, low: int, high: int) -> tuple[datetime, datetime]:
    """Converts the bounds of times to Python's microseconds, rounding the lower one down and the upper one up."""
    return (
        epoch + timedelta(microseconds=low * nanoseconds // 1000),
        epoch + timedelta(microseconds=-(-high * nanoseconds // 1000)),
    )
