"""Converts blocks to DataFrames of Polars, and back. Polars is imported only if the program asks for such a frame."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from typing import Any

from mobula.data._blocks import categories, columns, tables
from mobula.data._blocks.columns import Column
from mobula.data._blocks.tables import Block
from mobula.data._lazy import is_instance, pa, pc

_DIGITS_MAX = 38
"""The greatest precision of a decimal in Polars."""


def _polars() -> Any:
    try:
        import polars
    except ModuleNotFoundError as error:
        raise ModuleNotFoundError('batch_format="polars" needs polars: pip install polars', name=error.name) from error
    return polars


def is_frame(value: object) -> bool:
    """Reports whether a value is a DataFrame of Polars."""
    return is_instance(value, "polars", "DataFrame")


def is_series(value: object) -> bool:
    """Reports whether a value is a Series of Polars."""
    return is_instance(value, "polars", "Series")


def to_frame(block: Block) -> Any:
    """Returns a block as a DataFrame. Raises TypeError for a column that Polars has no type for."""
    return _polars().DataFrame({name: _series(name, block[name]) for name in block.column_names})


def _series(name: str, values: Column) -> Any:
    polars = _polars()
    kind = values.type
    if columns.special(kind) == columns.OBJECT:
        return polars.Series(columns.to_list(values), dtype=polars.Object)
    if categories.is_ordered(kind) and kind.value_type in (pa.string(), pa.large_string()):
        labels = categories.ranks(name, values)[1].drop_null().to_pylist()
        return _series(name, columns.decoded(values)).cast(polars.Enum(labels))
    if pa.types.is_run_end_encoded(kind):
        values = columns.decoded(values)
    elif pa.types.is_decimal256(kind) and kind.precision <= _DIGITS_MAX:
        values = values.cast(pa.decimal128(kind.precision, kind.scale))
    elif pa.types.is_timestamp(kind) and (kind.tz or "").startswith(("+", "-")):  # Polars has only named zones.
        values = values.cast(pa.timestamp(kind.unit, "UTC"))
    if not _has(pa.types.is_decimal256, values.type):  # Polars panics for those.
        with contextlib.suppress(polars.exceptions.ComputeError):
            return polars.from_arrow(tables.table({"values": values}), rechunk=False).to_series()
    raise TypeError(f"Polars has no type for column {name!r}, which is {kind}: cast the column, or leave it out")


def _has(test: Callable[[pa.DataType], bool], kind: pa.DataType) -> bool:
    """Reports whether a type, or a type within it, passes a test."""
    if pa.types.is_dictionary(kind):
        return _has(test, kind.value_type)
    return test(kind) or any(_has(test, kind.field(at).type) for at in range(kind.num_fields))


def to_column(series: Any) -> Column:
    """Returns a Series, or a DataFrame with one column, as a column that shares no memory with it."""
    polars = _polars()
    if is_frame(series):
        if series.width != 1:
            raise ValueError(f"a DataFrame with {series.width} columns cannot be one column: select a column")
        series = series.to_series()
    if series.dtype == polars.Object:  # Polars would export their addresses.
        return columns.pickled(series.to_list())
    if str(series.dtype) in ("Int128", "UInt128"):  # which Arrow lacks
        series = series.cast(polars.Decimal(_DIGITS_MAX, 0))
    column = columns.copied(series.to_arrow())
    kind = column.type
    if pa.types.is_dictionary(kind):  # pandas and Parquet need signed codes.
        return pa.DictionaryArray.from_arrays(column.indices.cast(pa.int32()), column.dictionary, ordered=kind.ordered)
    return column


def restored(series: Any, original: Column) -> Column:
    """Is `to_column`, but gives the column its original type if that type holds all its values.

    The Series must have the type that Polars gave the original column.
    """
    kind = original.type
    column = to_column(series)
    if column.type == kind and not pa.types.is_dictionary(kind):
        return column
    try:
        converted = _converted(column, original)
        # Even Arrow's safe cast drops the time of day from a time that becomes a date. Polars has times for date64.
        is_cut = _has(pa.types.is_date64, kind) and not columns.decoded(converted).cast(column.type).equals(column)
    except pa.ArrowException:
        return column
    return column if is_cut else converted


def _converted(column: Column, original: Column) -> Column:
    kind = original.type
    if isinstance(kind, pa.BaseExtensionType):
        storage = column.storage if isinstance(column, pa.ExtensionArray) else column
        return kind.wrap_array(storage.cast(kind.storage_type))
    if pa.types.is_run_end_encoded(kind):
        return pc.run_end_encode(column.cast(kind.value_type), run_end_type=kind.run_end_type)
    if not pa.types.is_dictionary(kind):
        return column.cast(kind)
    labels = columns.whole(original).dictionary
    values = columns.decoded(column).cast(kind.value_type)
    codes = pc.index_in(values, labels, skip_nulls=True)
    if codes.null_count > values.null_count:
        if kind.ordered:
            categories.warn_of_lost_order(
                "A function has returned a value that is not among the ordered categories of its column"
            )
        return column
    return pa.DictionaryArray.from_arrays(codes.cast(kind.index_type), labels, ordered=kind.ordered)
