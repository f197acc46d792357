"""The rows of a block by the values of key columns: their order, and their groups."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Any

from mobula.data._blocks import categories, columns, decimals, objects, reduction, sorting, tables
from mobula.data._blocks.columns import Array, Column
from mobula.data._blocks.tables import Block
from mobula.data._lazy import np, pa, pc

_SAMPLE_ROWS = 2048
_HASHED_KEYS_MAX = 100_000
"""A hash table with more keys outgrows the CPU's caches."""
_COMPARED_BOUNDS_MAX = 16
"""To compare each key with more bounds takes longer than to sort the keys."""
_SLOTS_PER_ROW_MAX = 4
"""An array with a slot for each integer of a range replaces a hash table if it has at most so many for each row."""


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
        if is_composite(values.type):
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

    def best(self, count: int, block: Block) -> Block:
        """Returns a block without rows that cannot be among its first ``count`` rows in this order.

        Equal rows keep their order. A column that has values keeps one, or its type would be taken for a guess.
        """
        # The order of a missing column or of categories depends on other blocks.
        kinds = [block.schema.field(name).type for name in self.names if name in block.column_names]
        if 2 * count > len(block) or len(kinds) < len(self.names) or any(map(categories.is_ordered, kinds)):
            return block
        keys = self.keys(block)
        values = keys.column(0)
        is_descending = bool(self.descending and self.descending[0])
        rows: Array = np.arange(len(block))
        if _is_compared_by_arrow(values):
            some = values.take(
                pc.select_k_unstable(values, count, [("", "descending" if is_descending else "ascending")])
            )
            worst = (pc.min if is_descending else pc.max)(some)
            is_as_good = (pc.greater_equal if is_descending else pc.less_equal)(values, worst)
            if len(as_good := columns.to_numpy(pc.indices_nonzero(is_as_good)).view(np.int64)) >= count:
                rows, keys = as_good, tables.take(keys, as_good)
        best = tables.take(block, rows := rows[self.indices(keys)[:count]])
        emptied = set(tables.null_columns(best)).difference(tables.null_columns(block))
        witnesses = {pc.index(block[name].is_valid(), True).as_py() for name in emptied}
        return tables.take(block, np.append(rows, sorted(witnesses))) if witnesses else best

    def partition(self, block: Block, bounds: Block, places: Array | None = None) -> list[Array]:
        """Returns the numbers of the rows in each range between some sorted keys.

        The first range ends before the first key, the next before the second, and so on.

        Rows that equal a bound come after it. With ``places``, only those from the bound's row number on do.
        Within a range, equal rows keep their order.
        """
        keys = tables.concat([bounds, self.keys(block)])
        if places is None and len(bounds) <= _COMPARED_BOUNDS_MAX and len(self.names) == 1:
            values = keys.column(0)
            if _is_compared_by_arrow(values) and not values.null_count and not _has_nan(values):
                return _by_comparing(values[len(bounds) :], values[: len(bounds)], any(self.descending))
        # The bounds are sorted together with the rows. The sort is stable, so a bound keeps its place among the rows
        # that equal it.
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


def _is_compared_by_arrow(values: Column) -> bool:
    """Reports whether a column has values, of a type that all of Arrow's functions for ordering support."""
    kind = values.type
    tests = pa.types.is_integer, pa.types.is_floating, pa.types.is_date, pa.types.is_timestamp
    is_text = kind in (pa.string(), pa.large_string(), pa.binary(), pa.large_binary())
    return values.null_count < len(values) and (is_text or any(test(kind) for test in tests))


def _has_nan(values: Column) -> bool:
    return bool(pa.types.is_floating(values.type) and pc.any(pc.is_nan(values)).as_py())


def _by_comparing(values: Column, bounds: Column, is_descending: bool) -> list[Array]:
    """Is `Order.partition` for one key without null and NaN."""
    ranges: Array = np.zeros(len(values), np.uint8)
    for bound in bounds:
        ranges += columns.to_mask((pc.less_equal if is_descending else pc.greater_equal)(values, bound))
    # NumPy sorts bytes by counting.
    return np.split(np.argsort(ranges, kind="stable"), np.cumsum(np.bincount(ranges, minlength=len(bounds) + 1))[:-1])


def dense_range(keys: Block) -> range | None:
    """Returns the range of one key of integers without nulls, if an array with a slot for each is small enough."""
    if keys.num_columns != 1 or not len(keys) or (values := keys.column(0)).null_count:
        return None
    if not pa.types.is_integer(values.type) or values.type == pa.uint64():
        return None
    least, most = pc.min_max(values).as_py().values()
    return range(least, most + 1) if most - least < _SLOTS_PER_ROW_MAX * len(keys) else None


def is_composite(kind: pa.DataType) -> bool:
    """Reports whether a type has lists, structs, tensors or objects, which Arrow cannot sort."""
    return bool(columns.special(kind) or pa.types.is_nested(kind))


def _plain(values: Column) -> Column:
    """Returns a column in a type that Arrow can sort."""
    values = columns.decoded(values)
    if isinstance(values.type, pa.BaseExtensionType) and not columns.special(values.type):
        return columns.whole(values).storage
    return values.cast(pa.float32()) if pa.types.is_float16(values.type) else decimals.widened(values)


def _comparable(values: Column) -> Column:
    """Returns a column of plain values that are equal where the given ones are."""
    if not is_composite(values.type):
        return values
    if columns.special(values.type) == columns.OBJECT:
        pickles = columns.whole(values).storage.dictionary_encode()
        found = pa.array(map(objects.equality_key, pickles.dictionary.to_pylist()), pa.large_binary())
        return found.take(pickles.indices)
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


