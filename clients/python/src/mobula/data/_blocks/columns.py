"""One column, between Arrow and what programs use: lists, arrays of NumPy, series of pandas."""

from __future__ import annotations

import contextlib
import math
import pickle
from collections.abc import Sequence
from datetime import datetime
from itertools import accumulate
from typing import TYPE_CHECKING, Any, TypeAlias

from mobula._library_api import pickling
from mobula.data._blocks import missing
from mobula.data._lazy import is_frame, is_instance, np, pa, pc

if TYPE_CHECKING:
    from numpy.typing import NDArray

Array: TypeAlias = "NDArray[Any]"
Column: TypeAlias = Any
"""An Array or a ChunkedArray of Arrow."""

TENSOR = "arrow.fixed_shape_tensor"
RAGGED = "mobula.ragged_tensor"
OBJECT = "mobula.python_object"


def special(kind: pa.DataType) -> str | None:
    """Returns TENSOR, RAGGED or OBJECT for those types, and None for the plain ones of Arrow."""
    name = getattr(kind, "extension_name", None)
    return name if name in (TENSOR, RAGGED, OBJECT) else None


def is_list(kind: pa.DataType) -> bool:
    """Reports whether a type is one of Arrow's lists."""
    return bool(pa.types.is_list(kind) or pa.types.is_large_list(kind) or pa.types.is_fixed_size_list(kind))


def is_lossy_in_python(kind: pa.DataType) -> bool:
    """Reports whether different values of a type can become the same Python object."""
    return bool(
        kind == pa.time64("ns")
        or pa.types.is_union(kind)
        or any(is_lossy_in_python(kind.field(at).type) for at in range(kind.num_fields))
    )


def to_lists(values: Any) -> Column:
    """Is `to_arrow`, but makes lists and not tensors of an array of vectors.

    Such an array is what a column of lists is in a batch.
    """
    if getattr(values, "dtype", None) == np.dtype(object):
        with contextlib.suppress(pa.ArrowException, OverflowError):
            return inferred(values, False)
    return to_arrow(values)


def only_column(values: Any) -> Any:
    """Returns the column of a DataFrame or a table, and any other values as they are.

    Iterating over a table does not give its rows.
    """
    if not is_frame(values) and not isinstance(values, pa.Table | pa.RecordBatch):
        return values
    if values.shape[1] != 1:
        raise ValueError(
            f"a {type(values).__name__} with {values.shape[1]} columns cannot be one column: select a column, "
            "or convert it to an array"
        )
    return values.iloc[:, 0] if is_frame(values) else values.column(0)


def to_arrow(values: Any) -> Column:
    """Returns a column with one row for each of the values. What Arrow has no type for is pickled."""
    values = only_column(values)
    if isinstance(values, pa.Array | pa.ChunkedArray):
        return values
    if is_instance(values, "pandas", "Series") and values.dtype == object:
        return _from_objects(values.tolist(), nan_is_null=True)
    values = _untorch(values)
    if not hasattr(values, "dtype") or values.dtype == object:
        return _from_objects(list(values))
    if values.ndim > 1:
        values = np.asarray(values)
        return (
            _tensors(values)
            if values.dtype.kind in "biuf" and all(values.shape[1:])
            else _from_objects(values.tolist())
        )
    try:
        return _flat(values)
    except pa.ArrowException:
        return _from_objects(values.tolist())


def _untorch(value: Any) -> Any:
    return value.detach().cpu().numpy()[()] if is_instance(value, "torch", "Tensor") else value


def _flat(values: Array) -> Column:
    if type(values) is not np.ndarray or values.dtype.kind not in "iuf":
        return pa.array(values)
    # pa.array would import pandas, which costs a worker more than most tasks do.
    values = np.ascontiguousarray(values, values.dtype.newbyteorder("="))
    return pa.Array.from_buffers(pa.from_numpy_dtype(values.dtype), len(values), [None, pa.py_buffer(values)])


def with_nulls(numbers: Array, is_valid: Array) -> Column:
    """Returns a column of numbers that is null where a mask is false."""
    column = _flat(numbers)
    if is_valid.all():
        return column
    return pa.Array.from_buffers(
        column.type, len(column), [pa.py_buffer(np.packbits(is_valid, bitorder="little")), column.buffers()[1]]
    )


