"""The rows of a block by the values of key columns: their order, and their groups."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Any

from mobula.data._blocks import categories, columns, reduction, sorting, tables
from mobula.data._blocks.columns import Array, Column
from mobula.data._blocks.tables import Block
from mobula.data._lazy import np, pa, pc

_SAMPLE_ROWS = 2048
_HASHED_KEYS_MAX = 100_000
"""A hash table with more keys outgrows the CPU's caches."""


@dataclass(frozen=True, slots=True)
class Order:
    """Columns to order rows by. NaN and then null come last, in either direction.

    Ordered categories are compared by their positions, so the keys of two blocks compare only if the blocks have the
    same categories. ``by_value`` compares their values instead.
    """

    names: Sequence[str]
    descending: Sequence[bool] = ()
    by_value: bool = False

    def keys(self, block: Block) -> Block:
        """Returns the key columns, named by their places, so that those of two datasets compare."""
        return tables.table(
            {f"key {at + 1}": self._key(name, _plain(self._values(block, name))) for at, name in enumerate(self.names)}
        )

    def _values(self, block: Block, name: str) -> Column:
        values = tables.column(block, name)
        return values if self.by_value else categories.sort_key(name, values)

    def _key(self, name: str, values: Column) -> Column:
        if _is_composite(values.type):
            raise ValueError(f"column {name!r} cannot be a key: values of type {values.type} have no order")
        return values

    def indices(self, keys: Block) -> Array:
        """Returns the numbers of the rows of keys in their order. Equal rows keep theirs."""
        if sorting.is_faster_than_arrow(keys):
            return sorting.SortedKeys(keys, self.descending).rows
        ways = ["descending" if down else "ascending" for down in self.descending or [False] * len(self.names)]
        return columns.to_numpy(
            pc.sort_indices(keys.combine_chunks(), sort_keys=list(zip(keys.column_names, ways, strict=True)))
        ).view(np.int64)

    def sort(self, block: Block) -> Block:
        """Returns a block in this order."""
        return tables.take(block, self.indices(self.keys(block))) if len(block) and self.names else block

    def partition(self, block: Block, bounds: Block, places: Array | None = None) -> list[Array]:
        """Returns the numbers of the rows in each range between some sorted keys.

        The first range ends before the first key, the next before the second, and so on.

        Rows that equal a bound come after it. With ``places``, only those from the bound's row number on do.
        """
        # The bounds are sorted together with the rows. The sort is stable, so a bound keeps its place among the rows
        # that equal it.
        keys = tables.concat([bounds, self.keys(block)])
        if places is None:
            order = self.indices(keys)
        else:
            merged: Array = np.insert(
                np.arange(len(bounds), len(keys)), places.clip(0, len(block)), np.arange(len(bounds))
            )
            order = merged[self.indices(tables.take(keys, merged))]
        order = order - len(bounds)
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
    if pa.types.is_decimal(values.type) and values.type.bit_width < 128:
        return values.cast(pa.decimal128(values.type.precision, values.type.scale))
    return values.cast(pa.float32()) if pa.types.is_float16(values.type) else values


def _comparable(values: Column) -> Column:
    """Returns a column of plain values that are equal where the given ones are."""
    if not _is_composite(values.type):
        return values
    if columns.special(values.type) == columns.OBJECT:
        return columns.whole(values).storage
    return pa.array(
        [None if value is None else repr(_canonical(value)) for value in columns.to_list(values)], pa.large_string()
    )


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
        ids: for each row the number of its group.
        is_sorted: the groups are numbered in the order of their keys. Otherwise they are numbered in the order of their
            first rows.
    """

    def __init__(self, block: Block, names: Sequence[str]) -> None:
        self._names = names
        self._block = block
        keys = Order(names).keys(block)
        self.is_sorted = _has_many_keys(keys) and sorting.has_direct_codes(keys)
        self.ids: Array
        self.ids, self._firsts = _by_sorting(keys) if self.is_sorted else _by_hashing(keys, len(block))
        self.count = len(self._firsts)

    def keys(self) -> dict[str, Column]:
        """Returns the key columns, with one row for each group."""
        return {
            name: columns.take(categories.decoded_unless_ordered(self._block.column(name)), self._firsts)
            for name in self._names
        }

    def sizes(self) -> Column:
        """Returns how many rows each group has."""
        return columns.to_arrow(np.bincount(self.ids) if self.count > 1 else np.array([len(self.ids)]))

    def reduce(self, values: Column, function: str, *, skip_nulls: bool = True) -> Column:
        """Returns the "sum", "min", "max", "mean" or "count" of each group's values."""
        return reduction.reduce(self.ids, self.count, values, function, skip_nulls)

    def each(self, rows: Block) -> Iterator[Block]:
        """Yields each group's part of a block or a column."""
        if self.count > 1:
            rows = (tables.take if isinstance(rows, pa.Table) else columns.take)(
                rows, np.argsort(self.ids, kind="stable")
            )
        for start, stop in pairwise([0, *np.cumsum(columns.to_numpy(self.sizes()))]):
            yield rows.slice(start, stop - start)


def _has_many_keys(keys: Block) -> bool:
    """Reports whether a block has so many different keys that sorting groups them faster than hashing.

    Equal blocks get equal answers.
    """
    if len(keys) < 8 * _SAMPLE_ROWS:
        return False
    sample = tables.take(keys, np.random.default_rng(0).choice(len(keys), _SAMPLE_ROWS, replace=False))
    sizes = np.bincount(_by_hashing(sample, len(sample))[0])
    once = np.count_nonzero(sizes == 1)
    twice = np.count_nonzero(sizes == 2)
    # the Chao1 estimate, which a few frequent keys do not distort
    return bool(once**2 / (2 * (twice + 1)) > _HASHED_KEYS_MAX)


def _by_sorting(keys: Block) -> tuple[Array, Array]:
    """Returns each row's group and each group's first row, with the groups in the order of their keys."""
    order = sorting.SortedKeys(keys)
    starts = order.starts()
    ids: Array = np.empty(len(keys), np.int64)
    ranks = starts.astype(np.int64)
    ranks[0] = 0
    ids[order.rows] = np.cumsum(ranks, out=ranks)
    return ids, order.rows.compress(starts)


def _by_hashing(keys: Block, rows: int) -> tuple[Array, Array]:
    """Returns each row's group and each group's first row, with the groups in the order of those rows."""
    ids: Array = np.zeros(rows, np.int64)
    count = 1
    for values in keys.columns:
        own_ids, own_count = _numbered(values)
        ids, count = _numbered(columns.to_arrow(ids * own_count + own_ids)) if count > 1 else (own_ids, own_count)
    return ids, _firsts(ids, count) if count > 1 else np.zeros(1, np.int64)


def _numbered(values: Column) -> tuple[Array, int]:
    if values.null_count == len(values):
        return np.zeros(len(values), np.int64), 1
    encoded = columns.whole(normalized(values)).dictionary_encode(null_encoding="encode")
    return columns.to_numpy(encoded.indices).astype(np.int64), len(encoded.dictionary)