def equality_codes(values: Column) -> Column:
    """Returns a column that `SortedKeys` sorts fast, and that is equal where the given column is."""
    values = _comparable(_plain(values))
    if sorting.is_number(values.type):
        return values
    if pa.types.is_decimal(values.type) and not values.null_count and (units := decimals.unscaled(values)) is not None:
        return columns.to_arrow(units)
    return columns.to_arrow(_numbered(values)[0])


def order_codes(values: Column) -> Column:
    """Returns a column that `SortedKeys` takes, and that has the order of a column that is not composite."""
    return _plain(values)


def _firsts(ids: Array, count: int) -> Array:
    return np.searchsorted(np.maximum.accumulate(ids), np.arange(count))


class Groups:
    """The rows of a block, which is not empty, by their keys. Without keys all rows are one group.

    With ``may_repeat``, several groups may have the same key, and their order is arbitrary. If few keys repeat, each
    row is then a group by itself.

    Attributes:
        count: how many groups there are.
        ids: for each row the number of its group.
        is_sorted: the groups are numbered in the order of their keys. Otherwise they are numbered in the order of their
            first rows.
    """

    def __init__(self, block: Block, names: Sequence[str], *, may_repeat: bool = False) -> None:
        self._keys = {name: tables.column(block, name) for name in names}
        # A dictionary may have a value twice, and is not in the order of its values.
        coded = [name for name, values in self._keys.items() if may_repeat and _is_coded_text(values.type)]
        for name in coded:
            self._keys[name] = columns.whole(self._keys[name])
            block = tables.with_column(block, name, self._keys[name].indices)
        keys = Order(names).keys(block)
        self.ids: Array
        self.is_sorted = False
        if (span := dense_range(keys) if len(block) >= 8 * _SAMPLE_ROWS else None) is not None:
            self.is_sorted = True
            self.ids, self._firsts = _by_slots(keys.column(0), span)
        elif may_repeat and _has_few_repeats(keys):
            self.ids = self._firsts = np.arange(len(block))
        else:
            self.is_sorted = _has_many_keys(keys) and sorting.has_direct_codes(keys)
            self.ids, self._firsts = _by_sorting(keys) if self.is_sorted else numbered_rows(keys, len(block))
        self.is_sorted &= not coded
        self.count = len(self._firsts)

    def keys(self) -> dict[str, Column]:
        """Returns the key columns, with one row for each group."""
        return {name: self._key(values) for name, values in self._keys.items()}

    def _key(self, values: Column) -> Column:
        if self._firsts is self.ids:
            return categories.decoded_unless_ordered(values)
        if isinstance(values, pa.Array) and _is_coded_text(values.type):
            return columns.decoded(columns.take(values, self._firsts))
        return columns.take(categories.decoded_unless_ordered(values), self._firsts)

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


def _is_coded_text(kind: pa.DataType) -> bool:
    return kind in (pa.dictionary(pa.int32(), pa.string()), pa.dictionary(pa.int32(), pa.large_string()))


def _has_many_keys(keys: Block) -> bool:
    """Reports whether a block has so many different keys that sorting groups them faster than hashing.

    Equal blocks get equal answers.
    """
    if len(keys) < 8 * _SAMPLE_ROWS:
        return False
    sizes = _sampled_sizes(keys, _SAMPLE_ROWS)
    once = np.count_nonzero(sizes == 1)
    twice = np.count_nonzero(sizes == 2)
    # the Chao1 estimate, which a few frequent keys do not distort
    return bool(once**2 / (2 * (twice + 1)) > _HASHED_KEYS_MAX)


def _has_few_repeats(keys: Block) -> bool:
    """Reports whether most keys of a large block occur only once in it. Equal blocks get equal answers."""
    if len(keys) < 8 * _SAMPLE_ROWS:
        return False
    # If each row has the key of one other row, a sample of this length has about 32 pairs of equal keys.
    rows = 8 * math.isqrt(len(keys))
    return rows - len(_sampled_sizes(keys, rows)) < 16


def _sampled_sizes(keys: Block, rows: int) -> Array:
    """Returns how often each key of a sample occurs in the sample."""
    chosen = np.sort(np.random.default_rng(0).choice(len(keys), rows, replace=False))
    return np.bincount(numbered_rows(tables.take(keys, chosen), rows)[0])


def _by_slots(values: Column, span: range) -> tuple[Array, Array]:
    """Is `_by_sorting` for integers within a range, but returns any row of each group."""
    places = columns.to_numpy(values).astype(np.int64, copy=False)
    places = places - span.start if span.start else places
    rows: Array = np.full(len(span), -1, np.int64)
    rows[places] = np.arange(len(values))
    used = np.flatnonzero(rows >= 0)
    if len(used) == len(span):
        return places, rows
    firsts = rows.take(used)
    rows[used] = np.arange(len(used))
    return rows.take(places), firsts


def _by_sorting(keys: Block) -> tuple[Array, Array]:
    """Returns each row's group and each group's first row, with the groups in the order of their keys."""
    order = sorting.SortedKeys(keys)
    starts = order.starts()
    ids: Array = np.empty(len(keys), np.int64)
    ranks = starts.astype(np.int64)
    ranks[0] = 0
    ids[order.rows] = np.cumsum(ranks, out=ranks)
    return ids, order.rows.compress(starts)


def numbered_rows(keys: Block, rows: int) -> tuple[Array, Array]:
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
