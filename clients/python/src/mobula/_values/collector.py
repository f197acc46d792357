"""Defers Python's cyclic garbage collector while a large value is decoded.

Decoding creates many containers and no garbage, but the collector would run for every 700 of them. This module raises
the collector's threshold instead of disabling it. So it never changes `gc.isenabled`, and it can tell if user code or
another thread has set a threshold meanwhile.
"""

from __future__ import annotations

import gc
import os
import threading
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")

RAISED = 1_000_003
"""The threshold during decoding. It is a number that a program is unlikely to choose."""

_usual = gc.get_threshold()[0]


class _Thread(threading.local):
    deferring = False


_thread = _Thread()


def deferred(decode: Callable[[], T]) -> T:
    """Returns the result of decode, and defers the collector meanwhile.

    If threads overlap, the first that returns restores the threshold.
    """
    global _usual
    if _thread.deferring:
        return decode()
    try:
        _thread.deferring = True
        threshold = gc.get_threshold()[0]
        if 0 < threshold < RAISED:  # 0 turns the collector off
            _usual = threshold
            gc.set_threshold(RAISED)
        return decode()
    finally:
        _thread.deferring = False
        try:
            _restore()
        except BaseException:  # a signal handler raised the exception
            _restore()
            raise


def _restore() -> None:
    if gc.get_threshold()[0] == RAISED:
        gc.set_threshold(_usual)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_restore)  # the decoding thread does not exist in the child
