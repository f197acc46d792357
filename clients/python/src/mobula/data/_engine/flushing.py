"""Lets a slow task give its rows before they fill a block.

Where a timer cuts the blocks, a second attempt cuts them elsewhere, so lineage reconstruction cannot replace them. The
stage therefore stores its own copy of each such block (stream.py). To keep those copies few, a task has a timer only if
the program reads the rows as they arrive, and if that task's rows are the next ones.

The timer has no thread. It is checked whenever the source gives a batch, and whenever the steps ask for more input.
"""

from __future__ import annotations

import time

from mobula._library_api.runtime import current

WAIT_S = 1.0  # limits.md: dataFlushWait
_RERUN_WAIT_S = 30.0  # limits.md: dataRerunFlushWait
"""The wait before the first flush if the runtime runs a task again.

That attempt may reconstruct the full blocks of a fast attempt, and must then cut them at the same rows.
"""
_SLOW_SHARE = 16
"""A task is slow if it needs more than this many waits for a full block. It holds only half a block."""


class FlushTimer:
    """Decides when one attempt of a task gives the rows that it holds.

    Attributes:
        has_fired: the task's blocks depend on the time from now on.
    """

    def __init__(self, block_bytes: int) -> None:
        task = current.get()
        self.has_fired = False
        self._wait_s = _RERUN_WAIT_S if task is not None and task.execute.attempt > 1 else WAIT_S
        self._slow_bytes = block_bytes / _SLOW_SHARE
        self._since: float | None = None  # It starts with the first check, so that a slow start does not count.
        self._is_due = False

    def is_due(self, held_bytes: int) -> bool:
        """Reports whether the task must give its rows. Once that is true, it stays true until `restart`."""
        now = time.monotonic()
        self._since = self._since or now
        waits = (now - self._since) / self._wait_s
        if waits >= 1 and held_bytes < waits * self._slow_bytes:
            self._is_due = self.has_fired = True
            self._wait_s = WAIT_S
        return self._is_due

    def restart(self) -> None:
        """Takes note that the task holds no output."""
        self._is_due = False
        self._since = time.monotonic() if self.has_fired else None
