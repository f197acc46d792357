"""Gives a constant the type of the column that it is compared with.

Arrow converts both sides of a comparison to a common type, which rounds some values and refuses others. Here the column
keeps its type, and the constant is replaced by the neighbouring value of that type that selects the same rows.

Integers, decimals and times are compared exactly. A float stands for its shortest decimal form, as a literal does in
SQL, so 19.99 equals the decimal 19.99. For a column of floats, a constant is rounded to the column's type, unless that
would turn it into zero or infinity.
"""

from __future__ import annotations

import contextlib
import datetime
import math
import struct
from collections.abc import Iterable
from decimal import Decimal
from fractions import Fraction
from typing import Any, Literal, NamedTuple

from mobula.data._blocks import columns
from mobula.data._blocks.columns import Column
from mobula.data._lazy import np, pa

MIRRORED = {
    "equal": "equal",
    "not_equal": "not_equal",
    "less": "greater",
    "less_equal": "greater_equal",
    "greater": "less",
    "greater_equal": "less_equal",
}
"""Each comparison of Arrow, and the comparison that gives the same result if the operands are swapped."""

_NANOSECONDS = {"s": 10**9, "ms": 10**6, "us": 10**3, "ns": 1}
_DAY_NANOSECONDS = 86_400 * 10**9
_FLOAT_FORMATS = {16: "e", 32: "f", 64: "d"}
_UTC_NAMES = ("UTC", "Etc/UTC", "+00:00", "Z")

_Family = Literal["number", "instant", "time of day", "duration"]


class _Grid(NamedTuple):
    """The values of an exact type, which are the integers from ``least`` to ``most`` times ``step``.

    The step of a temporal type is in nanoseconds.
    """

    family: _Family
    step: int | Fraction
    least: int
    most: int


class _Neighbours(NamedTuple):
    """The stored forms of the nearest values of a type that are not above, and not below, a constant.

    None means that the type has no such value.
    """

    below: float | None
    above: float | None

    def is_exact(self) -> bool:
        return self.below is not None and self.below == self.above


def scalar(value: object) -> pa.Scalar:
    """Is ``pyarrow.scalar``, but it keeps nanoseconds, and takes integers beyond ``int64`` and NumPy's days."""
    if isinstance(value, int) and not -(2**63) <= value < 2**63:
        return pa.scalar(value, pa.uint64()) if 0 <= value < 2**64 else pa.scalar(Decimal(value))
    if isinstance(value, Decimal) and not value.is_finite():
        return pa.scalar(float(value))
    if isinstance(value, datetime.datetime | datetime.timedelta):
        return columns.inferred([value], False)[0]
    is_day = isinstance(value, np.datetime64) and np.datetime_data(value.dtype)[0] == "D"
    return pa.array(np.array([value]))[0] if is_day else pa.scalar(value)


def is_number(kind: pa.DataType) -> bool:
    """Reports whether a type has integers, decimals or floats."""
    return bool(pa.types.is_integer(kind) or pa.types.is_decimal(kind) or pa.types.is_floating(kind))


def have_one_clock(first: pa.DataType, second: pa.DataType) -> bool:
    """Reports whether the values of two types can be compared without guessing a time zone.

    A time without a zone is comparable with a time in UTC, but not with a time in another zone.
    """
    if not (pa.types.is_timestamp(first) and pa.types.is_timestamp(second)):
        return True
    return (first.tz is None) == (second.tz is None) or (first.tz or second.tz) in _UTC_NAMES


def comparison(kernel: str, constant: object, kind: pa.DataType) -> tuple[str, pa.Scalar] | None:
    """Returns a comparison with a value of a column's type that has the result of the comparison with a constant.

    It returns None unless the column and the constant are both numbers, or both times of one sort.

    Args:
        kernel: a key of `MIRRORED`. The column is its first operand.
        constant: a Python value or a scalar of Arrow.
        kind: the type of the column.
    """
    if (near := _neighbours(constant, kind)) is None:
        return None
    if kernel in ("equal", "not_equal"):
        chosen = near.below if near.is_exact() else None
        is_always_true = kernel == "not_equal"
    else:
        chosen = near.above if kernel in ("less", "greater_equal") else near.below
        is_always_true = kernel in ("less", "greater") and near != (None, None)
    if chosen is not None:
        return kernel, _column([chosen], kind)[0]
    # All values give the same result, but null must still give null.
    if (grid := _grid(kind)) is None:
        return kernel, _column([math.nan], kind)[0]
    return "greater_equal" if is_always_true else "less", _column([grid.least], kind)[0]


def members(constants: Iterable[Any], kind: pa.DataType) -> Column | None:
    """Returns the values of a type that equal one of some constants. Null and NaN are kept.

    It returns None if `comparison` does so for one of the constants.
    """
    if _grid(kind) is None and not pa.types.is_floating(kind):
        return None
    if isinstance(constants, pa.Array) and (converted := _at_once(constants, kind)) is not None:
        return converted
    found: list[float] = []
    has_null = False
    for each in constants:
        if each is None or (isinstance(each, pa.Scalar) and not each.is_valid):
            has_null = True
        elif (near := _neighbours(each, kind)) is None:
            return None
        elif near.below is not None and near.is_exact():
            found.append(near.below)
        elif near == (None, None) and pa.types.is_floating(kind):
            found.append(math.nan)
    return pa.concat_arrays([_column(found, kind), pa.nulls(int(has_null), kind)])


