"""Finds the workers whose processes are alive but do not answer, such as one that is stuck while it holds the GIL."""

from __future__ import annotations

import os
import time
import warnings
from collections.abc import Iterable, Sequence
from typing import Any

import mobula
from mobula import ObjectRef

VARIABLE = "RAY_TRAIN_WORKER_HEALTH_CHECK_TIMEOUT_S"
GROUP = "health"
"""The concurrency group in which a worker answers while another call is running."""


def timeout_s() -> float | None:
    """Returns how long a worker may take to answer, or None if workers are not checked."""
    if not (text := os.environ.get(VARIABLE)):
        return None
    try:
        if (seconds := float(text)) > 0:
            return seconds
    except ValueError:
        pass
    warnings.warn(f"{VARIABLE} has no effect: {text!r} is not a positive number of seconds.", stacklevel=1)
    return None


class HealthCheck:
    """Pings the workers, with at most one ``ping`` in flight for each."""

    def __init__(self, workers: Sequence[Any], seconds: float) -> None:
        self._workers = workers
        self._seconds = seconds
        # The ping of each rank, with the time when it was sent.
        self._pings: dict[int, tuple[ObjectRef[None], float]] = {}

    def failures(self, ranks: Iterable[int]) -> dict[int, BaseException]:
        """Returns an error for each of these ranks that has not answered in time. Call it at short intervals."""
        found: dict[int, BaseException] = {}
        for rank in ranks:
            ping, sent = self._pings.get(rank, (None, 0.0))
            if ping is None or mobula.wait([ping], timeout=0)[0]:
                ping = self._workers[rank].ping.options(concurrency_group=GROUP).remote()
                ping.future()  # If the worker dies, its other call reports that.
                self._pings[rank] = ping, time.monotonic()
            elif time.monotonic() - sent > self._seconds:
                found[rank] = TimeoutError(f"it has not answered for {self._seconds:g} s; {VARIABLE} sets this limit")
        return found
