"""The columns that are added to every result."""

from __future__ import annotations

import functools
import os
import socket
import time
from dataclasses import dataclass, field

from mobula.air._metrics import Metrics
from mobula.util import get_node_ip_address

AUTO_RESULT_KEYS = (
    "timestamp", "checkpoint_dir_name", "done", "training_iteration", "trial_id", "date", "time_this_iter_s",
    "time_total_s", "pid", "hostname", "node_ip", "time_since_restore", "iterations_since_restore", "config",
    "experiment_tag", "should_checkpoint",
)  # fmt: skip
"""The columns that are not the user's own."""

_SUMS = {"timesteps_this_iter": "timesteps_total", "episodes_this_iter": "episodes_total"}


@functools.cache
def _machine() -> Metrics:
    return {"hostname": socket.gethostname(), "node_ip": get_node_ip_address()}


@functools.lru_cache(maxsize=1)
def _date(timestamp: int) -> str:
    return time.strftime("%Y-%m-%d_%H-%M-%S", time.localtime(timestamp))


def _rounded(seconds: float) -> float:
    """Returns whole microseconds, and at least one: more digits say nothing, and are slow to write."""
    return (round(seconds * 1e6) or 1) / 1e6


@dataclass(slots=True)
class Progress:
    """Counts the iterations and the seconds of a trainable, from its start or from a checkpoint."""

    iteration: int = 0
    seconds: float = 0.0
    sums: dict[str, int] = field(default_factory=dict)
    iterations_since_restore: int = 0
    seconds_since_restore: float = 0.0

    @classmethod
    def after(cls, result: Metrics) -> Progress:
        """Returns the progress of a trainable that goes on after a result."""
        sums = {total: result[total] for total in _SUMS.values() if result.get(total) is not None}
        return cls(result.get("training_iteration", 0), result.get("time_total_s", 0.0), sums)

    def counts(self) -> Metrics:
        """Returns what ``after`` needs."""
        return {"training_iteration": self.iteration, "time_total_s": self.seconds, **self.sums}

    def stamp(self, metrics: Metrics, seconds: float, trial_id: str) -> Metrics:
        """Counts an iteration that took so long, and returns its metrics with the added columns."""
        seconds = metrics.get("time_this_iter_s") or _rounded(seconds)
        self.iteration += 1
        self.iterations_since_restore += 1
        self.seconds = _rounded(self.seconds + seconds)
        self.seconds_since_restore = _rounded(self.seconds_since_restore + seconds)
        result = dict(metrics)
        for step, total in _SUMS.items():
            if result.get(step) is not None:
                self.sums[total] = self.sums.get(total, 0) + int(result[step])
                result.setdefault(total, self.sums[total])
        result["timestamp"] = int(time.time())
        result["checkpoint_dir_name"] = None
        result.setdefault("done", False)
        result.setdefault("training_iteration", self.iteration)
        result.update(
            trial_id=trial_id,
            date=_date(result["timestamp"]),
            time_this_iter_s=seconds,
            time_total_s=self.seconds,
            pid=os.getpid(),
            **_machine(),
            time_since_restore=self.seconds_since_restore,
            iterations_since_restore=self.iterations_since_restore,
        )
        return result
