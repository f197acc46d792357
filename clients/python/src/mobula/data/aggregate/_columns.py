"""The base class of aggregations, and the built-in aggregations whose state is a few numbers."""

from __future__ import annotations

import re
import reprlib
from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING, ClassVar

from mobula._library_api.ray_options import ray_keywords, refuse_attributes
from mobula.data import _earlier_names
from mobula.data._arguments import refuse_hooks
from mobula.data._blocks import categories, columns, decimals, tables
from mobula.data._blocks.columns import Column
from mobula.data._blocks.keys import Groups
from mobula.data._blocks.tables import Block
from mobula.data._lazy import np, pa, pc


@refuse_attributes("output_field zero")
class Aggregation:
    """Reduces the rows of a group to one value. ``name`` is the name of the result's column."""

    name: str
    _IGNORES_ORDER: ClassVar[bool] = False
    """The order of the rows changes at most the rounding of floats."""
    _HAS_PLAIN_STATES: ClassVar[bool] = False
    """The states are computed for all groups at once, and a block's rows with one key may form several groups."""

    def _keeps_types_apart(self) -> bool:
        """Reports whether the blocks' states may have conflicting types. `results` then gets a column for each type."""
        return False

    def get_agg_name(self) -> str:
        """Returns the name without its column, such as "sum"."""
        return self.name.partition("(")[0]

    def inputs(self) -> list[str] | None:
        """Returns the columns that it reads; None if it may read any."""
        return None

    def states(self, groups: Groups, block: Block) -> list[Column]:
        """Returns columns of state, with one row for each group."""
        raise NotImplementedError

    def results(self, groups: Groups, states: Sequence[Column]) -> Column:
        """Returns one result for each group of rows of state."""
        raise NotImplementedError


@refuse_attributes("aggregate_block combine finalize")
class OnColumn(Aggregation):
    """An aggregation of the column ``on``. Without ``ignore_nulls``, a null among the values makes the result null."""

    _LABEL: ClassVar[str]

    def __init__(self, on: str | None = None, ignore_nulls: bool = True, alias_name: str | None = None) -> None:
        if not isinstance(on, str) and (on is not None or not isinstance(self, Count)):
            raise ValueError(f"{type(self).__name__} needs the name of a column, not {on!r}")
        self.name = alias_name or f"{self._LABEL}({on or ''})"
        self._on = on
        self._ignore_nulls = ignore_nulls
        refuse_hooks(self, "aggregate_block", "combine", "finalize")

    def get_target_column(self) -> str | None:
        """Returns ``on``."""
        return self._on

    def inputs(self) -> list[str]:
        return [] if self._on is None else [self._on]

    def _values(self, block: Block) -> Column:
        return columns.decoded(tables.column(block, self._on or ""))

    def _numbers(self, block: Block) -> Column:
        values = self._values(block)
        if values.null_count == len(values):
            return pa.nulls(len(values), pa.int64())
        if not any(
            test(values.type)
            for test in (pa.types.is_integer, pa.types.is_floating, pa.types.is_decimal, pa.types.is_boolean)
        ):
            raise TypeError(
                f"{self.name} needs numbers, but column {self._on!r} is of type {values.type} and has "
                f"{_no_number(values)}"
            )
        return values.cast(pa.float32()) if pa.types.is_float16(values.type) else decimals.widened(values)

    def _reduce(self, groups: Groups, values: Column, function: str) -> Column:
        return groups.reduce(values, function, skip_nulls=self._ignore_nulls)


def _no_number(values: Column) -> str:
    """Shows the value, such as "$5", for which a column of a file was read as text."""
    some = columns.to_list(values.drop_null().slice(0, 100_000))
    return reprlib.repr(next((value for value in some if not re.fullmatch(r"[-+]?[0-9.]*", str(value))), some[0]))


def as_doubles(values: Column) -> Column:
    """Returns the nearest float of 64 bits to each number."""
    return decimals.as_floats(values).cast(pa.float64(), safe=False)


def _ratio(amounts: Column, counts: Column) -> Column:
    return pc.divide(as_doubles(amounts), pc.if_else(pc.greater(counts, 0), as_doubles(counts), None))


class Count(OnColumn):
    """The number of rows. With ``ignore_nulls``, it counts only the rows that have a value in the column."""

    _LABEL = "count"
    _IGNORES_ORDER = _HAS_PLAIN_STATES = True

    def __init__(self, on: str | None = None, ignore_nulls: bool = False, alias_name: str | None = None) -> None:
        super().__init__(on, ignore_nulls, alias_name)

    def states(self, groups: Groups, block: Block) -> list[Column]:
        tables.check_columns(block.column_names, self.inputs())
        return [groups.reduce(self._values(block), "count") if self.inputs() and self._ignore_nulls else groups.sizes()]

    def results(self, groups: Groups, states: Sequence[Column]) -> Column:
        return groups.reduce(states[0], "sum")


