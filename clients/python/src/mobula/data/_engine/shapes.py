"""What is known about an expression without evaluating it."""

from __future__ import annotations

import datetime
import decimal
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from mobula.data._engine.conditions import Comparison, Condition, Operator, all_of, any_of
from mobula.data._engine.effects import Assigns, Filters

_PLAIN_TYPES = (bool, int, float, decimal.Decimal, str, bytes, datetime.date, datetime.datetime)
_MIRRORED: dict[str, Operator] = {"==": "==", "!=": "!=", "<": ">", "<=": ">=", ">": "<", ">=": "<="}
_NEGATED: dict[Operator, Operator] = {"==": "!=", "!=": "==", "is_null": "is_not_null", "is_not_null": "is_null"}
"""The other comparisons are missing because all of them are false for NaN, so none is the negation of another."""


@dataclass(frozen=True, slots=True)
class Shape:
    """The facts about an expression. By default nothing is known.

    Attributes:
        reads: its columns, or None if it may read any.
        is_pure: its value depends on nothing but the row, and it runs none of the program's code.
        column: the name of the column, if the expression is a single column.
        constant: the value, if the expression is a constant that a `Comparison` can have.
        if_true: a condition that holds for each row for which the expression is true.
        if_false: a condition that holds for each row for which the expression is false.
    """

    reads: frozenset[str] | None = None
    is_pure: bool = False
    column: str | None = None
    constant: object = None
    if_true: Condition | None = None
    if_false: Condition | None = None


def _is_plain(value: object) -> bool:
    return type(value) in _PLAIN_TYPES and value == value


def of_column(name: str) -> Shape:
    """Returns the shape of a column."""
    return Shape(frozenset([name]), True, column=name)


def of_constant(value: object) -> Shape:
    """Returns the shape of a literal."""
    return Shape(frozenset(), True, constant=value if _is_plain(value) else None)


def of_function(operands: Iterable[Shape], *, is_pure: bool = True) -> Shape:
    """Returns the shape of any function of some operands."""
    reads: frozenset[str] = frozenset()
    for each in operands:
        if each.reads is None:
            return Shape()
        reads |= each.reads
        is_pure = is_pure and each.is_pure
    return Shape(reads, is_pure)


def _deciding(operands: Sequence[Shape], if_true: Condition | None, if_false: Condition | None) -> Shape:
    shape = of_function(operands)
    return Shape(shape.reads, shape.is_pure, if_true=if_true, if_false=if_false)


def of_test(operand: Shape, operator: Operator, value: object = None) -> Shape:
    """Returns the shape of a comparison of an operand with a constant, or of a test for null."""
    if operand.column is None:
        return of_function([operand])
    opposite = Comparison(operand.column, _NEGATED[operator], value) if operator in _NEGATED else None
    return _deciding([operand], Comparison(operand.column, operator, value), opposite)


def of_membership(operand: Shape, members: Sequence[object]) -> Shape:
    """Returns the shape of ``is_in``."""
    # Members of several types are converted to one, which may change their values.
    is_plain = len(set(map(type, members))) == 1 and all(map(_is_plain, members))
    return of_test(operand, "in", tuple(members)) if is_plain else of_function([operand])


def of_negation(operand: Shape) -> Shape:
    """Returns the shape of ``~``."""
    return _deciding([operand], operand.if_false, operand.if_true)


def of_operator(symbol: str, left: Shape, right: Shape) -> Shape:
    """Returns the shape of a binary operator."""
    if symbol == "&":
        return _deciding([left, right], all_of(left.if_true, right.if_true), any_of(left.if_false, right.if_false))
    if symbol == "|":
        return _deciding([left, right], any_of(left.if_true, right.if_true), all_of(left.if_false, right.if_false))
    if symbol in _MIRRORED and left.constant is not None:
        return of_test(right, _MIRRORED[symbol], left.constant)
    if symbol in _MIRRORED and right.constant is not None:
        return of_test(left, _MIRRORED[_MIRRORED[symbol]], right.constant)
    return of_function([left, right])


def filtering(shape: Shape) -> Filters | None:
    """Returns the effect of a filter by an expression."""
    return None if shape.reads is None else Filters(shape.reads, shape.is_pure, shape.if_true)


def assigning(shapes: Mapping[str, Shape]) -> Assigns | None:
    """Returns the effect of setting columns to expressions."""
    shape = of_function(shapes.values())
    return None if shape.reads is None else Assigns(tuple(shapes), shape.reads, shape.is_pure)
