"""Keeps null and NaN apart while a column of floats passes through NumPy or pandas, which have only NaN for both.

A NaN has spare bits, which copying, arithmetic and conversions between widths preserve. The kind of value that a format
would lose is given a bit pattern of its own, as R does for NA: null in a NumPy batch, and NaN in a DataFrame.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from mobula.data._lazy import np

if TYPE_CHECKING:
    from mobula.data._blocks.columns import Array

NULL = 0b1101010101
NAN = 0b1010101010
"""The first ten bits of the fraction, which is all that the narrowest float has. The first bit makes the NaN quiet."""


def _bits(values: Array, mark: int) -> tuple[Array, Any]:
    """Returns the bits of floats, and those of the NaN with a mark."""
    unsigned: np.dtype[Any] = np.dtype(f"u{values.itemsize}")
    layout = np.finfo(values.dtype)
    return values.view(unsigned), unsigned.type(
        (((1 << layout.nexp) - 1) << layout.nmant) | (mark << (layout.nmant - 10))
    )


def marked(values: Array, where: Array, mark: int) -> Array:
    """Returns a copy of floats that has a marked NaN in some places."""
    values = values.copy()
    bits, pattern = _bits(values, mark)
    bits[where] = pattern
    return values


def has_mark(values: Array, mark: int) -> Array:
    """Returns where floats have a NaN with a mark, of either sign."""
    bits, pattern = _bits(values, mark)
    found: Array = (bits & (np.iinfo(bits.dtype).max >> 1)) == pattern
    return found
