"""Gives the columns that a function returns the values and types that they had before the function.

Rows, NumPy and pandas have fewer types than Arrow, so the type of a returned column cannot be inferred from its values
alone. Each returned column is compared with the column of the same name that the function was given. If the function
has only kept, dropped, repeated or reordered values, the column gets its former type. If it has changed values, the
column keeps what still applies, such as its time zone and its nulls.
"""

from __future__ import annotations

import io
import pickle
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from mobula._library_api import pickling
from mobula.data._blocks import columns, formats, missing, pandas_metadata, polars_frames, tables
from mobula.data._blocks.categories import warn_of_lost_order
from mobula.data._blocks.columns import Array, Column
from mobula.data._blocks.formats import Batch, BatchFormat
from mobula.data._blocks.tables import Block
from mobula.data._lazy import is_instance, np, pa, pc


class RoundTrip:
    """A block on its way through a function of batches. ``batch`` is what the function gets."""

    def __init__(
        self, block: Block, batch_format: BatchFormat, *, writable: bool = True, arrow_types: bool = False
    ) -> None:
        self._originals = dict(zip(block.column_names, block.columns, strict=True))
        self._schema = block.schema
        self._format: BatchFormat = batch_format
        self._arrow_types = arrow_types
        self.batch = formats.to_batch(block, batch_format, writable=writable, marks=True, arrow_types=arrow_types)
        # The function may change the frame.
        self._polars_types = dict(self.batch.schema) if batch_format == "polars" else {}
        self._given = (
            {id(values): (name, values) for name, values in self.batch.items()} if isinstance(self.batch, dict) else {}
        )
        self._has_marks = batch_format == "pandas" or any(
            values.null_count or values.type.num_fields for values in self._originals.values()
        )

    def result(self, batch: Batch) -> Block:
        """Returns the block of a batch that the function has returned.

        The function may then reuse the batch's memory.
        """
        if isinstance(batch, pa.Table | pa.RecordBatch):
            block = pandas_metadata.updated(formats.from_batch(batch), self._schema)
            given = {_address(values) for values in self._originals.values()}
            own = [each if _address(each) in given else columns.copied(each) for each in block.columns]
            is_marked = self._has_marks and isinstance(self.batch, dict)
            return pa.Table.from_arrays(list(map(_with_nulls, own)) if is_marked else own, schema=block.schema)
        return formats.from_batch(batch, self.column)

    def column(self, name: str, values: Any) -> Column:
        """Returns the column for values that the function has returned under a name."""
        given_name, given = self._given.get(id(values), (name, None))
        if isinstance(values, pa.Array | pa.ChunkedArray):
            return columns.copied(values)
        if polars_frames.is_series(values) or polars_frames.is_frame(values):
            return self._from_polars(name, values)
        if self._arrow_types and is_instance(getattr(values, "dtype", None), "pandas", "ArrowDtype"):
            return columns.copied(pa.array(values))
        original = self._originals.get(given_name)
        if values is given and original is not None and not self._has_marks and _is_number(original.type):
            return columns.to_arrow(values)  # most columns of most batches
        column = self._converted(values, original is not None and columns.is_list(original.type))
        if original is not None and self._format not in ("polars", "pyarrow", None):
            column = self._restored(column, values, original)
        return column if values is given else columns.copied(column)

    def _from_polars(self, name: str, values: Any) -> Column:
        if name in self._polars_types and polars_frames.is_series(values) and values.dtype == self._polars_types[name]:
            return polars_frames.restored(values, self._originals[name])
        return polars_frames.to_column(values)

    def _converted(self, values: Any, is_list: bool) -> Column:
        is_series = is_instance(values, "pandas", "Series")
        dtype = getattr(values, "dtype", None)
        if is_series and isinstance(dtype, np.dtype) and dtype.kind == "f" and dtype.itemsize <= 8:
            return _from_pandas_floats(values.to_numpy())
        if is_series and is_list and dtype == np.dtype(object):
            # pandas fills a cell with NaN, for example when it explodes an empty list
            values = values.where(values.notna(), None)
        column = columns.to_lists(values) if is_list else columns.to_arrow(values)
        if self._format == "pandas" and not is_series and pa.types.is_floating(column.type):
            return _from_pandas_floats(columns.to_numpy(column))
        return _with_nulls(column) if self._has_marks else column

    def _restored(self, column: Column, values: Any, original: Column) -> Column:
        kind = original.type
        is_pandas = self._format == "pandas"
        may_lose_nan = is_pandas and pa.types.is_nested(kind) and not columns.is_list(kind)
        if column.type == kind and not may_lose_nan and not columns.is_lossy_in_python(kind):
            return column
        if getattr(values, "ndim", 1) > 1 and columns.special(kind) != columns.TENSOR:
            return column  # the function has stacked the values
        if pa.types.is_integer(kind) and pa.types.is_floating(column.type):
            # The function was given NumPy's floats of 64 bits. Any other type of floats is its own choice.
            is_as_given = column.type == pa.float64() and isinstance(getattr(values, "dtype", None), np.dtype | None)
            return _as_integers(column, kind) if original.null_count and is_as_given else column
        if pa.types.is_timestamp(kind) and pa.types.is_timestamp(column.type):
            # NumPy has no zones, and its times are in UTC.
            is_naive = (
                not is_pandas and column.type.tz is None and getattr(getattr(values, "dtype", None), "kind", "O") == "M"
            )
            return column.cast(pa.timestamp(column.type.unit, kind.tz)) if is_naive else column
        if pa.types.is_dictionary(kind) and is_pandas:
            return _as_categories(column, original) if pa.types.is_dictionary(column.type) else column
        if (restored := _by_type(column, original)) is not None:
            return restored
        if _is_number(kind) and _is_number(column.type) and getattr(values, "dtype", object) != np.dtype(object):
            return column  # the function has chosen another type
        return _by_values(column, _cells(values), original, lambda: _cells(self._shown(original)))

    def _shown(self, original: Column) -> Any:
        """Returns a new copy of what the function was given for a column."""
        return formats.to_batch(tables.table({"": original}), self._format, marks=True)[""]


