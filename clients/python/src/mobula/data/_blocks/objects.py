"""Compares pickled objects without running their code."""

from __future__ import annotations

import io
import pickle
from typing import NoReturn


class _PlainUnpickler(pickle.Unpickler):
    """Loads only numbers, texts, bytes and the built-in containers."""

    def find_class(self, module: str, name: str) -> NoReturn:
        raise pickle.UnpicklingError(name)


def equality_key(pickled: bytes) -> bytes:
    """Returns bytes that are equal for equal values of the built-in types. For other objects it returns the pickle.

    A pickle also depends on the order of dicts and sets, and on which parts of a value are the same object.
    """
    try:
        return _text(_PlainUnpickler(io.BytesIO(pickled)).load()).encode()
    except (pickle.UnpicklingError, RecursionError, ValueError):  # Python refuses to print a huge integer.
        return pickled


def _text(value: object) -> str:
    if isinstance(value, list | tuple):
        return f"{type(value).__name__}({','.join(map(_text, value))})"
    if isinstance(value, dict | set | frozenset):
        members = value.items() if isinstance(value, dict) else value
        return f"{type(value).__name__}({','.join(sorted(map(_text, members)))})"
    return repr(value + 0.0 if isinstance(value, float) else value)
