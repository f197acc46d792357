"""Counts how often each value occurs in each group, for all groups at once."""

from __future__ import annotations

import contextlib
import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from mobula.data._blocks import columns, grouped_values, keys, tables
from mobula.data._blocks.columns import Array, Column
from mobula.data._blocks.grouped_values import GroupedValues
from mobula.data._lazy import np, pa

_UNORDERED = TypeError, ValueError
"""The errors for values that have no order. NumPy raises the second if a number is compared with a tuple."""


def hashable(value: Any) -> Any:
    """Returns a value as a key of a dict, in which a NaN is found only as the same object."""
    if isinstance(value, list | tuple | np.ndarray):
        return tuple(map(hashable, value))
    if isinstance(value, dict):
        return tuple(map(hashable, value.items()))
    return math.nan if value != value else value


def sort_key(value: Any) -> tuple[int, Any]:
    """Orders the results of `hashable`, with NaN and then null last."""
    if value is None:
        return 2, 0
    if value != value:
        return 1, 0
    return 0, tuple(map(sort_key, value)) if isinstance(value, tuple) else value


def _equality_codes(values: Column) -> Column:
    if columns.special(values.type) != columns.OBJECT:
        return keys.equality_codes(values)
    numbers: dict[object, int] = {}  # Equal objects may have different pickles.
    return np.array([numbers.setdefault(hashable(each), len(numbers)) for each in columns.to_list(values)], np.int64)


def _order_codes(grouped: GroupedValues, counts: Array) -> Column:
    """Returns a column that has the order of `sort_key` among the equally frequent values of each group."""
    if not keys.is_composite(grouped.values.type):
        return keys.order_codes(grouped.values)
    found = [sort_key(hashable(each)) for each in columns.to_list(grouped.values)]
    try:
        return _ranks(found)
    except _UNORDERED:
        codes: Array = np.zeros(len(found), np.int64)
    rows, starts = grouped.runs(counts)
    for tied in np.split(rows, starts[1:]):
        with contextlib.suppress(*_UNORDERED):  # Such values stay in the order of their first appearance.
            codes[tied] = _ranks([found[at] for at in tied])
    return codes


def _ranks(found: Sequence[tuple[int, Any]]) -> Array:
    ranks = {key: at for at, key in enumerate(sorted(set(found)))}
    return np.array([ranks[key] for key in found], np.int64)


@dataclass(frozen=True, slots=True)
class Counts:
    """Values of groups, each of which stands for a number of occurrences."""

    grouped: GroupedValues
    counts: Array

    @classmethod
    def of(cls, grouped: GroupedValues) -> Counts:
        """Counts the values of a block."""
        values = GroupedValues(columns.whole(keys.normalized(grouped.values)), grouped.ids, grouped.count)
        ones = cls(values, np.ones(len(values.ids), np.int64))
        return ones if (values.sizes() <= 1).all() else ones.merged()

    @classmethod
    def of_states(cls, groups: keys.Groups, states: Sequence[Column]) -> Counts:
        """Returns the counts in the rows of `state`, which are in one column for each type of values."""
        pieces = []
        for lists in map(columns.whole, states):
            values, counts = lists.flatten().flatten()
            rows: Array = np.repeat(np.arange(len(lists)), grouped_values.lengths(lists))
            pieces.append(tables.table({"row": columns.to_arrow(rows), "value": values, "count": counts}))
        joined = keys.Order(["row"]).sort(tables.concat(pieces, mixed=True)) if len(pieces) > 1 else pieces[0]
        ids = groups.ids[columns.to_numpy(joined["row"])]
        return cls(GroupedValues(columns.whole(joined["value"]), ids, groups.count), columns.to_numpy(joined["count"]))

    def state(self) -> Column:
        """Returns a list of values with their counts for each group."""
        counts = columns.to_arrow(self.counts)
        pairs = pa.StructArray.from_arrays([self.grouped.values, counts], ["value", "count"])
        return GroupedValues(pairs, self.grouped.ids, self.grouped.count).as_lists()

    def merged(self) -> Counts:
        """Adds up the counts of each group's equal values, which stay in the order of their first appearance."""
        rows, starts = self.grouped.runs(_equality_codes(self.grouped.values))
        if len(starts) == len(rows):
            return self
        totals: Array = np.zeros(len(rows), np.int64)
        totals[rows[starts]] = np.add.reduceat(self.counts[rows], starts)
        firsts = np.flatnonzero(totals)
        return Counts(self.grouped.take(firsts), totals[firsts])

    def limited(self, limit: int) -> Counts:
        """Keeps the most frequent values of each group. Of equally frequent values, it keeps the first."""
        return self._first(limit, self.grouped.order(-self.counts)) if self.grouped.sizes().max() > limit else self

    def most_frequent(self, limit: int) -> Counts:
        """Returns each group's most frequent values in that order. Of equally frequent values, the least is first."""
        return self._first(limit, self.grouped.order(-self.counts, _order_codes(self.grouped, self.counts)))

    def _first(self, limit: int, order: Array) -> Counts:
        rows = order[grouped_values.ranks(self.grouped.sizes()) < limit]
        return Counts(self.grouped.take(rows), self.counts[rows])
