"""Repeats the cancellation of a task if Python has discarded its KeyboardInterrupt.

A finalizer cannot raise an exception. Freeing a ref or importing a module can run one, so any task can be inside a
finalizer when it is cancelled.
"""

from __future__ import annotations

import _thread
import sys
import threading
import time
from collections.abc import Callable

_DELAY_SECONDS = 0.01
"""How long the main thread gets to leave the finalizer. The repetitions end with the task, which the node abandons."""


class DiscardedInterrupts:
    """Watches the interrupts of the main thread through ``sys.unraisablehook``.

    Args:
        running: returns the handle of the task that may be interrupted now, or 0.
        cancel_again: is called on a new thread with the handle of a task that has lost its interrupt.
    """

    def __init__(self, running: Callable[[], int], cancel_again: Callable[[int], None]) -> None:
        self.lost = 0  # the handle of the task that still needs an interrupt, or 0
        self._running = running
        self._cancel_again = cancel_again
        self._main = threading.main_thread().ident
        self._watched = 0
        self._hook: Callable[[sys.UnraisableHookArgs], object] | None = None

    def watch(self, handle: int) -> None:
        """Is called just before a task is interrupted. The program's own hook keeps getting all other reports."""
        self._watched, self.lost = handle, 0
        previous = sys.unraisablehook
        if previous is self._hook:
            return

        def hook(report: sys.UnraisableHookArgs) -> None:
            if report.exc_type is KeyboardInterrupt and self._in_watched_task():
                self.lost = self._watched
                _thread.start_new_thread(self._repeat, (self.lost,))
            else:
                previous(report)

        sys.unraisablehook = self._hook = hook

    def _in_watched_task(self) -> bool:
        return _thread.get_ident() == self._main and self._running() == self._watched

    def _repeat(self, handle: int) -> None:
        time.sleep(_DELAY_SECONDS)
        self._cancel_again(handle)
