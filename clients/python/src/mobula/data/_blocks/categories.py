"""Ordered categories, whose values compare by their position in a list and not by themselves.

Each chunk of a column has its own list. Arrow joins lists by appending the values that it has not seen, which invents
an order. So the chunks get one list before they are joined or compared.
"""

from __future__ import annotations

import functools
import graphlib
import logging
from collections.abc import Sequence
from functools import partial
from itertools import pairwise
from typing import TYPE_CHECKING

from mobula.data import _earlier_names
from mobula.data._blocks import columns
from mobula.data._blocks.columns import Column
from mobula.data._lazy import pa

logger = logging.getLogger("mobula.data")


def is_ordered(kind: pa.DataType) -> bool:
    """Reports whether a type has ordered categories."""
    return bool(pa.types.is_dictionary(kind) and kind.ordered)


def decoded_unless_ordered(values: Column) -> Column:
    """Returns the plain values of a column, unless that would lose their order."""
    return values if is_ordered(values.type) else columns.decoded(values)


def conflict(name: str) -> str:
    """Describes a column whose lists of categories do not give one order."""
    return (
        f"the blocks of column {name!r} have different ordered categories, which do not determine one order. "
        "Give all blocks the same categories"
    )


def _chunks(values: Column) -> list[Column]:
    return getattr(values, "chunks", [values])


def _labels(categories: Column) -> list[str | None]:
    """Returns a hashable value for each category.

    Arrow cannot hash all types, for example the intervals of ``pandas.cut``.
    """
    plain = categories.storage if isinstance(categories, pa.ExtensionArray) else categories
    return [None if value is None else repr(value) for value in plain.to_pylist()]


def lists_of(pieces: Sequence[Column]) -> list[Column]:
    """Returns the lists of categories of some columns, without consecutive repeats."""
    found: list[Column] = []
    for chunk in (chunk for piece in pieces for chunk in _chunks(piece)):
        if not found or not chunk.dictionary.equals(found[-1]):
            found.append(chunk.dictionary)
    return found


def merged(lists: Sequence[Column]) -> Column | None:
    """Returns all categories in the only order that agrees with each list.

    Returns None if there is no such order, or more than one.
    """
    sorter: graphlib.TopologicalSorter[str] = graphlib.TopologicalSorter()
    labels = list(map(_labels, lists))
    places = {label: at for at, label in enumerate(label for each in labels for label in each)}
    pairs = {pair for each in labels for pair in pairwise(dict.fromkeys(filter(None, each)))}
    for label in filter(None, places):
        sorter.add(label)
    for earlier, later in pairs:
        sorter.add(later, earlier)
    try:
        order = list(sorter.static_order())
    except graphlib.CycleError:
        return None
    return (
        pa.concat_arrays(lists).take(pa.array([places[label] for label in order], pa.int64()))
        if pairs.issuperset(pairwise(order))
        else None
    )


def recoded(values: Column, categories: Column) -> Column:
    """Returns an ordered column with another list of categories, which has all of its values."""
    index_type = (
        values.type.index_type if len(categories) <= 2 ** (values.type.index_type.bit_width - 1) else pa.int32()
    )

    def codes(chunk: Column) -> Column:
        if chunk.dictionary.equals(categories):
            return chunk.indices.cast(index_type)
        places = {label: at for at, label in enumerate(_labels(categories))}
        return pa.array(
            [None if label is None else places[label] for label in _labels(chunk.dictionary)], index_type
        ).take(chunk.indices)

    chunks = [pa.DictionaryArray.from_arrays(codes(chunk), categories, ordered=True) for chunk in _chunks(values)]
    return pa.chunked_array(chunks, pa.dictionary(index_type, categories.type, ordered=True))


def aligned(name: str, pieces: Sequence[Column]) -> list[Column]:
    """Gives ordered columns of one type the same categories.

    If their lists conflict, they lose their order, as they do in pandas.
    """
    lists = lists_of(pieces)
    if len(lists) <= 1:
        return list(pieces)
    if (categories := merged(lists)) is not None:
        return [recoded(piece, categories) for piece in pieces]
    _warn_once(name)
    kind = pa.dictionary(pieces[0].type.index_type, pieces[0].type.value_type)
    return [
        pa.chunked_array(
            [pa.DictionaryArray.from_arrays(chunk.indices, chunk.dictionary) for chunk in _chunks(piece)], kind
        )
        for piece in pieces
    ]


@functools.lru_cache(maxsize=128)
def _warn_once(name: str) -> None:
    logger.warning("%s. Until then, the column's categories are unordered", conflict(name))


@functools.lru_cache(maxsize=128)
def warn_of_lost_order(cause: str) -> None:
    """Says once that some or all rows of a column no longer compare by their categories."""
    logger.warning(
        "%s, so the order of the categories is lost in some or all blocks. Give the column its categorical type again",
        cause,
    )


def ranks(name: str, values: Column) -> tuple[Column, Column]:
    """Returns the position of each value among the categories of an ordered column, and those categories.

    Raises ValueError if they conflict.
    """
    categories = merged(lists_of([values]) or [columns.nulls(0, values.type.value_type)])
    if categories is None:
        raise ValueError(conflict(name))
    return pa.chunked_array(
        [chunk.indices.cast(pa.int64()) for chunk in recoded(values, categories).chunks], pa.int64()
    ), categories


def sort_key(name: str, values: Column) -> Column:
    """Returns plain values that have the order of a column."""
    return ranks(name, values)[0] if is_ordered(values.type) else columns.decoded(values)


if not TYPE_CHECKING:  # A type checker would accept every name.
    __getattr__ = partial(_earlier_names.find, __name__)
