"""The rows of a block by the values of key columns: their order, and their groups."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Any

from mobula.data._blocks import columns, tables
from mobula.data._blocks.columns import Array, Column
from mobula.data._blocks.tables import Block
from mobula.data._lazy import np, pa, pc


@dataclass(frozen=True, slots=True)
class Order:
    """Columns to order rows by. NaN and then null come last, in either direction."""

    names: Sequence[str]
    descending: Sequence[bool] = ()

    def keys(self, block: Block) -> Block:
        """Returns the key columns, named by their places, so that those of two datasets compare."""
        found = [columns.decoded(tables.column(block, name)) for name in self.names]
        for name, values in zip(self.names, found, strict=True):
            if columns.special(values.type) or pa.types.is_nested(values.type):
                raise ValueError(f"column {name!r} cannot be a key: values of type {values.type} have no order")
        return tables.table({f"key {at + 1}": values for at, values in enumerate(found)})

    def indices(self, keys: Block) -> Column:
        """Returns the numbers of the rows of keys in their order. Equal rows keep theirs."""
        ways = ["descending" if down else "ascending" for down in self.descending or [False] * len(self.names)]
        return pc.sort_indices(keys.combine_chunks(), sort_keys=list(zip(keys.column_names, ways, strict=True)))

    def sort(self, block: Block) -> Block:
        """Returns a block in this order."""
        return block.take(self.indices(self.keys(block))) if len(block) and self.names else block

    def partition(self, block: Block, bounds: Block) -> list[Array]:
        """Returns the numbers of the rows before the first of some sorted keys, of those from there to before the second, and so on."""
        # Sorted among the rows, each bound comes to stand before those that equal it.
        order = columns.to_numpy(self.indices(tables.concat([bounds, self.keys(block)]))).astype(np.int64) - len(bounds)
        return [order[start + 1 : stop] for start, stop in pairwise([-1, *np.flatnonzero(order < 0), len(order)])]


class Groups:
    """The rows of a block, which is not empty, by their keys. Without keys all rows are one group.

    Attributes:
        count: how many groups there are.
        ids: for each row the number of its group. Groups are numbered in the order of their first rows.
    """

    def __init__(self, block: Block, names: Sequence[str]) -> None:
        self._names = names
        self._keys = Order(names).keys(block)
        self.ids: Array = np.zeros(len(block), np.int64)
        self.count = 1
        for values in self._keys.columns:
            ids, count = _numbered(values)
            self.ids, self.count = _numbered(columns.to_arrow(self.ids * count + ids)) if self.count > 1 else (ids, count)

    def keys(self) -> dict[str, Column]:
        """Returns the key columns, with one row for each group."""
        if not self._names:
            return {}
        first = np.searchsorted(np.maximum.accumulate(self.ids), np.arange(self.count))
        return dict(zip(self._names, self._keys.take(columns.to_arrow(first)).columns, strict=True))

    def sizes(self) -> Column:
        """Returns how many rows each group has."""
        return columns.to_arrow(np.bincount(self.ids) if self.count > 1 else np.array([len(self.ids)]))

    def reduce(self, values: Column, function: str, *, skip_nulls: bool = True) -> Column:
        """Returns the "sum", "min", "max", "mean" or "count" of each group's values."""
        options: Any = None if function == "count" else pc.ScalarAggregateOptions(skip_nulls=skip_nulls)
        if self.count == 1:
            return pa.repeat(pc.call_function(function, [values], options), 1)
        grouped = tables.table({"id": columns.to_arrow(self.ids), "value": values}).group_by("id", use_threads=False)
        return grouped.aggregate([("value", function, options)]).sort_by("id").column(f"value_{function}")

    def each(self, rows: Block) -> Iterator[Block]:
        """Yields each group's part of a block or a column."""
        if self.count > 1:
            rows = rows.take(columns.to_arrow(np.argsort(self.ids, kind="stable")))
        for start, stop in pairwise([0, *np.cumsum(columns.to_numpy(self.sizes()))]):
            yield rows.slice(start, stop - start)


def _numbered(values: Column) -> tuple[Array, int]:
    if values.null_count == len(values):
        return np.zeros(len(values), np.int64), 1
    if pa.types.is_floating(values.type):  # Arrow tells values by their bits, in which zeros differ, and NaNs
        values = values.cast(pa.float64())
        values = pc.if_else(pc.is_nan(values), float("nan"), pc.add(values, 0.0))
    encoded = columns.whole(values).dictionary_encode(null_encoding="encode")
    return columns.to_numpy(encoded.indices).astype(np.int64), len(encoded.dictionary)
