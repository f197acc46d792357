"""Serialises a value in the format of arguments and results. Unlike a plain pickle, it may hold refs and handles."""

from mobula._values import pack, unpack
from mobula._values.packed import ID_BYTES, Packed

__all__ = ["ID_BYTES", "Packed", "pack", "unpack"]