def from_rows(rows: Sequence[Mapping[str, Any]], block: Block, sources: Sequence[int]) -> Block:
    """Returns the block of rows that a function has returned for the rows of a block.

    ``sources`` has the number of the input row for each.
    """

    def column(name: str, values: list[Any]) -> Column:
        inferred = columns.to_arrow(values)
        if name not in block.column_names:
            return inferred
        original = block.column(name)
        if inferred.type == original.type and not columns.is_lossy_in_python(original.type):
            return inferred
        original = columns.take(original, np.array(sources))
        restored = _by_type(inferred, original)
        return (
            _by_values(inferred, values, original, lambda: columns.to_list(original)) if restored is None else restored
        )

    return formats.from_rows(rows, column)


def _is_number(kind: pa.DataType) -> bool:
    return bool(pa.types.is_integer(kind) or pa.types.is_floating(kind))


def _cells(values: Any) -> list[Any]:
    return list(values.to_numpy() if is_instance(values, "pandas", "Series") else values)


def _address(values: Column) -> tuple[int, ...]:
    return tuple(buffer.address for chunk in values.chunks[:1] for buffer in chunk.buffers() if buffer is not None)


def _from_pandas_floats(floats: Array) -> Column:
    """Returns a column in which NaN is null, except where it was NaN before the function."""
    is_nan = np.isnan(floats)
    if not is_nan.any():
        return columns.to_arrow(floats)
    return pa.array(
        np.where(is_nan, floats.dtype.type("nan"), floats), mask=is_nan & ~missing.has_mark(floats, missing.NAN)
    )


def _with_nulls(column: Column) -> Column:
    """Returns a column in which the NaNs that stand for null are null, also within lists."""
    if pa.types.is_list(column.type):
        lists = columns.whole(column)
        elements = lists.values
        restored = _with_nulls(elements)
        return (
            column if restored is elements else pa.ListArray.from_arrays(lists.offsets, restored, mask=lists.is_null())
        )
    if not pa.types.is_floating(column.type) or not len(column):
        return column
    floats = columns.to_numpy(column, marks=True)
    is_null = missing.has_mark(floats, missing.NULL)
    return pa.array(floats, mask=is_null) if is_null.any() else column


