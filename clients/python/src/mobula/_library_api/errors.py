"""Describes the user's errors."""

from mobula._values.errors.text import one_line

__all__ = ["one_line"]
