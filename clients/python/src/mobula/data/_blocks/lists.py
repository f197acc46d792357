"""Functions of columns of lists and maps that Arrow lacks."""

from __future__ import annotations

from mobula.data._blocks import categories, columns, tables
from mobula.data._blocks.columns import Column
from mobula.data._lazy import np, pa, pc


def _checked(values: Column) -> Column:
    """Returns a column of lists as one array. A column of vectors counts as one of lists."""
    if columns.special(values.type) == columns.TENSOR and len(values.type.shape) == 1:
        return columns.whole(values).storage
    if not columns.is_list(values.type):
        raise pa.ArrowTypeError(f"{values.type} is not a list type")
    return columns.whole(values)


def _lengths(lists: Column) -> Column:
    return columns.to_numpy(pc.list_value_length(lists).fill_null(0))


def _like(lists: Column, lengths: Column, elements: Column) -> Column:
    """Returns lists of these lengths and elements, which are null where the given lists are."""
    kind = pa.LargeListArray if pa.types.is_large_list(lists.type) else pa.ListArray
    return kind.from_arrays(pa.array(np.concatenate([[0], np.cumsum(lengths)])), elements, mask=lists.is_null())


def to_variable(values: Column) -> Column:
    """Returns lists of a fixed size as ordinary lists."""
    lists = _checked(values)
    return _like(lists, _lengths(lists), lists.flatten())


def sort(values: Column, order: str, null_placement: str) -> Column:
    """Sorts the elements of each list."""
    lists = _checked(values)
    lengths = _lengths(lists)
    elements = lists.flatten()
    is_null = elements.is_null() if null_placement == "at_end" else elements.is_valid()
    keys = tables.table(
        {
            "row": pa.array(np.repeat(np.arange(len(lists)), lengths)),
            "null": is_null,
            "element": categories.sort_key("element", elements),
        }
    )
    ranks = pc.sort_indices(keys, sort_keys=[("row", "ascending"), ("null", "ascending"), ("element", order)])
    return _like(lists, lengths, elements.take(ranks)).cast(lists.type)


def flatten(values: Column) -> Column:
    """Joins the lists within each list."""
    lists = _checked(values)
    inner = _checked(lists.flatten())
    stops = np.concatenate([[0], np.cumsum(_lengths(inner))])[np.cumsum(_lengths(lists))]
    return _like(lists, np.diff(stops, prepend=0), inner.flatten())


def map_part(values: Column, part: int) -> Column:
    """Returns the keys (part 0) or the values (part 1) of each map, as a list."""
    if not pa.types.is_map(values.type):
        raise pa.ArrowTypeError(f"{values.type} is not a map type")
    maps = columns.whole(values)
    entries = pa.ListArray.from_arrays(pa.array(maps.offsets.to_numpy()), maps.values, mask=maps.is_null())
    return _like(entries, _lengths(entries), entries.flatten().field(part))


def elements(values: Column) -> Column:
    """Returns the elements of all lists or vectors in a column. A column of other values stays as it is."""
    if pa.types.is_null(values.type):  # The lists of this block are all missing.
        return values.slice(0, 0)
    if columns.special(values.type) == columns.RAGGED:
        return columns.whole(values).storage.flatten()[0].flatten()
    return (
        _checked(values).flatten()
        if columns.is_list(values.type) or columns.special(values.type) == columns.TENSOR
        else values
    )
