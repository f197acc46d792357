"""Aggregations, for `Dataset.aggregate` and `GroupedData.aggregate`.

An aggregation has two phases. In the task that produces a block, `Aggregation.states` reduces each group to one row of state. Then
`Aggregation.results` merges the rows of state that belong to the same group.
"""

# ruff: noqa: D102  # the methods are described where they are declared

from __future__ import annotations

import functools
import math
import re
import reprlib
from collections import Counter
from collections.abc import Callable, Sequence
from typing import Any, ClassVar, Generic, TypeVar

from mobula.data._blocks import categories, columns, formats, tables
from mobula.data._blocks.columns import Column
from mobula.data._blocks.formats import Row
from mobula.data._blocks.keys import Groups, distinct, normalized
from mobula.data._blocks.tables import Block
from mobula.data._lazy import np, pa, pc

__all__ = [
    "AbsMax", "AggregateFn", "AggregateFnV2", "Aggregation", "AsList", "Count", "CountDistinct", "Max", "Mean", "Min", "MissingValuePercentage",
    "Quantile", "Std", "Sum", "Unique", "ValueCounter", "ZeroPercentage",
]  # fmt: skip

State = TypeVar("State")
Result = TypeVar("Result")


class Aggregation:
    """Reduces the rows of a group to one value. ``name`` is the name of the result's column."""

    name: str

    def inputs(self) -> list[str] | None:
        """Returns the columns that it reads; None if it may read any."""
        return None

    def states(self, groups: Groups, block: Block) -> list[Column]:
        """Returns columns of state, with one row for each group."""
        raise NotImplementedError

    def results(self, groups: Groups, states: Sequence[Column]) -> Column:
        """Returns one result for each group of rows of state."""
        raise NotImplementedError


class _OnColumn(Aggregation):
    """An aggregation of the column ``on``. Without ``ignore_nulls``, a null among the values makes the result null."""

    _LABEL: ClassVar[str]

    def __init__(self, on: str | None = None, ignore_nulls: bool = True, alias_name: str | None = None) -> None:
        if not isinstance(on, str) and (on is not None or not isinstance(self, Count)):
            raise ValueError(f"{type(self).__name__} needs the name of a column, not {on!r}")
        self.name = alias_name or f"{self._LABEL}({on or ''})"
        self._on, self._ignore_nulls = on, ignore_nulls

    def inputs(self) -> list[str]:
        return [] if self._on is None else [self._on]

    def _values(self, block: Block) -> Column:
        return columns.decoded(tables.column(block, self._on or ""))

    def _numbers(self, block: Block) -> Column:
        values = self._values(block)
        if values.null_count == len(values):
            return pa.nulls(len(values), pa.int64())
        if not any(test(values.type) for test in (pa.types.is_integer, pa.types.is_floating, pa.types.is_decimal, pa.types.is_boolean)):
            raise TypeError(f"{self.name} needs numbers, but column {self._on!r} is of type {values.type} and has {_no_number(values)}")
        return values.cast(pa.float32()) if pa.types.is_float16(values.type) else values

    def _reduce(self, groups: Groups, values: Column, function: str) -> Column:
        return groups.reduce(values, function, skip_nulls=self._ignore_nulls)


def _no_number(values: Column) -> str:
    """Shows the value, such as "$5", for which a column of a file was read as text."""
    some = columns.to_list(values.drop_null().slice(0, 100_000))
    return reprlib.repr(next((value for value in some if not re.fullmatch(r"[-+]?[0-9.]*", str(value))), some[0]))


def _floats(values: Column) -> Column:
    return values.cast(pa.float64(), safe=False)


def _ratio(amounts: Column, counts: Column) -> Column:
    return pc.divide(_floats(amounts), pc.if_else(pc.greater(counts, 0), _floats(counts), None))


class Count(_OnColumn):
    """The number of rows. With ``ignore_nulls``, it counts only the rows that have a value in the column."""

    _LABEL = "count"

    def __init__(self, on: str | None = None, ignore_nulls: bool = False, alias_name: str | None = None) -> None:
        super().__init__(on, ignore_nulls, alias_name)

    def states(self, groups: Groups, block: Block) -> list[Column]:
        tables.check_columns(block.column_names, self.inputs())
        return [groups.reduce(self._values(block), "count") if self.inputs() and self._ignore_nulls else groups.sizes()]

    def results(self, groups: Groups, states: Sequence[Column]) -> Column:
        return groups.reduce(states[0], "sum")


