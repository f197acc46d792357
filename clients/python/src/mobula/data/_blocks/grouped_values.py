"""The values of many groups in one column, for aggregations that keep more than a number for each group."""

from __future__ import annotations

from dataclasses import dataclass

from mobula.data._blocks import columns, keys, sorting, tables
from mobula.data._blocks.columns import Array, Column
from mobula.data._lazy import np, pa, pc


@dataclass(frozen=True, slots=True)
class GroupedValues:
    """Values that each belong to a group. A group may have none.

    Attributes:
        values: one array of Arrow.
        ids: for each value the number of its group.
        count: how many groups there are.
    """

    values: Column
    ids: Array
    count: int

    @classmethod
    def of(cls, groups: keys.Groups, values: Column) -> GroupedValues:
        """Returns the values of a column that has one for each row."""
        return cls(columns.whole(values), groups.ids, groups.count)

    def elements(self) -> GroupedValues:
        """Returns the elements of all lists, tensors and ragged tensors. Other values stay as they are."""
        lists = self.values
        if pa.types.is_null(lists.type):  # The lists of this block are all missing.
            return self.take(np.zeros(0, np.int64))
        if (special := columns.special(lists.type)) in (columns.TENSOR, columns.RAGGED):
            lists = lists.storage if special == columns.TENSOR else lists.storage.flatten()[0]
        if not columns.is_list(lists.type):
            return self
        return GroupedValues(columns.decoded(lists.flatten()), np.repeat(self.ids, lengths(lists)), self.count)

    def take(self, rows: Array) -> GroupedValues:
        """Returns the values at some positions."""
        return GroupedValues(columns.take(self.values, rows), self.ids[rows], self.count)

    def without_nulls(self, *, nan_is_null: bool = False) -> GroupedValues:
        """Returns the values that are not null."""
        if not self.values.null_count and not nan_is_null:
            return self
        is_missing = columns.to_mask(self.values.is_null(nan_is_null=nan_is_null))
        return self.take(np.flatnonzero(~is_missing)) if is_missing.any() else self

    def sizes(self) -> Array:
        """Returns how many values each group has."""
        return np.bincount(self.ids, minlength=self.count)

    def order(self, *by: Column) -> Array:
        """Returns the positions in the stable order of the groups, and within each group in the order of columns."""
        if not len(self.ids):
            return self.ids
        return self._sorted(*by).rows

    def _sorted(self, *by: Column) -> sorting.SortedKeys:
        named = {str(at): columns.to_arrow(each) for at, each in enumerate([self.ids, *by])}
        return sorting.SortedKeys(tables.table(named))

    def runs(self, codes: Column) -> tuple[Array, Array]:
        """Brings the values together that have the same group and the same code.

        It returns their positions in the stable order of groups and codes, and the places where each run starts there.
        """
        if not len(self.ids):
            return self.ids, self.ids
        order = self._sorted(codes)
        return order.rows, np.flatnonzero(order.starts())

    def distinct(self) -> GroupedValues:
        """Returns the first of each group's equal values, in their original order."""
        rows, starts = self.runs(keys.equality_codes(self.values))
        if len(starts) == len(rows):
            return self
        is_first: Array = np.zeros(len(rows), np.bool_)
        is_first[rows[starts]] = True
        return self.take(np.flatnonzero(is_first))

    def as_lists(self) -> Column:
        """Returns a list for each group, whose values keep their order."""
        is_in_order = (self.ids[1:] >= self.ids[:-1]).all()
        values = self.values if is_in_order else columns.take(self.values, self.order())
        return pa.LargeListArray.from_arrays(columns.to_arrow(offsets(self.sizes())), values)


def lengths(lists: Column) -> Array:
    """Returns the length of each list, which is 0 for null."""
    found = pc.list_value_length(lists)
    return columns.to_numpy(found.fill_null(0) if found.null_count else found).astype(np.int64, copy=False)


def offsets(sizes: Array) -> Array:
    """Returns where each of some consecutive runs starts, and where the last one ends."""
    return np.concatenate([[0], np.cumsum(sizes)])


def ranks(sizes: Array) -> Array:
    """Returns for each element of some consecutive runs its place within its run."""
    bounds = offsets(sizes)
    places: Array = np.arange(bounds[-1]) - np.repeat(bounds[:-1], sizes)
    return places
