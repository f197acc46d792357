"""Tells the frames of user code from those of the runtime."""

from __future__ import annotations

import sys
import traceback
from collections.abc import Iterator
from types import FrameType, TracebackType


def is_runtime(frame: FrameType) -> bool:
    """Reports whether a frame belongs to Mobula's core, which may hold the locks that a debugger's input needs."""
    return str(frame.f_globals.get("__name__")).startswith("mobula._")


def callers(frame: FrameType | None) -> Iterator[FrameType]:
    """Yields a frame and its callers, until it reaches a frame of the runtime."""
    while frame is not None and not is_runtime(frame):
        yield frame
        frame = frame.f_back


def causes(error: BaseException | None) -> Iterator[BaseException]:
    """Yields an exception and its explicit causes."""
    seen = set()
    while error is not None and id(error) not in seen:
        seen.add(id(error))
        yield error
        error = error.__cause__


def user_traceback(error: BaseException) -> TracebackType | None:
    """Returns the first traceback of an exception or its causes that passes through user code.

    It leaves out the outer frames of the runtime.

    The libraries wrap the exceptions of user code. Their own actors also raise exceptions in normal operation, and
    those have no such traceback.
    """
    for cause in causes(error):
        tb = cause.__traceback__
        if any(_is_user(frame) for frame, _ in traceback.walk_tb(tb)):
            while tb is not None and is_runtime(tb.tb_frame):
                tb = tb.tb_next
            return tb
    return None


def _is_user(frame: FrameType) -> bool:
    package = str(frame.f_globals.get("__name__")).partition(".")[0]
    return package != "mobula" and package not in sys.stdlib_module_names
