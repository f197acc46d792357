"""Simple conditions on columns, by which a source may skip rows that a later filter would drop.

A condition has the meaning that it has in an expression. A comparison with null is not true. NaN is unequal to every
value, and neither less nor greater than any. `constants` has the rules for a constant whose type is not the column's.
"""

from __future__ import annotations

import datetime
import decimal
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from fractions import Fraction
from typing import Any, Literal, TypeAlias

from mobula.data._blocks import constants

Operator: TypeAlias = Literal["==", "!=", "<", "<=", ">", ">=", "in", "is_null", "is_not_null"]


@dataclass(frozen=True, slots=True)
class Comparison:
    """A column compared with a constant.

    Attributes:
        value: a bool, int, float, Decimal, str, bytes, date or datetime, which is never NaN and may have another type
            than the column. "in" has a tuple of such values, and the tests for null have None.
    """

    column: str
    operator: Operator
    value: Any = None

    def __str__(self) -> str:
        return f"{self.column} {self.operator}" + ("" if self.value is None else f" {self.value!r}")


@dataclass(frozen=True, slots=True)
class AllOf:
    """All of two or more conditions are true."""

    conditions: tuple[Condition, ...]

    def __str__(self) -> str:
        return f"({' and '.join(map(str, self.conditions))})"


@dataclass(frozen=True, slots=True)
class AnyOf:
    """At least one of two or more conditions is true."""

    conditions: tuple[Condition, ...]

    def __str__(self) -> str:
        return f"({' or '.join(map(str, self.conditions))})"


Condition: TypeAlias = Comparison | AllOf | AnyOf


def comparisons(condition: Condition) -> Iterator[Comparison]:
    """Yields all comparisons of a condition."""
    if isinstance(condition, Comparison):
        yield condition
    else:
        for each in condition.conditions:
            yield from comparisons(each)


def all_of(*conditions: Condition | None) -> Condition | None:
    """Returns the condition that all of these are true. None stands for a condition that every row meets."""
    known = tuple(
        dict.fromkeys(
            each
            for condition in conditions
            if condition is not None
            for each in (condition.conditions if isinstance(condition, AllOf) else [condition])
        )
    )
    return AllOf(known) if len(known) > 1 else next(iter(known), None)


def any_of(*conditions: Condition | None) -> Condition | None:
    """Returns the condition that at least one of these is true. None stands for a condition that every row meets."""
    known = tuple(each for each in conditions if each is not None)
    if len(known) < len(conditions):
        return None
    return AnyOf(known) if len(known) > 1 else next(iter(known), None)


def restricted(condition: Condition, is_usable: Callable[[Comparison], bool]) -> Condition | None:
    """Returns a condition that has only usable comparisons, and that is true wherever the given condition is true.

    It returns None if no comparison remains.
    """
    if isinstance(condition, Comparison):
        return condition if is_usable(condition) else None
    combine = all_of if isinstance(condition, AllOf) else any_of
    return combine(*(restricted(each, is_usable) for each in condition.conditions))


@dataclass(frozen=True, slots=True)
class Bounds:
    """What is known about the values of a column in some rows. By default nothing is known.

    Attributes:
        low: a lower bound of the values, or None if that is unknown. NaN does not count.
        high: an upper bound of the values, or None if that is unknown. NaN does not count.
        has_nulls: False if no row is null.
        has_values: False if every row is null.
    """

    low: Any = None
    high: Any = None
    has_nulls: bool = True
    has_values: bool = True

    @classmethod
    def of_constant(cls, value: object) -> Bounds:
        """Returns the bounds of a column that has one value in all rows, which may be None."""
        return cls(value, value, has_nulls=value is None, has_values=value is not None)


def may_hold(condition: Condition, bounds_of: Callable[[str], Bounds]) -> bool:
    """Reports whether a set of rows may contain a row that meets a condition, given the bounds of each column."""
    if isinstance(condition, Comparison):
        return _may_compare(condition.operator, condition.value, bounds_of(condition.column))
    combine = all if isinstance(condition, AllOf) else any
    return combine(may_hold(each, bounds_of) for each in condition.conditions)


def _may_compare(operator: Operator, value: Any, bounds: Bounds) -> bool:
    if operator == "is_null":
        return bounds.has_nulls
    if operator == "is_not_null" or not bounds.has_values:
        return bounds.has_values
    if operator == "in":
        return any(_may_compare("==", each, bounds) for each in value)
    if not (_are_comparable(bounds.low, value) and _are_comparable(bounds.high, value)):
        return True
    return any(_may_be_between(operator, each, bounds.low, bounds.high) for each in _meanings(value, bounds.low))


def _may_be_between(operator: Operator, value: Any, low: Any, high: Any) -> bool:
    answers = {
        "==": low <= value <= high,
        "!=": isinstance(low, float) or not low == value == high,  # The bounds of floats say nothing about NaN.
        "<": low < value,
        "<=": low <= value,
        ">": high > value,
        ">=": high >= value,
    }
    return bool(answers[operator])


def _meanings(value: Any, bound: Any) -> list[Any]:
    """Returns the values that a constant may stand for in a column. A bound does not show the width of its floats."""
    if isinstance(bound, float):
        # The constant is not rounded if that gives zero or infinity.
        exact = Fraction(value) if isinstance(value, decimal.Decimal) and value.is_finite() else value
        return [exact, *(constants.rounded(value, bits) for bits in (16, 32, 64))]
    return [constants.typed(value) if isinstance(bound, decimal.Decimal) and isinstance(value, float) else value]


def _are_comparable(bound: Any, value: Any) -> bool:
    """Reports whether Python can compare a bound with the `_meanings` of a constant, as an expression would."""
    kinds = {type(bound), type(value)}
    if bound is None or bound != bound:
        return False
    if isinstance(bound, datetime.datetime) and isinstance(value, datetime.datetime):
        # Python compares two times in the same zone by their local time, which goes back when summer time ends.
        return (bound.tzinfo is None) == (value.tzinfo is None) and (
            bound.tzinfo is not value.tzinfo or bound.utcoffset() == value.utcoffset()
        )
    return len(kinds) == 1 or kinds <= {int, float, decimal.Decimal}