def _tensors(values: Array) -> Column:
    storage = pa.FixedSizeListArray.from_arrays(_flat(values.reshape(-1)), math.prod(values.shape[1:]))
    return pa.ExtensionArray.from_storage(pa.fixed_shape_tensor(storage.type.value_type, values.shape[1:]), storage)


def _from_objects(values: list[Any], nan_is_null: bool = False) -> Column:
    first = next((value for value in values if value is not None), None)
    if is_instance(first, "torch", "Tensor") or isinstance(first, np.ndarray):
        values = [value[()] if isinstance(value, np.ndarray) else _untorch(value) for value in values]
        if all(value is None or (isinstance(value, np.ndarray) and value.dtype.kind in "biuf") for value in values):
            return _from_arrays(values)
    try:
        column = inferred(values, nan_is_null)
    except (pa.ArrowException, OverflowError, TypeError, ValueError):
        return pickled(values)
    return pickled(values) if _is_coerced(column, values) else column


def _is_coerced(column: Column, values: list[Any]) -> bool:
    """Reports whether Arrow has changed values to fit the type of others.

    It changes a number to a time, a time to a date, or a text to bytes.
    """
    kind = column.type
    if not pa.types.is_temporal(kind) and not pa.types.is_binary(kind):
        return False
    foreign = (str, int, datetime) if pa.types.is_date(kind) else (str, int)
    if not any(issubclass(each, foreign) for each in set(map(type, values))):
        return False
    # NaT is a datetime, and is not equal to itself
    return any(isinstance(value, foreign) and value == value for value in values)


def unpickled(column: Column) -> Column:
    """Returns a column of Python objects with a type of Arrow, if it has one.

    Arrays within dicts and lists count as nested lists.
    """
    values = to_list(column)
    for keeps_dtype in True, False:
        converted = to_arrow([_with_lists(value, keeps_dtype) for value in values])
        if special(converted.type) != OBJECT:
            return converted
    return column


def _with_lists(value: Any, keeps_dtype: bool) -> Any:
    value = _untorch(value)
    if isinstance(value, np.ndarray):
        if keeps_dtype and value.ndim == 1 and value.dtype != object:
            return value
        value = list(value) if keeps_dtype and value.ndim else value.tolist()
    if isinstance(value, dict):
        return {key: _with_lists(item, keeps_dtype) for key, item in value.items()}
    return [_with_lists(item, keeps_dtype) for item in value] if isinstance(value, list | tuple) else value


def inferred(values: Any, nan_is_null: bool) -> Column:
    """Returns a column of the type that Arrow infers, except that times keep the nanoseconds of pandas."""
    column = pa.array(values, from_pandas=nan_is_null)
    finer = _in_nanoseconds(column.type)
    return (
        pa.array(values, finer, from_pandas=nan_is_null)
        if finer != column.type and any(map(_has_nanoseconds, values))
        else column
    )


def _in_nanoseconds(kind: pa.DataType) -> pa.DataType:
    if pa.types.is_timestamp(kind):
        return pa.timestamp("ns", kind.tz)
    if pa.types.is_list(kind):
        return pa.list_(_in_nanoseconds(kind.value_type))
    if pa.types.is_struct(kind):
        return pa.struct([field.with_type(_in_nanoseconds(field.type)) for field in kind])
    return pa.duration("ns") if pa.types.is_duration(kind) else kind


def _has_nanoseconds(value: Any) -> bool:
    if isinstance(value, dict | list | tuple):
        return any(map(_has_nanoseconds, value.values() if isinstance(value, dict) else value))
    return bool(getattr(value, "nanosecond", 0) or getattr(value, "nanoseconds", 0))


def _from_arrays(values: list[Any]) -> Column:
    from mobula.data._blocks.extensions import RaggedType

    shapes = [None if value is None else value.shape for value in values]
    if len(set(shapes)) == 1 and values[0].size:
        return _tensors(np.stack(values))
    offsets = np.cumsum([0, *(0 if value is None else value.size for value in values)])
    arrays = [value.reshape(-1) for value in values if value is not None]
    # np.array([]) must not make floats of all
    flat = np.concatenate([array for array in arrays if array.size] or arrays)
    fields = [pa.LargeListArray.from_arrays(offsets, _flat(flat)), pa.array(shapes, pa.list_(pa.int64()))]
    storage = pa.StructArray.from_arrays(fields, ["data", "shape"], mask=pa.array([shape is None for shape in shapes]))
    return pa.ExtensionArray.from_storage(RaggedType(storage.type), storage)


