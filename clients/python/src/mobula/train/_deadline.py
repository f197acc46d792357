"""Time limits for waits, with messages that tell the user what is being waited for."""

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
    """Prints a message about the progress of the training run."""
    print(f"mobula.train: {text}", file=sys.stderr, flush=True)


class Deadline:
    """The time limit of one wait. An environment variable sets it in seconds. A negative number means no limit."""

    def __init__(self, variable: str, quiet_s: float) -> None:
        self._variable = variable
        self._quiet_s = quiet_s
        self._began = time.monotonic()

    def check(self, awaited: str) -> None:
        """Prints what is being waited for, at growing intervals. Raises TrainingFailedError at the limit."""
        waited = time.monotonic() - self._began
        if 0 <= float(os.environ.get(self._variable, _LIMIT_S)) <= waited:
            raise TrainingFailedError(f"waited {waited:.0f} s in vain for {awaited}; {self._variable} sets this limit")
        if waited >= self._quiet_s:
            self._quiet_s *= 4
            say(f"waiting for {awaited}")
