"""One column, between Arrow and what programs use: lists, arrays of NumPy, series of pandas."""

from __future__ import annotations

import contextlib
import math
import pickle
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, TypeAlias

import cloudpickle

from mobula.data._lazy import is_instance, np, pa

if TYPE_CHECKING:
    from numpy.typing import NDArray

Array: TypeAlias = "NDArray[Any]"
Column: TypeAlias = Any
"""An Array or a ChunkedArray of Arrow."""

TENSOR, RAGGED, OBJECT = "arrow.fixed_shape_tensor", "mobula.ragged_tensor", "mobula.python_object"


def special(kind: pa.DataType) -> str | None:
    """Returns TENSOR, RAGGED or OBJECT for those types, and None for the plain ones of Arrow."""
    name = getattr(kind, "extension_name", None)
    return name if name in (TENSOR, RAGGED, OBJECT) else None


def is_list(kind: pa.DataType) -> bool:
    """Reports whether a type is one of Arrow's lists."""
    return bool(pa.types.is_list(kind) or pa.types.is_large_list(kind) or pa.types.is_fixed_size_list(kind))


def to_lists(values: Any) -> Column:
    """Is `to_arrow`, but makes lists and not tensors of an array of vectors, which is what a column of lists is in a batch."""
    if getattr(values, "dtype", None) == np.dtype(object):
        with contextlib.suppress(pa.ArrowException, OverflowError):
            return pa.array(values)
    return to_arrow(values)


def to_arrow(values: Any) -> Column:
    """Returns a column with one row for each of the values. What Arrow has no type for is pickled."""
    if isinstance(values, pa.Array | pa.ChunkedArray):
        return values
    if is_instance(values, "pandas", "Series") and values.dtype == object:
        return _from_objects(values.tolist(), nan_is_null=True)
    values = _untorch(values)
    if not hasattr(values, "dtype") or values.dtype == object:
        return _from_objects(list(values))
    if values.ndim > 1:
        values = np.asarray(values)
        return _tensors(values) if values.dtype.kind in "biuf" and all(values.shape[1:]) else _from_objects(values.tolist())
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
        return pa.array(values, from_pandas=nan_is_null)
    except (pa.ArrowException, OverflowError, TypeError, ValueError):
        return pickled(values)


def _from_arrays(values: list[Any]) -> Column:
    from mobula.data._blocks.extensions import RaggedType

    shapes = [None if value is None else value.shape for value in values]
    if len(set(shapes)) == 1 and values[0].size:
        return _tensors(np.stack(values))
    offsets = np.cumsum([0, *(0 if value is None else value.size for value in values)])
    arrays = [value.reshape(-1) for value in values if value is not None]
    flat = np.concatenate([array for array in arrays if array.size] or arrays)  # np.array([]) must not make floats of all
    fields = [pa.LargeListArray.from_arrays(offsets, _flat(flat)), pa.array(shapes, pa.list_(pa.int64()))]
    storage = pa.StructArray.from_arrays(fields, ["data", "shape"], mask=pa.array([shape is None for shape in shapes]))
    return pa.ExtensionArray.from_storage(RaggedType(storage.type), storage)


def pickled(values: Sequence[object]) -> Column:
    """Returns a column that gives back exactly these objects."""
    from mobula.data._blocks.extensions import ObjectType

    storage = pa.array([None if value is None else cloudpickle.dumps(value) for value in values], pa.large_binary())
    return pa.ExtensionArray.from_storage(ObjectType(storage.type), storage)


def nulls(count: int, kind: pa.DataType) -> Column:
    """Returns a column without values. Older versions of Arrow's own function make a broken one for tensors."""
    return kind.wrap_array(pa.nulls(count, kind.storage_type)) if isinstance(kind, pa.BaseExtensionType) else pa.nulls(count, kind)


def whole(column: Column) -> Column:
    """Returns a column as one Array, without a copy if it has one chunk."""
    if isinstance(column, pa.Array):
        return column
    return column.chunk(0) if column.num_chunks == 1 else column.combine_chunks()


def decoded(column: Column) -> Column:
    """Returns the values of a column of categories, and any other column as it is."""
    return column.cast(column.type.value_type) if pa.types.is_dictionary(column.type) else column


def to_numpy(column: Column, *, writable: bool = False) -> Array:
    """Returns a column as an array, which shares its memory where it can unless it has to be writable."""
    kind = column.type
    array: Array
    if special(kind) == TENSOR and not column.null_count:
        array = to_numpy(whole(column).storage.flatten()).reshape(len(column), *kind.shape)
        if kind.permutation:
            array = array.transpose(0, *(axis + 1 for axis in kind.permutation))
    elif special(kind) or pa.types.is_struct(kind):
        array = object_array(to_list(column))
    elif is_list(kind) and pa.types.is_struct(kind.value_type):  # Arrow would make floats of the integers in them
        array = object_array([None if items is None else object_array(items) for items in to_list(column)])
    elif (pa.types.is_integer(kind) or pa.types.is_floating(kind)) and len(column) and not column.null_count:
        return _numbers(column, writable)
    else:
        array = decoded(column).to_numpy(zero_copy_only=False)
    return array.copy() if writable and not array.flags.writeable else array


def _numbers(column: Column, writable: bool) -> Array:
    """Does what Arrow's to_numpy does, without importing pandas."""
    kind = column.type
    letter = "f" if pa.types.is_floating(kind) else "i" if pa.types.is_signed_integer(kind) else "u"
    chunks = [chunk for chunk in getattr(column, "chunks", [column]) if len(chunk)]
    views = [np.frombuffer(chunk.buffers()[1], f"{letter}{kind.byte_width}", len(chunk), chunk.offset * kind.byte_width) for chunk in chunks]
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
        return list(column.to_pylist())
    if kind == TENSOR and not column.null_count:
        return list(to_numpy(column, writable=True))
    storage = whole(column).storage
    if kind == TENSOR:
        return [to_numpy(row.values, writable=True).reshape(column.type.shape) if row.is_valid else None for row in storage]
    if kind == RAGGED:
        return [to_numpy(row["data"].values, writable=True).reshape(row["shape"].as_py()) if row.is_valid else None for row in storage]
    return [None if data is None else pickle.loads(data) for data in storage.to_pylist()]


def object_array(values: Sequence[object]) -> Array:
    """Returns an array of one dimension, also if the values are arrays."""
    return np.fromiter(values, object, len(values))
