"""The built-in aggregations whose state is a list of a group's values."""

from __future__ import annotations

import enum
from collections.abc import Sequence
from itertools import pairwise

from mobula._library_api.ray_options import unsupported
from mobula.data._arguments import check_count
from mobula.data._blocks import columns, grouped_values, keys
from mobula.data._blocks.columns import Array, Column
from mobula.data._blocks.grouped_values import GroupedValues
from mobula.data._blocks.keys import Groups
from mobula.data._blocks.tables import Block
from mobula.data._lazy import np, pa
from mobula.data.aggregate._columns import OnColumn, as_doubles

_OFFSET_MAX = 2**31 - 1
"""A plain list or text of Arrow holds at most so many elements or bytes in one array."""


def widened(values: Column) -> Column:
    """Returns the elements for a list in a result. Numbers get 64 bits, and texts get the plain type if they fit it."""
    kind = values.type
    if pa.types.is_integer(kind) and kind != pa.uint64():
        return values.cast(pa.int64())
    if kind in (pa.large_string(), pa.large_binary()) and values.nbytes <= _OFFSET_MAX:
        return values.cast(pa.string() if kind == pa.large_string() else pa.binary())
    return values.cast(pa.float64()) if pa.types.is_floating(kind) else values


def result_lists(grouped: GroupedValues) -> Column:
    """Returns a list for each group, as the column of a result."""
    lists = grouped.as_lists()
    if columns.special(grouped.values.type):  # Arrow cannot convert them within a list.
        items = columns.to_list(lists.values)
        return columns.to_arrow([items[start:stop] for start, stop in pairwise(lists.offsets.to_pylist())])
    if len(lists.values) > _OFFSET_MAX:
        return lists
    return pa.ListArray.from_arrays(lists.offsets.cast(pa.int32()), widened(lists.values))


class _Collecting(OnColumn):
    """An aggregation whose state is a list of values."""

    def _collected(self, groups: Groups, block: Block) -> GroupedValues:
        """Returns the values of a block that the state needs."""
        return self._kept(GroupedValues.of(groups, self._values(block)))

    def _kept(self, grouped: GroupedValues) -> GroupedValues:
        return grouped.without_nulls() if self._ignore_nulls else grouped

    def _result(self, grouped: GroupedValues) -> Column:
        return result_lists(grouped)

    def states(self, groups: Groups, block: Block) -> list[Column]:
        return [self._collected(groups, block).as_lists()]

    def results(self, groups: Groups, states: Sequence[Column]) -> Column:
        return self._result(GroupedValues.of(groups, states[0]).elements())


class AsList(_Collecting):
    """All values, as a list."""

    _LABEL = "list"

    def __init__(self, on: str, alias_name: str | None = None, ignore_nulls: bool = False) -> None:
        super().__init__(on, ignore_nulls, alias_name)


class Unique(_Collecting):
    """The distinct values, as a list. With ``encode_lists``, the values of a column of lists are their elements."""

    _LABEL = "unique"

    class ListEncodingMode(enum.StrEnum):
        """The values of ``encode_lists``. FLATTEN is the same as True, and HASH is refused."""

        FLATTEN = "FLATTEN"
        HASH = "HASH"

    def __init__(
        self,
        on: str | None = None,
        ignore_nulls: bool = False,
        alias_name: str | None = None,
        encode_lists: bool | ListEncodingMode | None = None,
    ) -> None:
        if encode_lists not in (None, False, True, self.ListEncodingMode.FLATTEN):
            raise unsupported(f"encode_lists={encode_lists}")
        super().__init__(on, ignore_nulls, alias_name)
        self._encode_lists = bool(encode_lists)

    def _collected(self, groups: Groups, block: Block) -> GroupedValues:
        grouped = GroupedValues.of(groups, self._values(block))
        if self._encode_lists:
            return self._kept(grouped.elements()).distinct()
        return self._kept(grouped) if groups.count == len(block) else self._kept(grouped).distinct()

    def _result(self, grouped: GroupedValues) -> Column:
        return result_lists(grouped.distinct())


class CountDistinct(Unique):
    """The number of distinct values."""

    _LABEL = "count_distinct"
    _IGNORES_ORDER = _HAS_PLAIN_STATES = True

    def __init__(self, on: str, ignore_nulls: bool = True, alias_name: str | None = None) -> None:
        super().__init__(on, ignore_nulls, alias_name)

    def _result(self, grouped: GroupedValues) -> Column:
        rows, starts = grouped.runs(keys.equality_codes(grouped.values))
        return columns.to_arrow(np.bincount(grouped.ids[rows[starts]], minlength=grouped.count))