def _as_integers(column: Column, kind: pa.DataType) -> Column:
    """Returns floats as integers if all are whole numbers: they were floats only because the column has nulls."""
    if not columns.fits_floats(column):  # the function's arithmetic may have rounded them
        return column
    for each in kind, pa.int64():
        try:
            return column.cast(each)
        except pa.ArrowInvalid:
            continue
    return column


def _as_categories(column: Column, original: Column) -> Column:
    """Returns a categorical column of pandas with the types of codes and categories that it had.

    It uses them only where they still fit.
    """
    kind = original.type
    column = columns.whole(column)
    categories = column.dictionary
    if categories.type != kind.value_type:
        former = columns.whole(original).dictionary
        categories = _by_type(categories, former) or _by_values(
            categories, columns.to_list(categories), former, lambda: columns.to_list(former)
        )
    fits = len(categories) <= np.iinfo(kind.index_type.to_pandas_dtype()).max + 1
    return pa.DictionaryArray.from_arrays(
        column.indices.cast(kind.index_type) if fits else column.indices, categories, ordered=column.type.ordered
    )


def _family(kind: pa.DataType) -> str | None:
    if kind in (pa.string(), pa.large_string(), pa.string_view()):
        return "text"
    return "bytes" if kind in (pa.binary(), pa.large_binary(), pa.binary_view()) else None


def _by_type(column: Column, original: Column) -> Column | None:
    """Returns a column with its former type if that takes no comparison of Python objects, else None."""
    kind = original.type
    if pa.types.is_null(column.type) and not pa.types.is_union(kind):
        return columns.nulls(len(column), kind) if original.null_count or pa.types.is_run_end_encoded(kind) else column
    if _family(kind) and _family(kind) == _family(column.type):
        return column.cast(kind)
    if pa.types.is_dictionary(kind) and _family(kind.value_type) and _family(kind.value_type) == _family(column.type):
        categories = columns.whole(original).dictionary
        codes = columns.whole(pc.index_in(column, categories.cast(column.type), skip_nulls=True))
        if codes.null_count > column.null_count:
            if kind.ordered:
                warn_of_lost_order(
                    "A function has returned a value that is not among the ordered categories of its column"
                )
            return column
        return pa.DictionaryArray.from_arrays(codes.cast(kind.index_type), categories, ordered=kind.ordered)
    return None


def _by_values(column: Column, values: list[Any], original: Column, shown: Callable[[], list[Any]]) -> Column:
    """Returns values of the original column if the function has returned no others.

    ``shown`` returns them as the function saw them.
    """
    places = _places(values, shown())
    if places is not None:
        return columns.take(original, places)
    if pa.types.is_map(original.type) or (pa.types.is_uint64(original.type) and columns.special(column.type)):
        # Arrow infers neither type.
        try:
            typed = pa.array(values, original.type)
        except (pa.ArrowException, OverflowError, TypeError, ValueError):
            return column
        return typed if _fingerprint(columns.to_list(typed)) == _fingerprint(values) else column
    return column


def _places(values: list[Any], given: list[Any]) -> Array | None:
    """Returns for each value where it is among the given ones, or None if one is not."""
    try:
        if len(values) == len(given) and _fingerprint(values) == _fingerprint(given):
            return np.arange(len(values))
        places: dict[bytes, int] = {}
        found, unseen = [], enumerate(given)
        for key in map(_fingerprint, values):
            while key not in places:
                at, value = next(unseen, (None, None))
                if at is None:
                    return None
                places.setdefault(_fingerprint(value), at)
            found.append(places[key])
    except (RecursionError, ValueError):  # an object that contains itself
        return None
    return np.array(found, np.int64)


def _fingerprint(value: object) -> bytes:
    """Returns bytes that are equal for equal values of equal types.

    Unlike ==, they tell 1 from 1.0 and 0.0 from -0.0, and NaN equals NaN.
    """
    if type(value) in (int, float, str):
        return pickle.dumps(value, protocol=4)  # which is many times faster than making a pickler
    file = io.BytesIO()
    pickler = pickling.Pickler(file, protocol=4)
    pickler.fast = True  # so that it does not matter which parts of the value are the same object
    pickler.dump(value)
    return file.getvalue()
