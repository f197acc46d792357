"""Polls a socket briefly before its reader sleeps, because waking an idle core takes longer than a call.

`_c/poller.c` is the same in C.

Polling helps only if input comes soon and no other thread needs the core. The reader offers its core to other threads
between two checks. So in both bad cases, a poll lasts for its whole limit or longer. Such a poll has failed, and its
duration is taken from a budget, to which each successful poll adds. When the budget is used up, polling pauses for a
multiple of the lost time. ADR 24 has the reasons.
"""

from __future__ import annotations

from collections.abc import Callable
from time import monotonic_ns

POLL_NS = 200_000
"""The limit of one poll."""
SHORT_WAIT_NS = 1_000_000
"""The reader polls only if its previous wait was shorter than this.

A wait without polling includes up to four wake-ups, so this exceeds POLL_NS.
"""
GAIN_NS = 30_000
"""The time that a successful poll is assumed to save."""
BUDGET_START_NS = 1_000_000
"""The initial budget. The first polls may fail, because both ends of a call must poll before either succeeds."""
BUDGET_MAX_NS = 20_000_000
"""The largest budget. It lets polling continue after another thread has had the core for a few time slices."""
PAUSE_FACTOR = 100
"""The ratio of a pause to the lost time. With this ratio, failed polls take at most about 1 % of the time."""
LOSS_MAX_NS = 10_000_000
"""The most that one poll is charged. Otherwise a process that was stopped during a poll would not poll for hours."""


class Poller:
    """Decides when the reader of one socket polls, and polls. One thread at a time may use it.

    `wait_began`, `poll_ended` and `wait_ended` are a state machine without a clock or I/O. Their times are those of
    `time.monotonic_ns`.
    """

    def __init__(self) -> None:
        import ctypes
        import select

        self._new_poll = select.poll
        self._readable = select.POLLIN
        # in Python 3.11, os.sched_yield keeps the interpreter lock
        self._yield_core: Callable[[], int] = ctypes.CDLL(None).sched_yield
        self._began = 0
        self._was_short = False
        self._balance = 0  # the budget minus BUDGET_START_NS
        self._resume_at = 0

    def wait_began(self, now: int, /) -> bool:
        """Records the start of a wait, and reports whether the reader should poll."""
        wanted = self._was_short and now >= self._resume_at
        self._began, self._was_short = now, False
        return wanted

    def poll_ended(self, now: int, /) -> None:
        """Records the end of a poll. A poll ends before its limit only if input has come."""
        elapsed = now - self._began
        if elapsed < POLL_NS:
            self._balance = min(self._balance + GAIN_NS, BUDGET_MAX_NS - BUDGET_START_NS)
            return
        self._balance -= min(elapsed, LOSS_MAX_NS)
        if self._balance <= -BUDGET_START_NS:
            self._resume_at, self._balance = now - self._balance * PAUSE_FACTOR, 0

    def wait_ended(self, now: int, /) -> None:
        """Records that input has come."""
        self._was_short = now - self._began < SHORT_WAIT_NS

    def poll(self, fd: int, /) -> bool:
        """Begins a wait, and polls if the reader should. Returns True if it has found the socket readable."""
        if not self.wait_began(monotonic_ns()) or fd < 0:
            return False
        watched = self._new_poll()
        watched.register(fd, self._readable)
        if watched.poll(0):
            return True  # the reader would not have slept, so polling has saved nothing
        ready = False
        limit = self._began + POLL_NS
        while not ready and monotonic_ns() < limit:
            self._yield_core()
            ready = bool(watched.poll(0))
        self.poll_ended(monotonic_ns())
        return ready