class _Associative(_OnColumn):
    """An aggregation whose states are merged as its values are."""

    _FUNCTION: ClassVar[str]

    def states(self, groups: Groups, block: Block) -> list[Column]:
        return [self._extreme(groups, categories.decoded_unless_ordered(tables.column(block, self._on or "")))]

    def results(self, groups: Groups, states: Sequence[Column]) -> Column:
        if pa.types.is_dictionary(states[0].type) and not states[0].type.ordered:  # They lost their order when they were joined.
            raise ValueError(categories.conflict(self._on or ""))
        return self._extreme(groups, states[0])

    def _extreme(self, groups: Groups, values: Column) -> Column:
        if not categories.is_ordered(values.type):
            return self._reduce(groups, values, self._FUNCTION)
        ranks, labels = categories.ranks(self._on or "", values)
        return pa.DictionaryArray.from_arrays(columns.whole(self._reduce(groups, ranks, self._FUNCTION)), labels, ordered=True)


class Min(_Associative):
    """The minimum."""

    _LABEL = _FUNCTION = "min"


class Max(_Associative):
    """The maximum."""

    _LABEL = _FUNCTION = "max"


class Sum(_OnColumn):
    """The sum. A sum of integers is exact, and raises OverflowError if it does not fit in 64 bits."""

    _LABEL = "sum"

    def _halves(self, groups: Groups, values: Column) -> list[Column]:
        """Returns ``low`` and ``high``, such that each sum is ``low + high * 2**32``. Arrow's own sum of integers wraps around."""
        if pa.types.is_integer(values.type) and max(abs(end or 0) for end in pc.min_max(values).as_py().values()) * len(values) >= 2**63:
            values = values.cast(pa.int64()) if values.type.bit_width < 64 else values
            low, high = pc.bit_wise_and(values, pa.scalar(2**32 - 1, values.type)), pc.shift_right(values, pa.scalar(32, values.type))
            return [self._reduce(groups, low, "sum"), groups.reduce(high.cast(pa.int64()).fill_null(0), "sum")]
        return [self._reduce(groups, values, "sum"), columns.to_arrow(np.zeros(groups.count, np.int8))]  # narrow, because states are stored

    def states(self, groups: Groups, block: Block) -> list[Column]:
        return self._halves(groups, self._numbers(block))

    def results(self, groups: Groups, states: Sequence[Column]) -> Column:
        low, high = self._halves(groups, states[0])
        high = columns.to_numpy(high) + columns.to_numpy(groups.reduce(states[1], "sum"))
        if not high.any():
            return low
        sums = [None if part is None else part + (rest << 32) for part, rest in zip(columns.to_list(low), high.tolist(), strict=True)]
        try:
            return pa.array(sums, low.type)
        except OverflowError:
            raise OverflowError(f"{self.name} does not fit {low.type}: cast column {self._on!r} to float64, or to decimal128(38, 0)") from None


class AbsMax(_Associative):
    """The greatest absolute value."""

    _LABEL, _FUNCTION = "abs_max", "max"

    def states(self, groups: Groups, block: Block) -> list[Column]:
        values = self._numbers(block)
        return [self._reduce(groups, pc.abs_checked(values.cast(pa.int64()) if pa.types.is_signed_integer(values.type) else values), "max")]


class Mean(_OnColumn):
    """The arithmetic mean."""

    _LABEL = "mean"

    def _terms(self, block: Block) -> Column:
        return _floats(self._numbers(block))

    def states(self, groups: Groups, block: Block) -> list[Column]:
        terms = self._terms(block)
        return [self._reduce(groups, terms, "sum"), groups.reduce(terms, "count")]

    def results(self, groups: Groups, states: Sequence[Column]) -> Column:
        return _ratio(self._reduce(groups, states[0], "sum"), groups.reduce(states[1], "sum"))


class MissingValuePercentage(Mean):
    """The percentage of values that are null or NaN."""

    _LABEL = "missing_pct"

    def __init__(self, on: str, alias_name: str | None = None) -> None:
        super().__init__(on, True, alias_name)

    def _terms(self, block: Block) -> Column:
        return pc.if_else(pc.is_null(self._values(block), nan_is_null=True), 100.0, 0.0)


