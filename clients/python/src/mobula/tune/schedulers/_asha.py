"""Asynchronous successive halving (Li et al., 2018)."""

from __future__ import annotations

import bisect
import math
import pickle
from pathlib import Path

from mobula._library_api import pickling
from mobula.air._metrics import Metrics
from mobula.tune._trial import Trial
from mobula.tune.schedulers._scheduler import Controller, Ranking, quantile


class ASHAScheduler(Ranking):
    """Stops poor trials early, by asynchronous successive halving.

    Trials are compared at milestones, which are called rungs. The rungs are at ``grace_period`` times the powers of
    ``reduction_factor``. A trial is stopped at a rung unless it is among the best 1/reduction_factor of the trials that
    have reached that rung. No trial waits for another, and no checkpoints are needed.

    Args:
        time_attr: the metric that measures a trial's progress. The default, "training_iteration", counts its reports.
        metric: the metric by which trials are compared. The default is that of the TuneConfig.
        mode: "min" or "max". The default is that of the TuneConfig.
        max_t: the longest time of a trial, in units of ``time_attr``. The default is 100.
        grace_period: the time of the first rung, before which no trial is stopped. The default is 1.
        reduction_factor: one in this many trials continues at each rung. The default is 4.
        brackets: the number of groups within which trials are compared. The default is 1. Trials are assigned to the
            brackets in turn, and each further bracket skips one more of the lowest rungs.
        stop_last_trials: whether a trial is stopped at ``max_t``. The default is True.
        reward_attr: the older way to name a metric to maximize.

    Examples:
        The second trial is worse than the first, so it stops at the first rung:

        >>> from mobula import tune
        >>> def objective(config):
        ...     while True:
        ...         tune.report({"loss": config["loss"]})
        >>> scheduler = tune.schedulers.ASHAScheduler(metric="loss", mode="min", max_t=10, grace_period=2)
        >>> results = tune.Tuner(
        ...     objective,
        ...     param_space={"loss": tune.grid_search([0.1, 0.9])},
        ...     tune_config=tune.TuneConfig(scheduler=scheduler, max_concurrent_trials=1),
        ...     run_config=tune.RunConfig(verbose=0),
        ... ).fit()
        >>> [result.metrics["training_iteration"] for result in results]
        [10, 2]
    """

    def __init__(
        self,
        time_attr: str = "training_iteration",
        metric: str | None = None,
        mode: str | None = None,
        max_t: float = 100,
        grace_period: float = 1,
        reduction_factor: float = 4,
        brackets: int = 1,
        stop_last_trials: bool = True,
        *,
        reward_attr: str | None = None,
    ) -> None:
        if not 0 < grace_period <= max_t < math.inf:
            raise ValueError(
                f"grace_period must be positive and at most max_t, which is finite; they are {grace_period} and {max_t}"
            )
        if reduction_factor <= 1 or brackets < 1:
            raise ValueError(
                f"reduction_factor must be above 1 and brackets at least 1; they are {reduction_factor} and {brackets}"
            )
        super().__init__(time_attr, metric, mode, reward_attr)
        self._max_t = max_t
        self._factor = reduction_factor
        self._brackets = brackets
        self._stop_last = stop_last_trials
        self._rungs = [grace_period]
        while self._rungs[-1] * reduction_factor <= max_t:
            self._rungs.append(self._rungs[-1] * reduction_factor)
        self._scores: dict[tuple[int, int], list[float]] = {}  # sorted, by bracket and rung
        self._places: dict[str, tuple[int, int]] = {}  # each trial's bracket and its next rung

    def save(self, checkpoint_path: str) -> None:
        """Writes the settings and the recorded results to a file."""
        Path(checkpoint_path).write_bytes(pickling.dumps(vars(self)))

    def restore(self, checkpoint_path: str) -> None:
        """Reads what ``save`` wrote. The file is a pickle, so it must be trusted."""
        vars(self).update(pickle.loads(Path(checkpoint_path).read_bytes()))

    def on_trial_result(self, tune_controller: Controller, trial: Trial, result: Metrics) -> str:
        """Decides whether a trial that has reached a rung continues."""
        if (read := self._read(result)) is None:
            return self.CONTINUE
        time, score = read
        if time >= self._max_t and self._stop_last:
            return self.STOP
        turn = len(self._places) % self._brackets
        bracket, due = self._places.setdefault(trial.trial_id, (turn, turn))
        rung = bisect.bisect_right(self._rungs, time) - 1
        if rung < due:
            return self.CONTINUE
        self._places[trial.trial_id] = bracket, rung + 1
        scores = self._scores.setdefault((bracket, rung), [])
        behind = bool(scores) and score < quantile(scores, 1 - 1 / self._factor)
        if math.isfinite(score):
            bisect.insort(scores, score)
        return self.STOP if behind else self.CONTINUE
