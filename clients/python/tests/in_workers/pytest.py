"""What ``import pytest`` finds in the workers of tests.

A worker imports a test module to find its functions and classes. Importing pytest would take longer than starting the
node and the worker together. Marks and fixtures mean nothing in a worker, so they do nothing here. Any other name
imports the real pytest.
"""

from __future__ import annotations

import importlib
import os
import sys
import threading
from typing import Any


class _Ignored:
    """A decorator that changes nothing, with or without arguments. Each of its attributes is such a decorator too."""

    def __getattr__(self, name: str) -> _Ignored:
        return self

    def __call__(self, *args: Any, **options: Any) -> Any:
        return args[0] if len(args) == 1 and callable(args[0]) and not options else self


fixture = mark = param = _Ignored()
_replacing = threading.Lock()


def importorskip(name: str, **_: Any) -> Any:
    """Imports a module. The driver has already found it."""
    return importlib.import_module(name)


def __getattr__(name: str) -> Any:
    if name.startswith("__"):
        raise AttributeError(name)
    with _replacing:
        if sys.modules["pytest"].__file__ == __file__:
            sys.path[:] = [entry for entry in sys.path if entry != os.path.dirname(__file__)]
            del sys.modules["pytest"]
        real = importlib.import_module("pytest")
    return getattr(real, name)