def pickled(values: Sequence[object]) -> Column:
    """Returns a column that gives back exactly these objects."""
    from mobula.data._blocks.extensions import ObjectType

    storage = pa.array([None if value is None else pickling.dumps(value) for value in values], pa.large_binary())
    return pa.ExtensionArray.from_storage(ObjectType(storage.type), storage)


def nulls(count: int, kind: pa.DataType) -> Column:
    """Returns a column without values. Older versions of Arrow's own function make a broken one for tensors."""
    return (
        kind.wrap_array(pa.nulls(count, kind.storage_type))
        if isinstance(kind, pa.BaseExtensionType)
        else pa.nulls(count, kind)
    )


def whole(column: Column) -> Column:
    """Returns a column as one Array, without a copy if it has one chunk."""
    if isinstance(column, pa.Array):
        return column
    return column.chunk(0) if column.num_chunks == 1 else column.combine_chunks()


def decoded(column: Column) -> Column:
    """Returns the plain values of a column of categories, runs or views.

    Arrow has few functions for those. It returns any other column as it is.
    """
    kind = column.type
    if pa.types.is_dictionary(kind):
        chunks = [decoded(chunk.dictionary).take(chunk.indices) for chunk in getattr(column, "chunks", [column])] or [
            nulls(0, kind.value_type)
        ]
        return chunks[0] if isinstance(column, pa.Array) else pa.chunked_array(chunks)
    if pa.types.is_run_end_encoded(kind):
        return pc.run_end_decode(column)
    if pa.types.is_string_view(kind) or pa.types.is_binary_view(kind):
        return column.cast(pa.large_string() if pa.types.is_string_view(kind) else pa.large_binary())
    return column


def without_views(kind: pa.DataType) -> pa.DataType:
    """Returns a type in which plain texts and bytes replace views, of which Arrow cannot select rows."""
    if pa.types.is_string_view(kind) or pa.types.is_binary_view(kind):
        return pa.large_string() if pa.types.is_string_view(kind) else pa.large_binary()
    if not (is_list(kind) or pa.types.is_struct(kind) or pa.types.is_map(kind)):
        return kind
    fields = [field.with_type(without_views(field.type)) for field in map(kind.field, range(kind.num_fields))]
    if pa.types.is_struct(kind):
        return pa.struct(fields)
    if pa.types.is_map(kind):
        return pa.map_(*fields[0].type, keys_sorted=kind.keys_sorted)
    return pa.large_list(*fields) if pa.types.is_large_list(kind) else pa.list_(*fields, getattr(kind, "list_size", -1))


def take(column: Column, rows: Array | Column) -> Column:
    """Returns the values at some row numbers, also for the types that Arrow's own function refuses."""
    try:
        return column.take(_flat(rows) if isinstance(rows, np.ndarray) else rows)
    except pa.ArrowNotImplementedError:
        if (plain := without_views(column.type)) != column.type:
            return take(column.cast(plain), rows).cast(column.type)
        if not isinstance(rows, np.ndarray) and rows.null_count:
            raise
        array, rows = whole(column), rows if isinstance(rows, np.ndarray) else to_numpy(rows)
        runs = np.split(rows, np.flatnonzero(np.diff(rows) != 1) + 1) if len(rows) else []
        return pa.concat_arrays([array.slice(run[0], len(run)) for run in runs]) if runs else array.slice(0, 0)


def copied(column: Column) -> Column:
    """Returns a column that shares no memory with the given one, except for categories."""
    return (
        pa.concat_arrays([column])
        if isinstance(column, pa.Array)
        else pa.chunked_array(map(copied, column.chunks), column.type)
    )


def fits_floats(column: Column) -> bool:
    """Reports whether floats of 64 bits hold all integers of a column exactly."""
    return column.type.bit_width < 64 or all(abs(end or 0) <= 2**53 for end in pc.min_max(column).as_py().values())


