"""Decides by its path whether a file can have a row that meets a condition."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from mobula.data._blocks import unify
from mobula.data._engine.conditions import Bounds, Condition, may_hold
from mobula.data._lazy import pa


def is_comparable(kind: pa.DataType) -> bool:
    """Reports whether the values of a type become Python objects that a `Comparison` may have."""
    return bool(
        pa.types.is_integer(kind)
        or pa.types.is_decimal(kind)
        or pa.types.is_timestamp(kind)
        or kind in (pa.bool_(), pa.float32(), pa.float64(), pa.date32())
        or kind in (pa.string(), pa.large_string(), pa.binary(), pa.large_binary())
    )


def constant_bounds(name: str, value: object, kind: pa.DataType) -> Bounds:
    """Returns the bounds of a column of some type that a path fills with one value, which may be None."""
    if value is None:
        return Bounds.of_constant(None)
    if not is_comparable(kind):
        return Bounds()
    try:
        return Bounds.of_constant(unify.convert(name, pa.repeat(value, 1), kind)[0].as_py())
    except (ValueError, OverflowError):  # The task that reads the file reports the error.
        return Bounds()


def path_may_match(
    condition: Condition, schema: pa.Schema, constants: Mapping[str, object], stored: Collection[str]
) -> bool:
    """Reports whether a file may have a row that meets a condition.

    Args:
        condition: what a row must meet.
        schema: the columns of the dataset.
        constants: the columns that the file's path gives.
        stored: the columns that the file itself may have. Any other column is null, unless the path gives it.
    """

    def bounds_of(name: str) -> Bounds:
        if name not in schema.names or is_stored(name, constants, stored):
            return Bounds()
        return constant_bounds(name, constants.get(name), schema.field(name).type)

    return may_hold(condition, bounds_of)


def is_stored(name: str, constants: Mapping[str, object], stored: Collection[str]) -> bool:
    """Reports whether the values of a column come from the file. Only the column "path" replaces a stored column."""
    return name in stored and not (name == "path" and name in constants)
