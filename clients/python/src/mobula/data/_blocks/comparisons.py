"""Compares columns with each other, with constants, and with sets of constants."""

from __future__ import annotations

import datetime
from collections.abc import Sequence
from decimal import Decimal

from mobula.data._blocks import categories, columns, constants, decimals
from mobula.data._blocks.columns import Column
from mobula.data._blocks.keys import normalized
from mobula.data._lazy import np, pa, pc


def compare(kernel: str, left: Column, right: Column) -> Column:
    """Calls a comparison of Arrow, such as "less", for two columns or scalars. A scalar counts as a constant."""
    if isinstance(right, pa.Scalar):
        if (result := _with_constant(kernel, left, right)) is not None:
            return result
    elif isinstance(left, pa.Scalar):
        return compare(constants.MIRRORED[kernel], right, left)
    return pc.call_function(kernel, _comparable(supported(left), supported(right)))


def compare_with_number(values: Column, kernel: str, number: int | Decimal) -> Column:
    """Is `compare` for a number that has more digits than any type of Arrow."""
    if (result := _with_constant(kernel, values, number)) is None:
        raise pa.ArrowTypeError(f"{values.type} is not a type of numbers")
    return result


def compare_in_order(text: str, kernel: str, left: Column, right: Column) -> Column:
    """Is `compare`, but if one side has ordered categories, both sides are compared by that order."""
    ordered = [
        side
        for side in (left, right)
        if categories.is_ordered(side.type) and not isinstance(side, pa.Scalar) and side.null_count < len(side)
    ]
    plain = [side if isinstance(side, pa.Scalar) else columns.decoded(side) for side in (left, right)]
    if not ordered:
        return compare(kernel, *plain)
    labels = categories.merged([each.cast(ordered[0].type.value_type) for each in categories.lists_of(ordered)])
    if labels is None:
        raise TypeError(f"{text} compares ordered categories that have different orders")
    is_measured = pa.types.is_primitive(labels.type) or pa.types.is_decimal(labels.type)
    if is_measured and labels.equals(labels.sort()):  # numbers or times in their own order
        return compare(kernel, *plain)
    places = [pc.index_in(side, labels) for side in plain]
    if all(pc.is_null(side).equals(pc.is_null(place)) for side, place in zip(plain, places, strict=True)):
        return pc.call_function(kernel, places)
    raise TypeError(f"{text} compares ordered categories with a value that is not one of them")


def _with_constant(kernel: str, values: Column, constant: object) -> Column | None:
    if (fitted := constants.comparison(kernel, constant, values.type)) is None:
        return None
    return pc.call_function(fitted[0], [supported(values), supported(fitted[1])])


def supported(values: Column) -> Column:
    """Returns numbers in a type that Arrow's comparisons and hash tables take."""
    return values.cast(pa.float32()) if pa.types.is_float16(values.type) else decimals.widened(values)


def _comparable(left: Column, right: Column) -> list[Column]:
    """Returns two columns in types for which Arrow finds a common type that holds their values."""
    sides = list(decimals.beside_floats(left, right))
    kinds = [side.type for side in sides]
    if kinds[0] == kinds[1]:
        return sides
    if decimals.are_exact_operands(*kinds):
        scale = max(getattr(kind, "scale", 0) for kind in kinds)
        whole = max(getattr(kind, "precision", 20) - getattr(kind, "scale", 0) for kind in kinds)
        return [side.cast(pa.decimal256(76, scale)) for side in sides] if whole + scale > 38 else sides
    if pa.uint64() in kinds and any(map(pa.types.is_signed_integer, kinds)):
        return [side.cast(pa.decimal128(20, 0)) for side in sides]
    if not constants.have_one_clock(*kinds):
        raise pa.ArrowTypeError("only one side has a time zone")
    if all(map(pa.types.is_timestamp, kinds)):
        return [side.cast(pa.timestamp(side.type.unit)) for side in sides]
    return sides


class Members:
    """The constants of ``is_in``. They are converted once for each type of column."""

    def __init__(self, values: Sequence[object]) -> None:
        # Arrow would convert numbers or times of several types to one type, which may change their values.
        self._given: Column = values if _may_be_changed(values) else columns.inferred(values, False)
        self._fitted: dict[pa.DataType, Column | None] = {}

    def __getstate__(self) -> dict[str, object]:
        return {"_given": self._given, "_fitted": {}}

    def contain(self, values: Column) -> Column:
        """Returns for each value whether it equals a member. Null and NaN equal themselves."""
        if pa.types.is_null(values.type):
            return pc.is_in(values, pa.nulls(int(self._has_null())))
        if values.type not in self._fitted:
            self._fitted[values.type] = self._fit(values.type)
        if (members := self._fitted[values.type]) is None:  # Arrow parses texts, and refuses most other types.
            members = self._given if isinstance(self._given, pa.Array) else _as_array(self._given)
        return pc.is_in(normalized(supported(values)), normalized(supported(members)))

    def _has_null(self) -> bool:
        given = self._given
        return bool(given.null_count) if isinstance(given, pa.Array) else any(each is None for each in given)

    def _fit(self, kind: pa.DataType) -> Column | None:
        given = self._given
        if isinstance(given, pa.Array) and given.null_count == len(given):
            return pa.nulls(len(given), kind)
        return constants.members(given, kind)


def is_in(values: Column, members: Column) -> Column:
    """Is `Members.contain` for the pickled expressions of earlier versions, which have their members as an array."""
    return Members(members.to_pylist()).contain(values)


def _may_be_changed(values: Sequence[object]) -> bool:
    """Reports whether some constants are numbers or instants, and an array of Arrow may not hold them as they are."""
    kinds = set(map(type, values)) - {type(None)}
    if all(issubclass(kind, int | float | Decimal | np.number) and kind is not bool for kind in kinds):
        if kinds == {int}:
            return not all(-(2**63) <= each < 2**63 for each in values if isinstance(each, int))
        return len(kinds) > 1 or kinds == {Decimal}
    if not all(issubclass(kind, datetime.date) for kind in kinds):
        return False
    return len(kinds) > 1 or len({getattr(each, "tzinfo", None) for each in values if each is not None}) > 1


def _as_array(values: Sequence[object]) -> Column:
    """Returns constants of several types as an array, for a column with which `constants` does not compare them."""
    if any(isinstance(each, datetime.date) for each in values):
        raise pa.ArrowTypeError("the times cannot be compared with the column")
    try:
        return pa.array(values)
    except (pa.ArrowInvalid, OverflowError) as error:
        raise pa.ArrowTypeError(str(error)) from None