class ZeroPercentage(Mean):
    """The percentage of values that are zero. Without ``ignore_nulls``, nulls count as non-zero values."""

    _LABEL = "zero_pct"

    def _terms(self, block: Block) -> Column:
        terms = pc.if_else(pc.equal(super()._terms(block), 0.0), 100.0, 0.0)
        return terms if self._ignore_nulls else terms.fill_null(0.0)


class Std(Mean):
    """The standard deviation, with the divisor n - ``ddof``."""

    _LABEL = "std"

    def __init__(self, on: str | None = None, ddof: int = 1, ignore_nulls: bool = True, alias_name: str | None = None) -> None:
        super().__init__(on, ignore_nulls, alias_name)
        self._ddof = ddof

    # Squares are taken of distances from means, never of the values, where a large mean would cancel all digits.
    def states(self, groups: Groups, block: Block) -> list[Column]:
        sums, counts = super().states(groups, block)
        distances = pc.subtract(self._terms(block), _ratio(sums, counts).take(groups.ids))
        return [sums, counts, self._reduce(groups, pc.multiply(distances, distances), "sum")]

    def results(self, groups: Groups, states: Sequence[Column]) -> Column:
        sums, counts, squares = states
        distances = pc.subtract(_ratio(sums, counts), super().results(groups, states).take(groups.ids))
        total = self._reduce(groups, pc.add(squares, pc.multiply(pc.multiply(distances, distances), counts)), "sum")
        divisors = _floats(pc.subtract(groups.reduce(counts, "sum"), self._ddof))
        return pc.sqrt(pc.divide(total, pc.if_else(pc.greater(divisors, 0), divisors, float("nan"))))


class _Collecting(_OnColumn):
    """An aggregation whose state is a list of values."""

    def _kept(self, values: Column) -> Column:
        return values.drop_null() if self._ignore_nulls else values

    def _result(self, values: Column) -> object:
        return columns.to_list(values)

    def states(self, groups: Groups, block: Block) -> list[Column]:
        lists = [self._kept(values) for values in groups.each(columns.whole(self._values(block)))]
        return [pa.LargeListArray.from_arrays(np.cumsum([0, *map(len, lists)]), pa.concat_arrays(lists))]

    def results(self, groups: Groups, states: Sequence[Column]) -> Column:
        return columns.to_arrow([self._result(self._kept(lists.flatten())) for lists in groups.each(columns.whole(states[0]))])


class AsList(_Collecting):
    """All values, as a list."""

    _LABEL = "list"

    def __init__(self, on: str, alias_name: str | None = None, ignore_nulls: bool = False) -> None:
        super().__init__(on, ignore_nulls, alias_name)


class Unique(_Collecting):
    """The distinct values, as a list."""

    _LABEL = "unique"

    def __init__(self, on: str | None = None, ignore_nulls: bool = False, alias_name: str | None = None) -> None:
        super().__init__(on, ignore_nulls, alias_name)

    def _kept(self, values: Column) -> Column:
        return distinct(super()._kept(values))


class CountDistinct(Unique):
    """The number of distinct values."""

    _LABEL = "count_distinct"

    def __init__(self, on: str, ignore_nulls: bool = True, alias_name: str | None = None) -> None:
        super().__init__(on, ignore_nulls, alias_name)

    def _result(self, values: Column) -> int:
        return len(values)


class Quantile(_Collecting):
    """The exact quantile ``q``, interpolated between neighbours. The values of a group must fit one worker's memory."""

    _LABEL = "quantile"

    def __init__(self, on: str | None = None, q: float = 0.5, ignore_nulls: bool = True, alias_name: str | None = None) -> None:
        if not 0 <= q <= 1:
            raise ValueError(f"q must be between 0 and 1, not {q}")
        super().__init__(on, ignore_nulls, alias_name)
        self._q = q

    def _result(self, values: Column) -> object:
        return pc.quantile(_floats(values), self._q, skip_nulls=False)[0].as_py()


