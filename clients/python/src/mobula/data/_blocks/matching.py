"""Finds the rows that a join combines, by sorting the keys of both sides together."""

from __future__ import annotations

from mobula.data._blocks import columns, tables
from mobula.data._blocks.columns import Array, Column
from mobula.data._blocks.keys import Order, normalized
from mobula.data._blocks.sorting import SortedKeys
from mobula.data._blocks.tables import Block
from mobula.data._lazy import np, pa, pc

_LARGER_MIN = 16
"""If one side has so many times the rows of the other, a hash lookup of its keys costs little beside sorting them."""


class Matches:
    """The rows of two blocks of keys, grouped by key. A key with a null matches nothing.

    Results are ordered by key, then by left row, then by right row. So the order of a join does not depend on where its
    partitions begin.
    """

    def __init__(self, left: Block, right: Block) -> None:
        keys = tables.concat([left, right])  # which gives both sides the same types
        self._left_rows = len(left)
        # The sort is stable, so each key has its left rows and then its right rows.
        self._rows, starts = _sorted(keys)
        self._is_left = self._rows < len(left)
        # The other arrays have one element for each key.
        self._sizes = np.diff(starts, append=len(keys))
        lefts = np.add.reduceat(self._is_left, starts, dtype=np.int64)
        self._first_right, self._rights = starts + lefts, self._sizes - lefts
        self._is_matched = (lefts > 0) & (self._rights > 0)
        for values in keys.columns:
            if values.null_count:
                self._is_matched &= columns.to_mask(values.is_valid())[self._rows[starts]]

    def rows(self, *, left: bool, matched: bool) -> Column:
        """Returns the numbers of one side's rows that have a match, or that have none."""
        rows = self._rows[(self._is_left == left) & np.repeat(self._is_matched == matched, self._sizes)]
        return columns.to_arrow(rows if left else rows - self._left_rows)

    def pairs(self, *, all_left: bool, all_right: bool) -> tuple[Column, Column]:
        """Returns the left and the right row number of each match.

        If all rows of a side are kept, those without a match are paired with null.
        """
        key: Array = np.repeat(np.arange(len(self._sizes)), self._sizes)
        # A match is listed by its left row, and a row without a match by itself.
        is_listed = self._is_left if all_left else self._is_left & self._is_matched[key]
        if all_right:
            is_listed = is_listed | ~(self._is_left | self._is_matched[key])
        own = self._rows[is_listed]
        key = key[is_listed]
        places = self._first_right[key]
        has_match = self._is_matched[key]
        if (self._rights[self._is_matched] > 1).any():
            counts = np.where(has_match, self._rights[key], 1)
            own = np.repeat(own, counts)
            has_match = np.repeat(has_match, counts)
            places = np.repeat(places - (np.cumsum(counts) - counts), counts)
            places += np.arange(len(places))
        other = self._rows.take(places, mode="clip")
        np.copyto(other, own, where=~has_match)
        other -= self._left_rows
        return columns.with_nulls(own, own < self._left_rows), columns.with_nulls(other, other >= 0)


def candidates(block: Block, order: Order, other: Block, other_order: Order) -> Block:
    """Returns a block without rows that cannot match a much smaller side, so that they are not sorted.

    Other rows without a match may remain.
    """
    if len(block) <= _LARGER_MIN * len(other):
        return block
    first = normalized(tables.concat([order.keys(block), other_order.keys(other)]).column(0))
    if pa.types.is_null(first.type):
        return block
    found = columns.to_mask(pc.is_in(first[: len(block)], columns.whole(first[len(block) :])))
    return tables.take(block, np.flatnonzero(found)) if 2 * np.count_nonzero(found) < len(block) else block


def _sorted(keys: Block) -> tuple[Array, Array]:
    """Returns the row numbers in the order of the keys, and the places among them at which a key starts."""
    if not len(keys):
        return np.zeros(0, np.int64), np.zeros(0, np.int64)
    order = SortedKeys(keys)
    return order.rows, np.flatnonzero(order.starts())