class Quantile(_Collecting):
    """The exact quantile ``q``, interpolated between neighbours. The values of a group must fit one worker's memory."""

    _LABEL = "quantile"
    _IGNORES_ORDER = _HAS_PLAIN_STATES = True

    def __init__(
        self, on: str | None = None, q: float = 0.5, ignore_nulls: bool = True, alias_name: str | None = None
    ) -> None:
        if not 0 <= q <= 1:
            raise ValueError(f"q must be between 0 and 1, not {q}")
        super().__init__(on, ignore_nulls, alias_name)
        self._q = q

    def _collected(self, groups: Groups, block: Block) -> GroupedValues:
        values = self._values(block)
        numbers = as_doubles(values) if values.null_count < len(values) else pa.nulls(len(values), pa.float64())
        return self._kept(GroupedValues.of(groups, numbers))

    def _result(self, grouped: GroupedValues) -> Column:
        numbers = grouped.without_nulls(nan_is_null=True)
        sizes = numbers.sizes()
        has_result = sizes > 0
        has_result[grouped.ids[columns.to_mask(grouped.values.is_null())]] = False
        starts = grouped_values.offsets(sizes)[:-1][has_result]
        fractions, lower = np.modf((sizes[has_result] - 1) * float(self._q))
        places = starts + lower.astype(np.int64)
        ordered = _in_order(numbers)
        low, high = ordered[places], ordered[places + (fractions > 0)]
        results = np.zeros(grouped.count)
        with np.errstate(invalid="ignore"):  # for infinite values
            results[has_result] = np.where(fractions > 0, fractions * high + (1 - fractions) * low, low)
        return columns.with_nulls(results, has_result)


def _in_order(numbers: GroupedValues) -> Array:
    """Returns floats without null and NaN, sorted by their groups and within each group."""
    floats = columns.to_numpy(numbers.values) if len(numbers.ids) else np.zeros(0)
    return np.sort(floats) if numbers.count == 1 else floats[numbers.order(numbers.values)]


class ApproximateQuantile(OnColumn):
    """For each of the ``quantiles``, the least value that has more than that fraction of the values at or below it.

    Null and NaN are left out.

    Each block contributes at most ``quantile_precision`` values of a group. So the rank of a result is wrong by at most
    ``1 / quantile_precision``.
    """

    _LABEL = "approx_quantile"
    _HAS_PLAIN_STATES = True

    def __init__(
        self, on: str, quantiles: Sequence[float], quantile_precision: int = 800, alias_name: str | None = None
    ) -> None:
        if not all(0 <= q <= 1 for q in quantiles):
            raise ValueError(f"quantiles must be between 0 and 1, not {quantiles}")
        check_count("quantile_precision", quantile_precision, 2)
        super().__init__(on, True, alias_name)
        self._quantiles = list(quantiles)
        self._precision = quantile_precision

    def states(self, groups: Groups, block: Block) -> list[Column]:
        """Returns for each group its values at evenly spaced ranks, and how many values each of those stands for."""
        numbers = GroupedValues.of(groups, as_doubles(self._numbers(block))).without_nulls(nan_is_null=True)
        sizes = numbers.sizes()
        kept = np.minimum(sizes, self._precision)
        if (kept < sizes).any():
            ids: Array = np.repeat(np.arange(groups.count), kept)
            steps = (sizes - 1) / np.maximum(1, kept - 1)
            ranks = (grouped_values.ranks(kept) * steps[ids]).round().astype(np.int64)
            sample = _in_order(numbers)[grouped_values.offsets(sizes)[ids] + ranks]
            numbers = GroupedValues(columns.to_arrow(sample), ids, groups.count)
        return [numbers.as_lists(), columns.to_arrow(sizes / np.maximum(1, kept))]

    def results(self, groups: Groups, states: Sequence[Column]) -> Column:
        numbers = GroupedValues.of(groups, states[0]).elements()
        if not len(numbers.ids):
            return pa.nulls(groups.count, pa.list_(pa.float64()))
        weights: Array = np.repeat(columns.to_numpy(states[1]), grouped_values.lengths(states[0]))
        order = numbers.order(numbers.values)
        sizes = numbers.sizes()
        bounds = grouped_values.offsets(sizes)
        starts, stops = bounds[:-1][sizes > 0, None], bounds[1:][sizes > 0, None]
        quantiles = np.array(self._quantiles, np.float64)
        if (weights == 1).all():  # The ranks are exact, so they must not depend on the rounding of a running total.
            places = starts + ((stops - starts) * quantiles).astype(np.int64)
        else:
            totals = grouped_values.offsets(weights[order])
            places = np.searchsorted(totals, totals[starts] + (totals[stops] - totals[starts]) * quantiles, "right") - 1
        chosen = columns.take(numbers.values, order[places.clip(starts, stops - 1).ravel()])
        ends = grouped_values.offsets((sizes > 0) * len(quantiles)).astype(np.int32)
        is_empty = columns.to_arrow((sizes == 0).view(np.uint8)).cast(pa.bool_())
        return pa.ListArray.from_arrays(columns.to_arrow(ends), chosen, mask=is_empty)