class AggregateFn(Aggregation, Generic[State]):
    """An aggregation that is defined by functions.

    ``init(key)`` returns a new state. Either ``accumulate_row`` or ``accumulate_block`` adds to a state. ``merge`` combines two states, and
    ``finalize`` converts a state to the result.
    """

    def __init__(
        self,
        init: Callable[[Any], State],
        merge: Callable[[State, State], State],
        name: str,
        accumulate_row: Callable[[State, Row], State] | None = None,
        accumulate_block: Callable[[State, Block], State] | None = None,
        finalize: Callable[[State], object] | None = None,
    ) -> None:
        if accumulate_row is not None and accumulate_block is None:
            self._accumulate: Callable[[State, Block], State] = functools.partial(_row_by_row, accumulate_row)
        elif accumulate_block is not None and accumulate_row is None:
            self._accumulate = accumulate_block
        else:
            raise ValueError("an AggregateFn needs either accumulate_row or accumulate_block")
        self.name, self._init, self._merge, self._finalize = name, init, merge, finalize

    def states(self, groups: Groups, block: Block) -> list[Column]:
        values = [columns.to_list(key) for key in groups.keys().values()] or [[None]]
        keys = values[0] if len(values) == 1 else zip(*values, strict=True)
        return [columns.pickled([self._accumulate(self._init(key), rows) for key, rows in zip(keys, groups.each(block), strict=True)])]

    def results(self, groups: Groups, states: Sequence[Column]) -> Column:
        merged = [functools.reduce(self._merge, columns.to_list(each)) for each in groups.each(states[0])]
        return _exactly(merged if self._finalize is None else list(map(self._finalize, merged)))


def _row_by_row(accumulate: Callable[[State, Row], State], state: State, block: Block) -> State:
    return functools.reduce(accumulate, formats.to_rows(block), state)


def _exactly(results: list[Any]) -> Column:
    """Keeps dicts with different keys apart, to which Arrow would give the keys of all."""
    keys = {frozenset(result) for result in results if isinstance(result, dict)}
    return columns.pickled(results) if len(keys) > 1 else columns.to_arrow(results)


class AggregateFnV2(Aggregation, Generic[State, Result]):
    """The base class of custom aggregations. A subclass defines `aggregate_block` and `combine`, and `finalize` if the state is not the result."""

    def __init__(self, name: str, zero_factory: Callable[[], State], *, on: str | None, ignore_nulls: bool) -> None:
        self.name, self._zero_factory, self._target_col_name, self._ignore_nulls = name, zero_factory, on, ignore_nulls

    def get_target_column(self) -> str | None:
        """Returns ``on``."""
        return self._target_col_name

    def aggregate_block(self, block: Block) -> State | None:
        """Returns the state of some rows of one group, an Arrow table; None stands for null."""
        raise NotImplementedError

    def combine(self, current_accumulator: State, new: State) -> State:
        """Merges two states."""
        raise NotImplementedError

    def finalize(self, accumulator: State) -> Result | State | None:
        """Returns the result for a state."""
        return accumulator

    def states(self, groups: Groups, block: Block) -> list[Column]:
        return [columns.pickled([self.aggregate_block(rows) for rows in groups.each(block)])]

    def results(self, groups: Groups, states: Sequence[Column]) -> Column:
        return _exactly([self._merged(columns.to_list(each)) for each in groups.each(states[0])])

    def _merged(self, states: list[State | None]) -> object:
        present = [state for state in states if state is not None]
        if not present or (len(present) < len(states) and not self._ignore_nulls):
            return None
        return self.finalize(functools.reduce(self.combine, present, self._zero_factory()))


class ValueCounter(AggregateFnV2[Counter[object], dict[str, list[object]]]):
    """How often each value occurs, as ``{"values": [...], "counts": [...]}``."""

    def __init__(self, on: str, alias_name: str | None = None) -> None:
        super().__init__(alias_name or f"value_counter({on})", Counter, on=on, ignore_nulls=True)
        self._on = on

    def aggregate_block(self, block: Block) -> Counter[object]:
        counted = normalized(columns.decoded(tables.column(block, self._on))).value_counts()
        return Counter({each["values"]: each["counts"] for each in counted.to_pylist()})

    def combine(self, current_accumulator: Counter[object], new: Counter[object]) -> Counter[object]:
        for value, count in new.items():
            current_accumulator[math.nan if value != value else value] += count  # a NaN is found only as the same object
        return current_accumulator

    def finalize(self, accumulator: Counter[object]) -> dict[str, list[object]]:
        return {"values": list(accumulator), "counts": list(accumulator.values())}
