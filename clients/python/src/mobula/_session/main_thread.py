"""Makes sure that the main thread of a worker handles its signals.

Python runs a signal's handler between two instructions, or when the signal interrupts a system call. A signal that
arrives just before a blocking system call does neither, so its handler waits until that call returns. This is likely if
the sender has waited for the interpreter lock, because the main thread releases the lock just before it blocks.

The remedy depends on the sender. Another thread uses `MainThreadSignal`. The node repeats its signal while the worker
has not read its socket. A signal from any other process is handled when the idle main thread next wakes up.
"""

from __future__ import annotations

import _thread
import signal
import threading
import time
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

IDLE_SECONDS = 5.0
"""The longest time for which the main thread of a worker waits for messages without waking up."""
_PAUSES = (0.05, 0.25, 1.0, 4.0)
"""The seconds before each wake-up. They are limited, because native code can delay a handler for any time."""


class MainThreadSignal:
    """Sends a signal to the main thread, and then wakes that thread until it has handled the signal.

    The wake-ups use SIGURG, whose handler may run at any time. So the signal's own handler runs only once.

    Args:
        number: the signal.
        is_handled: reports whether the handler has run.
    """

    def __init__(self, number: int, is_handled: Callable[[], bool]) -> None:
        self._number = number
        self._is_handled = is_handled
        self._main = threading.main_thread().ident or 0
        self._lock = threading.Lock()
        self._pauses: Iterator[float] | None = None  # guarded by the lock; set while a thread sends wake-ups

    def send(self) -> None:
        """Sends the signal. Any thread and any signal handler may call it."""
        signal.pthread_kill(self._main, self._number)
        if threading.get_ident() == self._main:
            return  # the handler has run
        with self._lock:
            if self._pauses is None:
                try:
                    _thread.start_new_thread(self._wake, ())
                except RuntimeError:  # the process cannot start a thread, and the signal alone almost always suffices
                    return
            self._pauses = iter(_PAUSES)

    def _wake(self) -> None:
        while (pause := self._next_pause()) is not None:
            time.sleep(pause)
            if not self._is_handled():
                signal.pthread_kill(self._main, signal.SIGURG)

    def _next_pause(self) -> float | None:
        """Returns the seconds before the next wake-up, or None if no further one is sent."""
        with self._lock:
            pause = None if self._pauses is None or self._is_handled() else next(self._pauses, None)
            if pause is None:
                self._pauses = None
            return pause
