"""Pickles Arrow arrays without the data that their rows do not use.

A slice keeps the buffers of the array that it was cut from, and Arrow pickles those buffers whole. For most types
``concat_arrays`` copies only the slice. It keeps all data of views, dictionaries, list views and dense unions, so
arrays that contain these types are rebuilt.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pyarrow as pa

_SLACK = 1024
"""The number of unused bytes that an array may keep without being compacted."""

_DICTIONARY_SLACK = 16 << 10
"""The number of unused bytes that a dictionary may keep without being compacted.

Removing entries changes the indices and the categories that pandas sees, so small dictionaries stay whole.
"""

_SINGLE_ROWS_MAX = 1000
"""The most rows that are copied one at a time, which is slow."""


def reducers() -> dict[type, Callable[[Any], Any]]:
    """Returns the reducer of each array class. Tables, batches and the columns of data frames consist of arrays."""
    from pyarrow import lib  # pyright: ignore[reportAttributeAccessIssue]

    return {t: _reduce for t in vars(lib).values() if isinstance(t, type) and issubclass(t, lib.Array)}


def is_whole(array: Any) -> bool:
    """Reports whether the buffers of an array are known to have little more than its own rows."""
    try:
        return (
            array.offset == 0
            and not _has_references(array.type)
            and bool(array.get_total_buffer_size() <= array.nbytes + _SLACK)
        )
    except (pa.ArrowException, NotImplementedError):
        return False


def _reduce(array: Any) -> Any:
    return _compact(array).__reduce_ex__(5)


def _compact(array: Any) -> Any:
    """Returns an array with the same type and values, and with little unused data.

    It returns the array itself if there is little to save.
    """
    try:
        size = array.get_total_buffer_size()
        if size <= _SLACK:
            return array
        smaller = _rebuild(array) if _has_references(array.type) else _trim(array)
        return smaller if _is_wasteful(size, smaller.get_total_buffer_size()) else array
    except (pa.ArrowException, NotImplementedError):
        return array  # This version of Arrow cannot measure or copy the type, so the array is sent whole.


def _is_wasteful(size: int, needed: int, slack: int = _SLACK) -> bool:
    return size > needed + needed // 4 + slack


def _trim(array: Any) -> Any:
    """Compacts an array whose type has no references."""
    return pa.concat_arrays([array]) if _is_wasteful(array.get_total_buffer_size(), array.nbytes) else array


def _has_references(kind: Any) -> bool:
    """Reports whether rows of a type, or of a type nested in it, refer to values that other rows may share."""
    if isinstance(kind, pa.BaseExtensionType):
        return _has_references(kind.storage_type)
    if _is_view(kind) or isinstance(
        kind, pa.DictionaryType | pa.ListViewType | pa.LargeListViewType | pa.DenseUnionType | pa.RunEndEncodedType
    ):
        return True
    return any(_has_references(kind.field(i).type) for i in range(kind.num_fields))


def _contains(kind: Any, test: Callable[[Any], bool]) -> bool:
    """Reports whether a type, or a type nested in it, passes a test."""
    if test(kind):
        return True
    if isinstance(kind, pa.BaseExtensionType):
        return _contains(kind.storage_type, test)
    if isinstance(kind, pa.DictionaryType):
        return _contains(kind.value_type, test)
    return any(_contains(kind.field(i).type, test) for i in range(kind.num_fields))


def _is_extension(kind: Any) -> bool:
    return isinstance(kind, pa.BaseExtensionType)


def _is_view(kind: Any) -> bool:
    return bool(pa.types.is_string_view(kind) or pa.types.is_binary_view(kind))


def _rebuild(array: Any) -> Any:
    """Compacts an array whose type has references."""
    kind = array.type
    if isinstance(kind, pa.BaseExtensionType):
        return pa.ExtensionArray.from_storage(kind, _compact(array.storage))
    if _is_view(kind):
        return _rebuild_view(array)
    if isinstance(kind, pa.DictionaryType):
        return _rebuild_dictionary(array)
    if isinstance(kind, pa.RunEndEncodedType):
        return _rebuild_runs(array)
    if isinstance(kind, pa.UnionType):
        return _rebuild_union(array)
    if isinstance(kind, pa.ListViewType | pa.LargeListViewType):
        return _rebuild_list_view(array)
    if isinstance(kind, pa.StructType):
        return _nested(array, [], [array.field(i) for i in range(kind.num_fields)])
    if isinstance(kind, pa.FixedSizeListType):
        return _nested(array, [], [array.values.slice(array.offset * kind.list_size, len(array) * kind.list_size)])
    if isinstance(kind, pa.ListType | pa.LargeListType | pa.MapType):
        offsets = array.offsets
        values = array.values[offsets[0].as_py() : offsets[-1].as_py()]
        return _nested(array, [_compute("subtract", offsets, offsets[0])], [values])
    raise NotImplementedError(kind)


def _compute(function: str, *arguments: Any) -> Any:
    import pyarrow.compute  # This import is slow, and most programs never need it.

    return getattr(pyarrow.compute, function)(*arguments)


def _nested(array: Any, numbers: list[Any], children: list[Any]) -> Any:
    """Returns an array with the type and the nulls of ``array``.

    ``numbers`` are arrays without an offset that give its other buffers.
    """
    has_nulls = array.null_count > 0 and not isinstance(array.type, pa.UnionType)
    validity = _compute("invert", array.is_null()).buffers()[1] if has_nulls else None
    buffers = [validity, *(n.buffers()[1] for n in numbers)]
    return pa.Array.from_buffers(array.type, len(array), buffers, children=[_compact(child) for child in children])


def _read(array: Any, buffer: int, kind: Any) -> Any:
    """Returns the items of one of an array's buffers that belong to its rows."""
    return pa.Array.from_buffers(kind, len(array), [None, array.buffers()[buffer]], offset=array.offset)


