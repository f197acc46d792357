"""A lock that a `with` statement never leaves held after an interrupt.

Python 3.14 checks for signals after it has called an `__enter__` that is written in C, and before the block is
protected. An exception from a signal handler at that point leaves a `threading.Lock` held for ever. Earlier versions
make no check there, so they use `threading.Lock`.
"""

from __future__ import annotations

import sys
import threading
from typing import TYPE_CHECKING

__all__ = ["Lock"]


class _InterruptSafeLock:
    """Wraps a `threading.Lock`.

    Python does not check for signals when a Python function returns, so `__enter__` is written in Python.

    The other methods are those of the wrapped lock, because Python does check for signals when a Python function
    starts.
    """

    __slots__ = ("__exit__", "_acquisitions", "acquire", "locked", "release")

    def __init__(self) -> None:
        lock = threading.Lock()
        self.acquire = lock.acquire
        self.release = lock.release
        self.locked = lock.locked
        self.__exit__ = lock.__exit__
        self._acquisitions = iter(lock.acquire, False)

    def __enter__(self) -> None:
        # Python checks for signals after a call of acquire, but not after a step of an iterator.
        for _ in self._acquisitions:
            return


if TYPE_CHECKING or sys.version_info < (3, 14):
    from threading import Lock
else:
    Lock = _InterruptSafeLock
