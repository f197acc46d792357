"""The operators of expressions, as calls of Arrow's functions for columns and scalars."""

from __future__ import annotations

import functools
from typing import Any

from mobula.data._blocks import decimals
from mobula.data._blocks.columns import Column
from mobula.data._lazy import pa, pc


def add(left: Column, right: Column) -> Column:
    """Adds numbers, or joins texts."""
    if all(value.type in (pa.string(), pa.large_string()) for value in (left, right)):
        return pc.binary_join_element_wise(left, right.cast(left.type), pa.scalar("", left.type))
    return pc.add_checked(left, right)


def subtract(left: Column, right: Column) -> Column:
    """Subtracts. An overflow of integers is an error."""
    return pc.subtract_checked(left, right)


def multiply(left: Column, right: Column) -> Column:
    """Multiplies. An overflow of integers is an error."""
    return pc.multiply_checked(left, right)


def cast(values: Column, *args: Any, **options: Any) -> Column:
    """Is Arrow's cast, but it gives the nearest float for a decimal."""
    result = pc.cast(values, *args, **options)
    if pa.types.is_decimal(values.type) and pa.types.is_floating(result.type):
        return decimals.to_floats(values).cast(result.type)
    return result


def checked(kernel: str, *values: Column, **options: Any) -> Column:
    """Calls one of Arrow's functions so that integers raise an error instead of wrapping around.

    Floats give infinity or NaN.
    """
    return pc.call_function(
        f"{kernel}_checked" if all(pa.types.is_integer(value.type) for value in values) else kernel,
        list(values),
        **options,
    )


divide = functools.partial(checked, "divide")


def negate(values: Column, *args: Any, **options: Any) -> Column:
    """Negates. Unsigned integers become signed."""
    return checked(
        "negate", values.cast(pa.int64()) if pa.types.is_unsigned_integer(values.type) else values, *args, **options
    )


def floor_divide(left: Column, right: Column) -> Column:
    """Divides, and rounds integers toward zero and other numbers down."""
    quotient = divide(left, right)
    return quotient if pa.types.is_integer(quotient.type) else pc.floor(quotient)


def remainder(left: Column, right: Column) -> Column:
    """Returns the remainder of `floor_divide`."""
    return pc.subtract(left, pc.multiply(floor_divide(left, right), right))


def _logical(kernel: str, *values: Column) -> Column:
    return pc.call_function(
        kernel, [value.cast(pa.bool_()) if pa.types.is_null(value.type) else value for value in values]
    )


logical_and = functools.partial(_logical, "and_kleene")
logical_or = functools.partial(_logical, "or_kleene")