def _sum(numbers: Any) -> int:
    return _compute("sum", numbers).as_py() or 0


def _rebuild_view(array: Any) -> Any:
    # Each row has a view of four 32-bit numbers. The first number is the length of the value.
    words = pa.Array.from_buffers(pa.int32(), 4 * len(array), [None, array.buffers()[1]], offset=4 * array.offset)
    lengths = _compute("list_element", pa.FixedSizeListArray.from_arrays(words, 4), 0)
    if array.null_count:
        lengths = lengths.filter(array.is_valid())
    outside = _sum(lengths.filter(_compute("greater", lengths, 12)))  # A shorter value lies within its view.
    size = array.get_total_buffer_size()
    if _is_wasteful(size, 16 * len(array) + outside):
        return array.cast(_plain(array.type)).cast(array.type)
    # Rows that share their bytes would grow if they were copied. Only the views are cut.
    return pa.concat_arrays([array]) if _is_wasteful(array.buffers()[1].size, 16 * len(array)) else array


def _plain(view: Any) -> Any:
    """Returns the type that holds the values of a view type in one buffer."""
    return pa.large_string() if pa.types.is_string_view(view) else pa.large_binary()


def _rebuild_dictionary(array: Any) -> Any:
    indices = _trim(array.indices)
    dictionary = _compact(array.dictionary)
    own = indices.nbytes
    entries = dictionary.get_total_buffer_size()
    # An ordered dictionary stays whole, because slices with different entries could not be compared or joined in the
    # right order.
    if not array.type.ordered and _is_wasteful(own + entries, own, _DICTIONARY_SLACK):
        used = indices.unique().drop_null().sort()
        if len(used) < len(dictionary):
            kept = _compact(_take(dictionary, used))
            if _is_wasteful(own + entries, own + kept.get_total_buffer_size(), _DICTIONARY_SLACK):
                indices = _compute("index_in", indices, used).cast(indices.type)
                dictionary = kept
    return pa.DictionaryArray.from_arrays(indices, dictionary, ordered=array.type.ordered, safe=False)


def _take(array: Any, indices: Any) -> Any:
    """Returns some rows of an array.

    Arrow's own function does not support views and runs, or types that contain them.
    """
    if isinstance(array.type, pa.BaseExtensionType):
        return pa.ExtensionArray.from_storage(array.type, _take(array.storage, indices))
    if _is_view(array.type):
        return array.cast(_plain(array.type)).take(indices).cast(array.type)
    if _contains(array.type, lambda kind: _is_extension(kind) and _contains(kind, _is_view)):
        # Arrow corrupts the views that a nested extension type stores, whether it takes rows or concatenates them.
        raise NotImplementedError(array.type)
    try:
        return array.take(indices)
    except NotImplementedError:
        if len(indices) > _SINGLE_ROWS_MAX or _contains(array.type, _is_extension):
            raise
        return pa.concat_arrays([_compact(array.slice(i, 1)) for i in indices.to_pylist()] or [array[:0]])


def _rebuild_runs(array: Any) -> Any:
    first = array.find_physical_offset()
    count = array.find_physical_length()
    ends = _compute("subtract", array.run_ends.slice(first, count), array.offset)
    ends = _compute("min_element_wise", ends, len(array)).cast(array.type.run_end_type)
    return pa.RunEndEncodedArray.from_arrays(ends, _compact(array.values.slice(first, count)), array.type)


def _rebuild_union(array: Any) -> Any:
    codes = _read(array, 1, pa.int8())
    children = [array.field(i) for i in range(array.type.num_fields)]
    if array.type.mode == "sparse":
        return _nested(array, [pa.concat_arrays([codes])], children)
    offsets = _read(array, 2, pa.int32())
    for i, code in enumerate(array.type.type_codes):
        rows = _compute("equal", codes, code)
        used = offsets.filter(rows)
        if _is_wasteful(len(children[i]), len(used), 0):
            children[i] = _take(children[i], used)
            offsets = _compute("replace_with_mask", offsets, rows, pa.array(range(len(used)), pa.int32()))
    return _nested(array, [pa.concat_arrays([codes]), pa.concat_arrays([offsets])], children)


def _rebuild_list_view(array: Any) -> Any:
    number = array.sizes.type
    starts, sizes = (
        pa.concat_arrays([_compute("if_else", array.is_valid(), _read(array, i, number), pa.scalar(0, number))])
        for i in (1, 2)
    )
    if _is_wasteful(len(array.values), _sum(sizes), 0):
        offsets = _compute("subtract", _compute("cumulative_sum", sizes), sizes)
        positions = _compute("subtract", _compute("cumulative_sum", pa.repeat(1, len(array.values))), 1)
        used = type(array).from_arrays(starts, sizes, positions).flatten()
        return _nested(array, [offsets, sizes], [_take(array.values, used)])
    # The rows use most of the values, or share them and would grow if they were copied.
    return _nested(array, [starts, sizes], [array.values])
