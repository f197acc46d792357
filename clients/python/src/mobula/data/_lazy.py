"""NumPy, pandas and PyArrow, each imported when one of its names is first used."""

from __future__ import annotations

import importlib
import sys
from typing import TYPE_CHECKING, Any

__all__ = ["fs", "is_frame", "is_instance", "np", "pa", "pc", "pd"]

from mobula._library_api.extras import missing


class _Module:
    def __init__(self, name: str) -> None:
        self._name = name

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__"):
            raise AttributeError(name)
        try:
            module = importlib.import_module(self._name)
        except ModuleNotFoundError as error:
            raise missing("data", error) from error
        value = vars(self)[name] = getattr(module, name)
        return value

    def __reduce__(self) -> tuple[type, tuple[str]]:
        return _Module, (self._name,)


if TYPE_CHECKING:
    import numpy as np
    import pandas as pd
    import pyarrow as pa
    from pyarrow import fs

    pc: Any  # its functions are made when it is imported, so type checkers do not know them
else:
    np, pd, pa, pc, fs = map(_Module, ("numpy", "pandas", "pyarrow", "pyarrow.compute", "pyarrow.fs"))


def is_instance(value: object, package: str, name: str) -> bool:
    """Reports whether a value is of a class of a package, without importing the package."""
    return isinstance(value, getattr(sys.modules.get(package), name, ()))


def is_frame(value: object) -> bool:
    """Reports whether a value is a DataFrame of pandas."""
    return is_instance(value, "pandas", "DataFrame")
