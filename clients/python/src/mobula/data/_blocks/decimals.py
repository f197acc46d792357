"""Arithmetic of decimals, and their conversion to floats.

Arrow gives a result enough digits for any values of the operands' types, and fails if the result's type has no room for
so many. Such a result gets the type that `_result_type` chooses, and only a value that does not fit is an error.
"""

from __future__ import annotations

import decimal
from collections.abc import Callable

from mobula.data._blocks import columns
from mobula.data._blocks.columns import Array, Column
from mobula.data._lazy import np, pa, pc

_DIGITS_128 = 38
_DIGITS_256 = 76
_SCALE_128_MAX = 24
"""A greater scale would leave a decimal128 fewer than 14 digits before the point."""
_SCALE_MAX = 38
"""A product is rounded to this scale, which leaves a decimal256 as many digits before the point."""
_FLOAT_POWER_MAX = 22
"""The greatest power of ten that a float of 64 bits holds exactly."""

_CONTEXT = decimal.Context(prec=3 * _DIGITS_256, rounding=decimal.ROUND_HALF_EVEN)


def _floor_divide(left: decimal.Decimal, right: decimal.Decimal) -> decimal.Decimal:
    if not right:
        raise pa.ArrowInvalid("Divide by zero")
    return _CONTEXT.divide(left, right).to_integral_value(decimal.ROUND_FLOOR)


_IN_PYTHON: dict[str, Callable[[decimal.Decimal, decimal.Decimal], decimal.Decimal]] = {
    "+": _CONTEXT.add,
    "-": _CONTEXT.subtract,
    "*": _CONTEXT.multiply,
    "//": _floor_divide,
    "%": lambda left, right: _CONTEXT.subtract(left, _CONTEXT.multiply(_floor_divide(left, right), right)),
}


def widened(values: Column) -> Column:
    """Returns decimals of 32 or 64 bits with 128 bits, because Arrow has few functions for them.

    It returns any other column or scalar as it is.
    """
    kind = values.type
    is_narrow = pa.types.is_decimal(kind) and kind.bit_width < 128
    return values.cast(pa.decimal128(kind.precision, kind.scale)) if is_narrow else values


def unscaled(values: Column) -> Array | None:
    """Returns decimals without their point as ``int64``, or None if one does not fit. A null gives any number."""
    array = columns.whole(widened(values))
    count = array.type.byte_width // 8
    if not len(array):
        return np.zeros(0, np.int64)
    words = np.frombuffer(array.buffers()[1], np.int64, count * len(array), 8 * count * array.offset).reshape(-1, count)
    lowest: Array = np.ascontiguousarray(words[:, 0])
    return lowest if (words[:, 1:] == (lowest >> 63)[:, None]).all() else None


def from_unscaled(integers: Column, kind: pa.DataType) -> Column:
    """Returns the decimals of a type that have the digits of a column of ``int64``."""
    make = pa.decimal256 if pa.types.is_decimal256(kind) else pa.decimal128
    return columns.whole(integers).cast(make(_DIGITS_128, 0)).view(kind)


def may_overflow(values: Column) -> bool:
    """Reports whether a sum of some of a column's decimals may have more digits than Arrow's sum can hold."""
    kind = values.type
    room = (_DIGITS_256 if pa.types.is_decimal256(kind) else _DIGITS_128) - len(str(len(values)))
    return bool(kind.precision > room and whole_digits(values) + kind.scale > room)


def to_floats(values: Column) -> Column:
    """Returns the nearest float of 64 bits to each decimal of a column or a scalar.

    Arrow's cast multiplies by an inexact power of ten, so it turns 0.35 into 0.35000000000000003.
    """
    if isinstance(values, pa.Scalar):
        return to_floats(pa.repeat(values, 1))[0]
    integers = unscaled(values) if len(values) and 0 <= values.type.scale <= _FLOAT_POWER_MAX else None
    if integers is None or not -(2**53) <= integers.min() <= integers.max() <= 2**53:
        return values.cast(pa.large_string()).cast(pa.float64())
    floats = integers / float(10**values.type.scale)
    if not values.null_count:
        return columns.to_arrow(floats)
    return columns.with_nulls(floats, columns.to_mask(values.is_valid()))


def as_floats(values: Column) -> Column:
    """Is `to_floats` for decimals, and returns any other column or scalar as it is."""
    return to_floats(values) if pa.types.is_decimal(values.type) else values


def beside_floats(left: Column, right: Column) -> tuple[Column, Column]:
    """Returns two operands. If one has decimals and the other floats, the decimals are converted to floats."""
    if pa.types.is_floating(left.type) or pa.types.is_floating(right.type):
        return as_floats(left), as_floats(right)
    return left, right


def are_exact_operands(left: pa.DataType, right: pa.DataType) -> bool:
    """Reports whether one type has decimals, and the other has decimals or integers."""
    kinds = left, right
    return any(map(pa.types.is_decimal, kinds)) and all(
        pa.types.is_decimal(kind) or pa.types.is_integer(kind) for kind in kinds
    )