def _at_once(constants: Column, kind: pa.DataType) -> Column | None:
    """Is `members` for the common long lists, which Arrow converts exactly. It returns None for others."""
    if constants.type == kind:
        return constants
    if pa.types.is_integer(constants.type) and is_number(kind) and not pa.types.is_float16(kind):
        with contextlib.suppress(pa.ArrowInvalid):
            return constants.cast(kind)
    return None


def typed(number: Any) -> Decimal:
    """Returns a float of Python or NumPy as the decimal that a program would have typed for it."""
    return Decimal(repr(float(number)) if isinstance(number, float) else str(number))


def rounded(number: Any, bits: int) -> float:
    """Returns the nearest float of a width. It is infinite for a number beyond the range of those floats."""
    try:
        (nearest,) = struct.unpack(_FLOAT_FORMATS[bits], struct.pack(_FLOAT_FORMATS[bits], float(number)))
    except OverflowError:
        return math.inf if number > 0 else -math.inf
    return float(nearest)


def _grid(kind: pa.DataType) -> _Grid | None:
    if pa.types.is_decimal(kind):
        return _Grid("number", Fraction(10) ** -kind.scale, 1 - 10**kind.precision, 10**kind.precision - 1)
    if pa.types.is_unsigned_integer(kind):
        return _Grid("number", 1, 0, 2**kind.bit_width - 1)
    family: _Family
    if pa.types.is_integer(kind):
        family, step = "number", 1
    elif pa.types.is_date(kind):
        family, step = "instant", _DAY_NANOSECONDS if pa.types.is_date32(kind) else _NANOSECONDS["ms"]
    elif pa.types.is_timestamp(kind):
        family, step = "instant", _NANOSECONDS[kind.unit]
    elif pa.types.is_time(kind) or pa.types.is_duration(kind):
        family, step = "time of day" if pa.types.is_time(kind) else "duration", _NANOSECONDS[kind.unit]
    else:
        return None
    return _Grid(family, step, -(2 ** (kind.bit_width - 1)), 2 ** (kind.bit_width - 1) - 1)


def _neighbours(constant: object, kind: pa.DataType) -> _Neighbours | None:
    grid = _grid(kind)
    if grid is not None and grid.family != "number":
        nanoseconds = _nanoseconds(constant, kind, grid.family)
        return None if nanoseconds is None else _on_grid(nanoseconds, grid)
    if not is_number(kind) or (number := _number(constant)) is None:
        return None
    if number.is_nan() if isinstance(number, Decimal) else number != number:
        return _Neighbours(None, None)
    if grid is None:
        return _among_floats(number, kind.bit_width)
    if number in (math.inf, -math.inf):
        return _Neighbours(grid.most, None) if number > 0 else _Neighbours(None, grid.least)
    if not isinstance(number, int | Decimal):
        # The shortest form of a large float, such as 2.0**63, is a different integer.
        number = typed(number) if pa.types.is_decimal(kind) else float(number)
    return _on_grid(number if isinstance(number, int) else Fraction(number), grid)


def _number(constant: Any) -> Any:
    """Returns an int, a Decimal, or a float of Python or NumPy. It returns None for a constant that is no number."""
    if isinstance(constant, pa.Scalar):
        if not constant.is_valid or not is_number(constant.type):
            return None
        is_narrow = pa.types.is_floating(constant.type) and constant.type.bit_width < 64
        return columns.to_numpy(pa.repeat(constant, 1))[0] if is_narrow else constant.as_py()
    if isinstance(constant, bool | np.timedelta64):
        return None
    if isinstance(constant, int | np.integer):
        return int(constant)
    return constant if isinstance(constant, float | Decimal | np.floating) else None


def _nanoseconds(constant: Any, kind: pa.DataType, family: _Family) -> int | None:
    """Returns a temporal constant in nanoseconds, or None if it cannot be compared with a type.

    A date stands for its first instant in UTC.
    """
    if isinstance(constant, datetime.date | datetime.time | datetime.timedelta | np.datetime64 | np.timedelta64):
        constant = scalar(constant)
    if not isinstance(constant, pa.Scalar) or not constant.is_valid or not have_one_clock(constant.type, kind):
        return None
    if (grid := _grid(constant.type)) is None or grid.family != family:
        return None
    return int(constant.cast(f"int{constant.type.bit_width}").as_py() * grid.step)


def _on_grid(value: int | Fraction, grid: _Grid) -> _Neighbours:
    below, above = value // grid.step, -(-value // grid.step)
    return _Neighbours(
        min(below, grid.most) if below >= grid.least else None, max(above, grid.least) if above <= grid.most else None
    )


def _among_floats(number: Any, bits: int) -> _Neighbours:
    nearest = rounded(number, bits)
    if nearest == number or (nearest and math.isfinite(nearest)):
        return _Neighbours(nearest, nearest)
    limits = np.finfo(f"float{bits}")
    other = float(limits.max if nearest else limits.smallest_subnormal) * (1 if number > 0 else -1)
    return _Neighbours(min(nearest, other), max(nearest, other))


def _column(stored: list[Any], kind: pa.DataType) -> Column:
    """Returns a column from the stored forms of its values."""
    if pa.types.is_floating(kind):
        data = struct.pack(f"{len(stored)}{_FLOAT_FORMATS[kind.bit_width]}", *stored)
    else:
        width, is_signed = kind.byte_width, not pa.types.is_unsigned_integer(kind)
        data = b"".join(each.to_bytes(width, "little", signed=is_signed) for each in stored)
    return pa.Array.from_buffers(kind, len(stored), [None, pa.py_buffer(data)])
