"""Conditions that stop a trial or the whole experiment: ``RunConfig(stop=…)``."""

from __future__ import annotations

import datetime
import math
import time
from collections import Counter, deque
from collections.abc import Callable, Collection

from mobula._library_api.ray_options import refuse_attributes
from mobula.air._metrics import Metrics, number, sign

__all__ = [
    "CombinedStopper", "ExperimentPlateauStopper", "FunctionStopper", "MaximumIterationStopper", "Stopper",
    "TimeoutStopper", "TrialPlateauStopper",
]  # fmt: skip


def _deviation(values: Collection[float]) -> float:
    mean = sum(values) / len(values)
    return math.hypot(*(value - mean for value in values)) / math.sqrt(len(values))


class Stopper:
    """The base class of stoppers, which stops nothing.

    A subclass overrides one or both methods. The driver calls them.
    """

    def __call__(self, trial_id: str, result: Metrics) -> bool:
        """Reports whether to stop the trial after this result."""
        return False

    def stop_all(self) -> bool:
        """Reports whether to stop the experiment now."""
        return False


@refuse_attributes("is_valid_function")
class FunctionStopper(Stopper):
    """Stops a trial when a function of its id and its result returns True."""

    def __init__(self, function: Callable[[str, Metrics], bool]) -> None:
        self._function = function

    def __call__(self, trial_id: str, result: Metrics) -> bool:
        """Asks the function."""
        return self._function(trial_id, result)


class CombinedStopper(Stopper):
    """Stops a trial or the experiment when any of several stoppers does."""

    def __init__(self, *stoppers: Stopper) -> None:
        self._stoppers = stoppers

    def __call__(self, trial_id: str, result: Metrics) -> bool:
        """Shows the result to every stopper."""
        answers = [stopper(trial_id, result) for stopper in self._stoppers]
        return any(answers)

    def stop_all(self) -> bool:
        """Asks the stoppers."""
        return any(stopper.stop_all() for stopper in self._stoppers)


class MaximumIterationStopper(Stopper):
    """Stops a trial after max_iter iterations."""

    def __init__(self, max_iter: int) -> None:
        self._max_iter = max_iter

    def __call__(self, trial_id: str, result: Metrics) -> bool:
        """Reports whether the trial has reached max_iter."""
        return bool(result["training_iteration"] >= self._max_iter)


class TimeoutStopper(Stopper):
    """Stops the experiment after a timeout. The time between an interruption and the restore does not count."""

    def __init__(self, timeout: float | datetime.timedelta) -> None:
        self._left_s = timeout.total_seconds() if isinstance(timeout, datetime.timedelta) else float(timeout)
        self._asked: float | None = None

    def stop_all(self) -> bool:
        """Reports whether the timeout has passed."""
        now = time.monotonic()
        if self._asked is not None:
            self._left_s -= now - self._asked
        self._asked = now
        return self._left_s <= 0

    def __reduce__(self) -> tuple[type[TimeoutStopper], tuple[float]]:
        return TimeoutStopper, (self._left_s,)


class TrialPlateauStopper(Stopper):
    """Stops a trial when the standard deviation of its last num_results values is below ``std``.

    The trial must first have reported grace_period results, and must have reached metric_threshold if that is set.
    """

    def __init__(
        self,
        metric: str,
        std: float = 0.01,
        num_results: int = 4,
        grace_period: int = 4,
        metric_threshold: float | None = None,
        mode: str | None = None,
    ) -> None:
        self._metric = metric
        self._std = std
        self._window = num_results
        self._results_min = max(num_results, grace_period)
        self._sign, self._threshold = (1, -math.inf) if metric_threshold is None else (sign(mode), metric_threshold)
        self._recent: dict[str, deque[float]] = {}
        self._counts: Counter[str] = Counter()

    def __call__(self, trial_id: str, result: Metrics) -> bool:
        """Reports whether the trial's recent values have reached a plateau."""
        if (value := number(result, self._metric)) is None:
            return False
        recent = self._recent.setdefault(trial_id, deque(maxlen=self._window))
        recent.append(value)
        self._counts[trial_id] += 1
        return (
            self._counts[trial_id] >= self._results_min
            and self._sign * (value - self._threshold) >= 0
            and _deviation(recent) < self._std
        )


class ExperimentPlateauStopper(Stopper):
    """Stops the experiment when its best values no longer differ.

    That is when the standard deviation of its ``top`` best values has been at most ``std`` for ``patience`` results.
    """

    def __init__(self, metric: str, std: float = 0.001, top: int = 10, mode: str = "min", patience: int = 0) -> None:
        if top < 2:
            raise ValueError(f"top must be at least 2, not {top}")
        self._metric = metric
        self._std = std
        self._top = top
        self._sign = sign(mode)
        self._patience = max(1, patience)
        self._best: list[float] = []
        self._flat_for = 0

    def __call__(self, trial_id: str, result: Metrics) -> bool:
        """Notes the value."""
        if (value := number(result, self._metric)) is not None:
            self._best = sorted([*self._best, self._sign * value])[-self._top :]
            self._flat_for = (
                self._flat_for + 1 if len(self._best) == self._top and _deviation(self._best) <= self._std else 0
            )
        return self.stop_all()

    def stop_all(self) -> bool:
        """Reports whether the plateau has lasted."""
        return self._flat_for >= self._patience

    def has_plateaued(self) -> bool:
        """Reports whether the best values are on a plateau, however briefly."""
        return self._flat_for > 0
