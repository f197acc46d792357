"""Raises the KeyboardInterrupt of a cancellation, and repeats the cancellation if Python discards it.

A finalizer cannot raise an exception. Freeing a ref or importing a module can run one, so any task can be inside a
finalizer when it is cancelled. Python reports the discarded exception to ``sys.unraisablehook``.
"""

from __future__ import annotations

import _thread
import sys
import time
from collections.abc import Callable, Mapping
from types import FrameType

from mobula._session.process import Task

_DELAY_SECONDS = 0.01
"""How long the main thread gets to leave the finalizer. The repetitions end with the task, which the node abandons."""
_HANDLE = "_mobula_cancelled_handle"
"""The attribute that tells the interrupt of a cancellation from any other KeyboardInterrupt."""


class Interrupter:
    """Interrupts the tasks of the main thread.

    Args:
        tasks: the running tasks, by handle.
        cancel_again: is called on a new thread with the handle of a task that has lost its interrupt.

    Attributes:
        broke_import: whether an interrupt was raised inside an import. Libraries such as NumPy and torch cannot be
            imported again after that, so the process must run no further task.
    """

    def __init__(self, tasks: Mapping[int, Task], cancel_again: Callable[[int], None]) -> None:
        self.broke_import = False
        self._tasks = tasks
        self._cancel_again = cancel_again
        self._hook: Callable[[sys.UnraisableHookArgs], object] | None = None

    def interrupt(self, task: Task, instead: Callable[[], None] | None) -> None:
        """Raises KeyboardInterrupt, or calls ``instead``, which may raise it too."""
        task.interrupt_lost = False
        self._install_hook()
        try:
            if instead is None:
                raise KeyboardInterrupt
            instead()
        except KeyboardInterrupt as e:
            setattr(e, _HANDLE, task.handle)
            self.broke_import |= _is_importing()
            raise

    def _install_hook(self) -> None:
        """Wraps the program's hook, which keeps getting all other reports."""
        previous = getattr(sys, "unraisablehook", None) or sys.__unraisablehook__
        if previous is self._hook:
            return

        def hook(report: sys.UnraisableHookArgs) -> None:
            handle = getattr(report.exc_value, _HANDLE, 0) if report.exc_type is KeyboardInterrupt else 0
            if (task := self._tasks.get(handle)) is None:
                previous(report)
            else:
                task.interrupt_lost = True
                _thread.start_new_thread(self._repeat, (handle,))

        sys.unraisablehook = self._hook = hook

    def _repeat(self, handle: int) -> None:
        time.sleep(_DELAY_SECONDS)
        self._cancel_again(handle)


def _is_importing() -> bool:
    """Reports whether the calling thread is inside an import."""
    frame: FrameType | None = sys._getframe()
    while frame is not None and not frame.f_code.co_filename.startswith("<frozen importlib._bootstrap"):
        frame = frame.f_back
    return frame is not None
