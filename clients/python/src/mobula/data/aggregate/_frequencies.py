"""Aggregations that count how often each value occurs."""

from __future__ import annotations

import heapq
import math
from collections import Counter
from collections.abc import Sequence
from typing import TypeVar

from mobula._library_api.ray_options import ray_keywords
from mobula.data._arguments import check_count
from mobula.data._blocks import columns, lists, tables
from mobula.data._blocks.columns import Column
from mobula.data._blocks.grouped_values import GroupedValues
from mobula.data._blocks.keys import Groups, normalized
from mobula.data._blocks.tables import Block
from mobula.data._lazy import pa
from mobula.data.aggregate._collecting import result_lists, widened
from mobula.data.aggregate._counting import Counts, hashable, sort_key
from mobula.data.aggregate._custom import AggregateFnV2

_Result = TypeVar("_Result")


class _Counting(AggregateFnV2[Counter[object], _Result]):
    """An aggregation that counts the values of all groups at once.

    A subclass of the program may override the methods of `AggregateFnV2`. Those are then called for each group instead.
    """

    def __init__(self, name: str, on: str, ignore_nulls: bool) -> None:
        super().__init__(name, Counter, on=on, ignore_nulls=ignore_nulls)
        self._on = on

    def _is_built_in(self) -> bool:
        hooks = self.aggregate_block, self.combine, self.finalize
        return all(getattr(hook, "__module__", None) == __name__ for hook in hooks)

    def _keeps_types_apart(self) -> bool:
        return self._is_built_in()

    def inputs(self) -> list[str] | None:
        return [self._on] if self._is_built_in() else None

    def _counted(self, grouped: GroupedValues) -> Counts:
        """Returns the counts of one block."""
        return Counts.of(grouped)

    def _result(self, counted: Counts) -> Column:
        """Returns the result of each group. By default it has all values with their counts."""
        order = counted.grouped.order()
        values = counted.grouped.take(order)
        counts = GroupedValues(columns.to_arrow(counted.counts[order]), values.ids, values.count)
        return _records({"values": result_lists(values), "counts": result_lists(counts)})

    def states(self, groups: Groups, block: Block) -> list[Column]:
        if not self._is_built_in():
            return super().states(groups, block)
        return [self._counted(GroupedValues.of(groups, columns.decoded(tables.column(block, self._on)))).state()]

    def results(self, groups: Groups, states: Sequence[Column]) -> Column:
        if not self._is_built_in():
            return super().results(groups, states)
        return self._result(Counts.of_states(groups, states).merged())


def _records(fields: dict[str, Column]) -> Column:
    """Returns a column of structs, or of dicts if Arrow cannot convert a field within a struct."""
    if not any(columns.special(each.type) for each in fields.values()):
        return pa.StructArray.from_arrays(list(fields.values()), list(fields))
    rows = zip(*map(columns.to_list, fields.values()), strict=True)
    return columns.to_arrow([dict(zip(fields, row, strict=True)) for row in rows])


class ValueCounter(_Counting[dict[str, list[object]]]):
    """How often each value occurs, as ``{"values": [...], "counts": [...]}``."""

    def __init__(self, on: str, alias_name: str | None = None) -> None:
        super().__init__(alias_name or f"value_counter({on})", on, True)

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


class _MostFrequent(_Counting[list[object]]):
    """The ``k`` most frequent values. Of equally frequent values, the least comes first."""

    def __init__(self, name: str, on: str, k: int, ignore_nulls: bool, encode_lists: bool) -> None:
        check_count("k", k)
        super().__init__(name, on, ignore_nulls)
        self._k = k
        self._encode_lists = encode_lists

    def inputs(self) -> list[str]:
        return [self._on]

    def _counted(self, grouped: GroupedValues) -> Counts:
        grouped = grouped.elements() if self._encode_lists else grouped
        return Counts.of(grouped.without_nulls() if self._ignore_nulls else grouped)

    def aggregate_block(self, block: Block) -> Counter[object]:
        values = tables.column(block, self._on)
        values = columns.decoded(lists.elements(values) if self._encode_lists else values)
        values = values.drop_null() if self._ignore_nulls else values
        if columns.special(values.type) or pa.types.is_nested(values.type):
            return Counter(map(hashable, columns.to_list(values)))
        return Counter(dict(zip(*map(columns.to_list, normalized(values).value_counts().flatten()), strict=True)))

    def combine(self, current_accumulator: Counter[object], new: Counter[object]) -> Counter[object]:
        for value, count in new.items():
            current_accumulator[hashable(value)] += count
        return current_accumulator

    def _best(self, counted: Counts) -> Counts:
        """Returns the values of the result. A tensor becomes nested lists."""
        top = counted.most_frequent(self._k)
        if columns.special(top.grouped.values.type) not in (columns.TENSOR, columns.RAGGED):
            return top
        nested = columns.to_arrow(list(map(hashable, columns.to_list(top.grouped.values))))
        return Counts(GroupedValues(nested, top.grouped.ids, top.grouped.count), top.counts)

    def _top(self, counts: Counter[object]) -> list[object]:
        return heapq.nsmallest(self._k, counts, key=lambda value: (-counts[value], sort_key(value)))


class TopKUnique(_MostFrequent):
    """The ``k`` most frequent values, as a list.

    With ``encode_lists``, the elements of lists are counted instead of whole lists.
    """

    def __init__(
        self, on: str, k: int, ignore_nulls: bool = False, alias_name: str | None = None, encode_lists: bool = False
    ) -> None:
        super().__init__(alias_name or f"topk_unique({on})", on, k, ignore_nulls, encode_lists)

    def _result(self, counted: Counts) -> Column:
        return result_lists(self._best(counted).grouped)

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

    def _counted(self, grouped: GroupedValues) -> Counts:
        return super()._counted(grouped).limited(self._capacity)

    def _result(self, counted: Counts) -> Column:
        top = self._best(counted)
        pairs = _records({self._on: widened(top.grouped.values), "count": columns.to_arrow(top.counts)})
        return result_lists(GroupedValues(pairs, top.grouped.ids, top.grouped.count))

    def aggregate_block(self, block: Block) -> Counter[object]:
        return Counter(dict(super().aggregate_block(block).most_common(self._capacity)))

    def finalize(self, accumulator: Counter[object]) -> list[object]:
        return [{self._on: value, "count": accumulator[value]} for value in self._top(accumulator)]
