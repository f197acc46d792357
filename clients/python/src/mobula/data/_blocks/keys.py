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
        return tables.table({f"key {at + 1}": self._key(name, _plain(tables.column(block, name))) for at, name in enumerate(self.names)})

    def _key(self, name: str, values: Column) -> Column:
        if _is_composite(values.type):
            raise ValueError(f"column {name!r} cannot be a key: values of type {values.type} have no order")
        return values

    def indices(self, keys: Block) -> Column:
        """Returns the numbers of the rows of keys in their order. Equal rows keep theirs."""
        ways = ["descending" if down else "ascending" for down in self.descending or [False] * len(self.names)]
        return pc.sort_indices(keys.combine_chunks(), sort_keys=list(zip(keys.column_names, ways, strict=True)))

    def sort(self, block: Block) -> Block:
        """Returns a block in this order."""
        return tables.take(block, columns.to_numpy(self.indices(self.keys(block)))) if len(block) and self.names else block

    def partition(self, block: Block, bounds: Block, places: Array | None = None) -> list[Array]:
        """Returns the numbers of the rows before the first of some sorted keys, of those from there to before the second, and so on.

        Rows that equal a bound come after it. With ``places``, only those from the bound's row number on do.
        """
        # The bounds are sorted together with the rows. The sort is stable, so a bound keeps its place among the rows that equal it.
        keys = tables.concat([bounds, self.keys(block)])
        if places is None:
            order = columns.to_numpy(self.indices(keys))
        else:
            merged: Array = np.insert(np.arange(len(bounds), len(keys)), places.clip(0, len(block)), np.arange(len(bounds)))
            order = merged[columns.to_numpy(self.indices(tables.take(keys, merged)))]
        order = order.astype(np.int64) - len(bounds)
        return [order[start + 1 : stop] for start, stop in pairwise([-1, *np.flatnonzero(order < 0), len(order)])]


class AnyOrder(Order):
    """An order that also takes lists, structs and tensors. It brings equal ones together, in no meaningful sequence."""

    def _key(self, name: str, values: Column) -> Column:
        return _comparable(values)


def _is_composite(kind: pa.DataType) -> bool:
    return bool(columns.special(kind) or pa.types.is_nested(kind))


def _plain(values: Column) -> Column:
    """Returns a column in a type that Arrow can sort."""
    values = columns.decoded(values)
    if isinstance(values.type, pa.BaseExtensionType) and not columns.special(values.type):
        return columns.whole(values).storage
    return values.cast(pa.float32()) if pa.types.is_float16(values.type) else values


def _comparable(values: Column) -> Column:
    """Returns a column of plain values that are equal where the given ones are."""
    if not _is_composite(values.type):
        return values
    if columns.special(values.type) == columns.OBJECT:
        return columns.whole(values).storage
    return pa.array([None if value is None else repr(_canonical(value)) for value in columns.to_list(values)], pa.large_string())


def _canonical(value: Any) -> Any:
    if isinstance(value, np.ndarray):
        return value.shape, _canonical(value.tolist())
    if isinstance(value, dict | list | tuple):
        return [_canonical(item) for item in (value.items() if isinstance(value, dict) else value)]
    return value + 0.0 if isinstance(value, float) else value


def normalized(values: Column) -> Column:
    """Returns a column with one kind of zero and one kind of NaN, since Arrow's hash tables compare bits."""
    if not pa.types.is_floating(values.type):
        return values
    wide = values.cast(pa.float64())
    return pc.if_else(pc.is_nan(wide), float("nan"), pc.add(wide, 0.0)).cast(values.type)


def distinct(values: Column) -> Column:
    """Returns the first of each set of equal values."""
    ids, count = _numbered(_comparable(_plain(values)))
    return columns.take(values, _firsts(ids, count)) if len(values) else values


def _firsts(ids: Array, count: int) -> Array:
    return np.searchsorted(np.maximum.accumulate(ids), np.arange(count))


class Groups:
    """The rows of a block, which is not empty, by their keys. Without keys all rows are one group.

    Attributes:
        count: how many groups there are.
        ids: for each row the number of its group. Groups are numbered in the order of their first rows.
    """

    def __init__(self, block: Block, names: Sequence[str]) -> None:
        self._names, self._block = names, block
        self.ids: Array = np.zeros(len(block), np.int64)
        self.count = 1
        for values in Order(names).keys(block).columns:
            ids, count = _numbered(values)
            self.ids, self.count = _numbered(columns.to_arrow(self.ids * count + ids)) if self.count > 1 else (ids, count)

    def keys(self) -> dict[str, Column]:
        """Returns the key columns, with one row for each group."""
        if not self._names:
            return {}
        first = _firsts(self.ids, self.count)
        return {name: columns.take(columns.decoded(self._block.column(name)), first) for name in self._names}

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
            rows = (tables.take if isinstance(rows, pa.Table) else columns.take)(rows, np.argsort(self.ids, kind="stable"))
        for start, stop in pairwise([0, *np.cumsum(columns.to_numpy(self.sizes()))]):
            yield rows.slice(start, stop - start)


def _numbered(values: Column) -> tuple[Array, int]:
    if values.null_count == len(values):
        return np.zeros(len(values), np.int64), 1
    encoded = columns.whole(normalized(values)).dictionary_encode(null_encoding="encode")
    return columns.to_numpy(encoded.indices).astype(np.int64), len(encoded.dictionary)