def calculate(symbol: str, kernel: Callable[[Column, Column], Column], left: Column, right: Column) -> Column:
    """Applies an operator of arithmetic to two columns or scalars of any types.

    Raises OverflowError if a decimal does not fit the type of the result.

    Args:
        symbol: the operator, as Python writes it.
        kernel: the operator, as a call of Arrow's functions.
        left: the first operand.
        right: the second operand.
    """
    if not are_exact_operands(left.type, right.type):
        return kernel(*beside_floats(left, right))
    if symbol == "**":
        return kernel(as_floats(left), as_floats(right))
    left, right = widened(left), widened(right)
    if _has_room(kernel, left.type, right.type):
        return kernel(left, right)
    if symbol == "/":
        return kernel(*(as_floats(each).cast(pa.float64(), safe=False) for each in (left, right)))
    if isinstance(left, pa.Scalar) and isinstance(right, pa.Scalar):
        return calculate(symbol, kernel, pa.repeat(left, 1), right)[0]
    kind = _result_type(symbol, left.type, right.type)
    result = _by_digits(symbol, kernel, left, right, kind.scale)
    if whole_digits(result) > kind.precision - kind.scale:
        raise _overflow(kind)
    return result.cast(kind)


def _overflow(kind: pa.DataType) -> OverflowError:
    return OverflowError(f'a result does not fit {kind}. Cast an operand to "double", or to a type with a lower scale')


def _has_room(kernel: Callable[[Column, Column], Column], left: pa.DataType, right: pa.DataType) -> bool:
    """Reports whether Arrow has a type for the result of an operator."""
    try:
        kernel(pa.nulls(0, left), pa.nulls(0, right))
    except pa.ArrowInvalid:
        return False
    return True


def _scale(kind: pa.DataType) -> int:
    return max(0, kind.scale) if pa.types.is_decimal(kind) else 0


def _result_type(symbol: str, left: pa.DataType, right: pa.DataType) -> pa.DataType:
    """Returns the type of a result for which Arrow has none. It does not depend on values, so all blocks agree."""
    scale = max(_scale(left), _scale(right))
    if symbol in ("*", "//"):
        scale = min(_scale(left) + _scale(right), _SCALE_MAX) if symbol == "*" else 0
    if scale > _SCALE_128_MAX or 256 in (left.bit_width, right.bit_width):
        return pa.decimal256(_DIGITS_256, scale)
    return pa.decimal128(_DIGITS_128, scale)


def whole_digits(values: Column) -> int:
    """Returns the greatest number of digits that a value has before its point."""
    ends = [values.as_py()] if isinstance(values, pa.Scalar) else pc.min_max(values).as_py().values()
    return max((max(0, decimal.Decimal(end).adjusted() + 1) for end in ends if end), default=0)


def _by_digits(
    symbol: str, kernel: Callable[[Column, Column], Column], left: Column, right: Column, scale: int
) -> Column:
    """Computes a result in types that have only the digits that the values need. At most one operand is a scalar."""
    scales = [_scale(left.type), _scale(right.type)]
    # Arrow's quotient has too few digits to be rounded down if the divisor has the greater scale.
    scales = scales if symbol == "*" else [max(scales)] * 2
    digits = [max(1, whole_digits(each) + own) for each, own in zip((left, right), scales, strict=True)]
    is_rounded = symbol == "*" and sum(scales) > scale
    for make, most in (pa.decimal128, _DIGITS_128), (pa.decimal256, _DIGITS_256):
        if max(digits) <= most and _has_room(kernel, *(kinds := list(map(make, digits, scales)))):
            result = kernel(_cast(left, kinds[0]), _cast(right, kinds[1]))
            return pc.round(result, scale) if is_rounded else result
    return _in_python(symbol, left, right, scale)


def _cast(values: Column, kind: pa.DataType) -> Column:
    # Arrow casts integers only to a type that holds every value of theirs.
    return (values.cast(pa.decimal128(20, 0)) if pa.types.is_integer(values.type) else values).cast(kind)


def _in_python(symbol: str, left: Column, right: Column, scale: int) -> Column:
    """Computes a result whose intermediate values have more digits than any type of Arrow."""
    rows = len(right if isinstance(left, pa.Scalar) else left)
    sides = [[each.as_py()] * rows if isinstance(each, pa.Scalar) else each.to_pylist() for each in (left, right)]
    unit = decimal.Decimal(1).scaleb(-scale)
    results = [
        None if None in pair else _CONTEXT.quantize(_IN_PYTHON[symbol](*map(decimal.Decimal, pair)), unit)
        for pair in zip(*sides, strict=True)
    ]
    kind = pa.decimal256(_DIGITS_256, scale)
    try:
        return pa.array(results, kind)
    except pa.ArrowInvalid:
        raise _overflow(kind) from None
