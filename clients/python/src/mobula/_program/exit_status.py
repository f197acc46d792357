"""Finds the status with which a program exits after a SystemExit.

Python shows that exception neither to ``sys.excepthook`` nor to exit handlers. So this module wraps ``sys.exit``, and
keeps the main module's frame, whose last instruction tells whether the module has run to its end. The status of
``raise SystemExit(...)`` cannot be seen.
"""

from __future__ import annotations

import functools
import sys
import threading
from collections.abc import Callable
from types import FrameType
from typing import Any, NoReturn

_main_frame: FrameType | None = None
_statuses: dict[int, int] = {}  # by the id of each _Request that has not been caught, the oldest first


class _Request:
    """A call of ``sys.exit``. The traceback of its exception keeps it alive."""

    def __init__(self, code: object) -> None:
        self._statuses = _statuses  # the module's variables may be gone when __del__ runs
        self._statuses[id(self)] = 0 if code is None else code % 256 if isinstance(code, int) else 1

    def __del__(self, get_frame: Any = sys._getframe) -> None:
        if get_frame().f_back is not None:  # the program has caught the exception; otherwise the interpreter has
            self._statuses.pop(id(self), None)


class _Exit:
    """Takes the place of ``sys.exit``.

    It is not a function, because a function that is stored in a class would become a method.
    """

    def __init__(self, original: Callable[[Any], NoReturn]) -> None:
        self._original = original
        functools.update_wrapper(self, original)

    def __call__(self, status: Any = None, /) -> NoReturn:
        _request = _Request(status) if _main_frame is not None and _on_main_thread() else None
        self._original(status)

    def __reduce__(self) -> str:
        return "exit"  # a name in the module sys, which update_wrapper has made this object's module


def watch_sys_exit() -> None:
    """Replaces ``sys.exit`` by an object that behaves the same, and notes its argument."""
    sys.exit = _Exit(sys.exit)


def watch_main_module() -> None:
    """Keeps the outermost frame of the main thread, if that is the caller's thread."""
    global _main_frame
    if _on_main_thread():
        _main_frame = sys._getframe()
        while _main_frame.f_back is not None:
            _main_frame = _main_frame.f_back


def current() -> int | None:
    """Returns the status of the SystemExit that has terminated the main module.

    It is 0 if there was none, and None if that cannot be seen.
    """
    if threading.main_thread().is_alive() or hasattr(sys, "ps1"):
        return 0
    if _main_frame is None:
        return None
    import opcode

    if opcode.opname[_main_frame.f_code.co_code[_main_frame.f_lasti]].startswith("RETURN_"):
        return 0
    return next(reversed(_statuses.values()), None)


def _on_main_thread() -> bool:
    return threading.get_ident() == threading.main_thread().ident
