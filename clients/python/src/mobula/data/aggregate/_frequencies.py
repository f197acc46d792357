"""Aggregations that count how often each value occurs."""

from __future__ import annotations

import heapq
import math
from collections import Counter
from typing import Any

from mobula._library_api.ray_options import ray_keywords
from mobula.data._arguments import check_count
from mobula.data._blocks import columns, lists, tables
from mobula.data._blocks.keys import normalized
from mobula.data._blocks.tables import Block
from mobula.data._lazy import np, pa
from mobula.data.aggregate._custom import AggregateFnV2


class ValueCounter(AggregateFnV2[Counter[object], dict[str, list[object]]]):
    """How often each value occurs, as ``{"values": [...], "counts": [...]}``."""

    def __init__(self, on: str, alias_name: str | None = None) -> None:
        super().__init__(alias_name or f"value_counter({on})", Counter, on=on, ignore_nulls=True)
        self._on = on

    def aggregate_block(self, block: Block) -> Counter[object]:
        counted = normalized(columns.decoded(tables.column(block, self._on))).value_counts()
        return Counter({each["values"]: each["counts"] for each in counted.to_pylist()})

    @ray_keywords(refused={"new_accumulator": None})
    def combine(self, current_accumulator: Counter[object], new: Counter[object]) -> Counter[object]:
        for value, count in new.items():
            # a NaN is found only as the same object
            current_accumulator[math.nan if value != value else value] += count
        return current_accumulator

    def finalize(self, accumulator: Counter[object]) -> dict[str, list[object]]:
        return {"values": list(accumulator), "counts": list(accumulator.values())}


def _hashable(value: Any) -> Any:
    """Returns a value as a key of a dict, in which a NaN is found only as the same object."""
    if isinstance(value, list | tuple | np.ndarray):
        return tuple(map(_hashable, value))
    return math.nan if value != value else value


def _sort_key(value: Any) -> tuple[int, Any]:
    """Orders values with NaN and then null last."""
    return (
        (2, 0)
        if value is None
        else (1, 0)
        if value != value
        else (0, tuple(map(_sort_key, value)) if isinstance(value, tuple) else value)
    )


class _MostFrequent(AggregateFnV2[Counter[object], list[object]]):
    """The ``k`` most frequent values. Of equally frequent values, the least comes first."""

    def __init__(self, name: str, on: str, k: int, ignore_nulls: bool, encode_lists: bool) -> None:
        check_count("k", k)
        super().__init__(name, Counter, on=on, ignore_nulls=ignore_nulls)
        self._on = on
        self._k = k
        self._encode_lists = encode_lists

    def inputs(self) -> list[str]:
        return [self._on]

    def aggregate_block(self, block: Block) -> Counter[object]:
        values = tables.column(block, self._on)
        values = columns.decoded(lists.elements(values) if self._encode_lists else values)
        values = values.drop_null() if self._ignore_nulls else values
        if columns.special(values.type) or pa.types.is_nested(values.type):
            return Counter(map(_hashable, columns.to_list(values)))
        return Counter(dict(zip(*map(columns.to_list, normalized(values).value_counts().flatten()), strict=True)))

    def combine(self, current_accumulator: Counter[object], new: Counter[object]) -> Counter[object]:
        for value, count in new.items():
            current_accumulator[_hashable(value)] += count
        return current_accumulator

    def _top(self, counts: Counter[object]) -> list[object]:
        return heapq.nsmallest(self._k, counts, key=lambda value: (-counts[value], _sort_key(value)))


class TopKUnique(_MostFrequent):
    """The ``k`` most frequent values, as a list.

    With ``encode_lists``, the elements of lists are counted instead of whole lists.
    """

    def __init__(
        self, on: str, k: int, ignore_nulls: bool = False, alias_name: str | None = None, encode_lists: bool = False
    ) -> None:
        super().__init__(alias_name or f"topk_unique({on})", on, k, ignore_nulls, encode_lists)

    def finalize(self, accumulator: Counter[object]) -> list[object]:
        return self._top(accumulator)


class ApproximateTopK(_MostFrequent):
    """The ``k`` most frequent values other than null, each as ``{on: value, "count": count}``.

    Only the ``2**log_capacity`` most frequent values of each block are counted. So among n values, a count is too low
    by at most ``n / 2**log_capacity``.
    """

    def __init__(
        self, on: str, k: int, log_capacity: int = 15, alias_name: str | None = None, encode_lists: bool = False
    ) -> None:
        check_count("log_capacity", log_capacity)
        super().__init__(alias_name or f"approx_topk({on})", on, k, True, encode_lists)
        self._capacity = 1 << log_capacity

    def aggregate_block(self, block: Block) -> Counter[object]:
        return Counter(dict(super().aggregate_block(block).most_common(self._capacity)))

    def finalize(self, accumulator: Counter[object]) -> list[object]:
        return [{self._on: value, "count": accumulator[value]} for value in self._top(accumulator)]
