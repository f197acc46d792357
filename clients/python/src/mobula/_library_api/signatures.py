"""Reads the signatures of the user's functions and classes, also if some of their annotations cannot be evaluated."""

from mobula._annotations import read_signature, read_type_hints

__all__ = ["read_signature", "read_type_hints"]
