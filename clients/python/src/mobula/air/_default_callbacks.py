"""The callbacks that an environment variable adds to every run."""

from __future__ import annotations

import importlib
import os
import warnings
from typing import TypeVar

T = TypeVar("T")


def from_variable(variable: str, base: type[T]) -> list[T]:
    """Returns an instance of each ``module.Class`` in a variable's list.

    A class that cannot be used gives a warning instead of an error. This keeps such programs compatible with versions
    that ignore the variable.
    """
    callbacks: list[T] = []
    for path in filter(None, map(str.strip, os.environ.get(variable, "").split(","))):
        module, _, name = path.rpartition(".")
        try:
            kind = getattr(importlib.import_module(module), name)
            if not issubclass(kind, base):
                raise TypeError(f"it is not a subclass of {base.__name__}")
            callbacks.append(kind())
        except Exception as e:  # The module and the constructor may raise anything.
            warnings.warn(f"{path} in {variable} has no effect ({type(e).__name__}: {e}).", stacklevel=2)
    return callbacks
