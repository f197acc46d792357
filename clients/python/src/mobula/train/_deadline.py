"""Waiting that says what it waits for, and ends."""

from __future__ import annotations

import os
import sys
import time

from mobula.train._errors import TrainingFailedError

START = "RAY_TRAIN_WORKER_GROUP_START_TIMEOUT_S"
MEETING = "RAY_TRAIN_COLLECTIVE_TIMEOUT_S"
# Torch has the same limit for a collective.
_LIMIT_S = 1800.0  # limits.md: trainWait


def say(text: str) -> None:
    """Tells the user of the training's course."""
    print(f"mobula.train: {text}", file=sys.stderr, flush=True)


class Deadline:
    """One wait. Its limit in seconds is in an environment variable, where a negative number means none."""

    def __init__(self, variable: str, quiet_s: float) -> None:
        self._variable = variable
        self._quiet_s = quiet_s
        self._began = time.monotonic()

    def check(self, awaited: str) -> None:
        """Says what is awaited, at ever longer intervals. Raises TrainingFailedError at the limit."""
        waited = time.monotonic() - self._began
        if 0 <= float(os.environ.get(self._variable, _LIMIT_S)) <= waited:
            raise TrainingFailedError(f"waited {waited:.0f} s in vain for {awaited}; {self._variable} sets this limit")
        if waited >= self._quiet_s:
            self._quiet_s *= 4
            say(f"waiting for {awaited}")