class _Associative(OnColumn):
    """An aggregation whose states are merged as its values are."""

    _FUNCTION: ClassVar[str]
    _IGNORES_ORDER = _HAS_PLAIN_STATES = True

    def states(self, groups: Groups, block: Block) -> list[Column]:
        return [self._extreme(groups, categories.decoded_unless_ordered(tables.column(block, self._on or "")))]

    def results(self, groups: Groups, states: Sequence[Column]) -> Column:
        # They lost their order when they were joined.
        if pa.types.is_dictionary(states[0].type) and not states[0].type.ordered:
            raise ValueError(categories.conflict(self._on or ""))
        return self._extreme(groups, states[0])

    def _extreme(self, groups: Groups, values: Column) -> Column:
        if not categories.is_ordered(values.type):
            return self._reduce(groups, values, self._FUNCTION)
        ranks, labels = categories.ranks(self._on or "", values)
        return pa.DictionaryArray.from_arrays(
            columns.whole(self._reduce(groups, ranks, self._FUNCTION)), labels, ordered=True
        )


@ray_keywords(refused={"zero_factory": None})
class Min(_Associative):
    """The minimum."""

    _LABEL = _FUNCTION = "min"


@ray_keywords(refused={"zero_factory": None})
class Max(_Associative):
    """The maximum."""

    _LABEL = _FUNCTION = "max"


class Sum(OnColumn):
    """The sum. A sum of integers is exact, and raises OverflowError if it does not fit in 64 bits."""

    _LABEL = "sum"
    _IGNORES_ORDER = _HAS_PLAIN_STATES = True

    def _halves(self, groups: Groups, values: Column) -> list[Column]:
        """Returns ``low`` and ``high``, such that each sum is ``low + high * 2**32``.

        Arrow's own sum of integers wraps around.
        """
        if (
            pa.types.is_integer(values.type)
            and max(abs(end or 0) for end in pc.min_max(values).as_py().values()) * len(values) >= 2**63
        ):
            values = values.cast(pa.int64()) if values.type.bit_width < 64 else values
            low = pc.bit_wise_and(values, pa.scalar(2**32 - 1, values.type))
            high = pc.shift_right(values, pa.scalar(32, values.type))
            return [self._reduce(groups, low, "sum"), groups.reduce(high.cast(pa.int64()).fill_null(0), "sum")]
        # narrow, because states are stored
        return [self._reduce(groups, values, "sum"), columns.to_arrow(np.zeros(groups.count, np.int8))]

    def states(self, groups: Groups, block: Block) -> list[Column]:
        return self._halves(groups, self._numbers(block))

    def results(self, groups: Groups, states: Sequence[Column]) -> Column:
        low, high = self._halves(groups, states[0])
        high = columns.to_numpy(high)
        if columns.to_numpy(states[1]).any():
            high = high + columns.to_numpy(groups.reduce(states[1], "sum"))
        if not high.any():
            return low
        if not pa.types.is_integer(low.type):  # Other blocks have had floats or decimals.
            high = decimals.calculate(
                "*", pc.multiply, columns.to_arrow(high).cast(pa.decimal128(19, 0)), pa.scalar(2**32)
            )
            return decimals.calculate("+", pc.add, low, high)
        is_valid = columns.to_mask(low.is_valid())
        parts = columns.to_numpy(low.fill_null(0))
        high = np.where(is_valid, high + (parts >> 32).astype(np.int64), 0)
        least = -(2**31) if pa.types.is_signed_integer(low.type) else 0
        if high.min() < least or high.max() >= least + 2**32:
            raise OverflowError(
                f"{self.name} does not fit {low.type}: cast column {self._on!r} to float64, or to decimal128(38, 0)"
            )
        return columns.with_nulls((high << 32).astype(parts.dtype) | (parts & (2**32 - 1)), is_valid)


@ray_keywords(refused={"zero_factory": None})
class AbsMax(_Associative):
    """The greatest absolute value."""

    _LABEL = "abs_max"
    _FUNCTION = "max"

    def states(self, groups: Groups, block: Block) -> list[Column]:
        values = self._numbers(block)
        return [
            self._reduce(
                groups,
                pc.abs_checked(values.cast(pa.int64()) if pa.types.is_signed_integer(values.type) else values),
                "max",
            )
        ]


class Mean(OnColumn):
    """The arithmetic mean."""

    _LABEL = "mean"
    _IGNORES_ORDER = _HAS_PLAIN_STATES = True

    def _terms(self, block: Block) -> Column:
        return as_doubles(self._numbers(block))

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

    def __init__(
        self, on: str | None = None, ddof: int = 1, ignore_nulls: bool = True, alias_name: str | None = None
    ) -> None:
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
        divisors = as_doubles(pc.subtract(groups.reduce(counts, "sum"), self._ddof))
        return pc.sqrt(pc.divide(total, pc.if_else(pc.greater(divisors, 0), divisors, float("nan"))))


if not TYPE_CHECKING:  # A type checker would accept every name.
    __getattr__ = partial(_earlier_names.find, __name__)