def to_numpy(column: Column, *, writable: bool = False, marks: bool = False) -> Array:
    """Returns a column as an array, which shares its memory where it can unless it has to be writable.

    A null among numbers is NaN, and with ``marks`` a NaN that `missing` recognises. Integers that floats would round
    become Python objects.
    """
    kind = column.type
    is_number = pa.types.is_integer(kind) or pa.types.is_floating(kind)
    if is_number and len(column) and not column.null_count:
        return _numbers(column, writable)
    if (plain := decoded(column)) is not column:
        return to_numpy(plain, writable=writable, marks=marks)
    array: Array
    if special(kind) == TENSOR and not column.null_count:
        array = to_numpy(whole(column).storage.flatten()).reshape(len(column), *kind.shape)
        if kind.permutation:
            array = array.transpose(0, *(axis + 1 for axis in kind.permutation))
    elif is_list(kind):
        return _arrays(whole(column), writable, marks)
    elif special(kind) or pa.types.is_nested(kind) or pa.types.is_time(kind) or pa.types.is_interval(kind):
        array = object_array(to_list(column))
    elif isinstance(kind, pa.BaseExtensionType):
        return to_numpy(whole(column).storage, writable=writable, marks=marks)
    elif pa.types.is_integer(kind) and not fits_floats(column):
        array = object_array(to_list(column))
    else:
        array = column.to_numpy(zero_copy_only=False)
        if marks and is_number and column.null_count:
            array = missing.marked(array, to_numpy(column.is_null()), missing.NULL)
    return array.copy() if writable and not array.flags.writeable else array


def to_mask(column: Column) -> Array:
    """Returns a column of booleans without nulls as an array, without importing pandas."""
    return to_numpy(column.cast(pa.uint8())).view(np.bool_)


def _arrays(lists: Column, writable: bool, marks: bool) -> Array:
    """Returns a column of lists as an array of arrays."""
    elements = to_numpy(lists.flatten(), writable=writable, marks=marks)
    lengths = pc.list_value_length(lists).to_pylist()
    stops = accumulate(length or 0 for length in lengths)
    return object_array(
        [
            None if length is None else elements[stop - length : stop]
            for length, stop in zip(lengths, stops, strict=True)
        ]
    )


def _numbers(column: Column, writable: bool) -> Array:
    """Does what Arrow's to_numpy does, without importing pandas."""
    kind = column.type
    letter = "f" if pa.types.is_floating(kind) else "i" if pa.types.is_signed_integer(kind) else "u"
    chunks = [chunk for chunk in getattr(column, "chunks", [column]) if len(chunk)]
    views = [
        np.frombuffer(chunk.buffers()[1], f"{letter}{kind.byte_width}", len(chunk), chunk.offset * kind.byte_width)
        for chunk in chunks
    ]
    if writable or len(views) > 1:
        return np.concatenate(views)
    views[0].flags.writeable = False
    return views[0]


def to_list(column: Column) -> list[Any]:
    """Returns the values of a column as objects of Python, tensors as arrays. They share no memory with it."""
    kind = special(column.type)
    if kind is None or not len(column):
        if (pa.types.is_integer(column.type) or pa.types.is_floating(column.type)) and not column.null_count:
            return list(to_numpy(column).tolist())
        if column.type == pa.time64("ns"):  # Python's times have microseconds
            column = column.cast(pa.time64("us"), safe=False)
        return list(column.to_pylist())
    if kind == TENSOR and not column.null_count:
        return list(to_numpy(column, writable=True))
    storage = whole(column).storage
    if kind == TENSOR:
        return [
            to_numpy(row.values, writable=True).reshape(column.type.shape) if row.is_valid else None for row in storage
        ]
    if kind == RAGGED:
        return [
            to_numpy(row["data"].values, writable=True).reshape(row["shape"].as_py()) if row.is_valid else None
            for row in storage
        ]
    return [None if data is None else pickle.loads(data) for data in storage.to_pylist()]


def object_array(values: Sequence[object]) -> Array:
    """Returns an array of one dimension, also if the values are arrays."""
    return np.fromiter(values, object, len(values))
