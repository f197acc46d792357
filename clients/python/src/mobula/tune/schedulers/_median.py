"""The median stopping rule (Golovin et al., 2017)."""

from __future__ import annotations

import bisect
import math
from dataclasses import dataclass, field

from mobula.air._metrics import Metrics
from mobula.tune._trial import Trial
from mobula.tune.schedulers._scheduler import Controller, Ranking, quantile


@dataclass(slots=True)
class _Curve:
    """The scores of a trial after the grace period."""

    times: list[float] = field(default_factory=list)
    sums: list[float] = field(default_factory=lambda: [0.0])  # of the first 0, 1, … scores
    best: float = -math.inf
    paused_at: float = 0.0

    def add(self, time: float, score: float) -> None:
        self.best = max(self.best, score)
        # a trial that was restarted goes back in time
        if math.isfinite(score) and (not self.times or time >= self.times[-1]):
            self.times.append(time)
            self.sums.append(self.sums[-1] + score)

    def mean_until(self, time: float) -> float | None:
        count = bisect.bisect_right(self.times, time)
        return self.sums[count] / count if count and self.times[-1] >= time else None


class MedianStoppingRule(Ranking):
    """Stops a trial whose best result is worse than the median of the other trials' means up to the same time.

    Args:
        time_attr: the metric that measures a trial's progress. The default, "time_total_s", is its time in seconds.
        metric: the metric by which trials are compared. The default is that of the TuneConfig.
        mode: "min" or "max". The default is that of the TuneConfig.
        grace_period: the time before which no trial is compared, in units of ``time_attr``. The default is 60.
        min_samples_required: a trial is compared once this many other trials have run as long. The default is 3.
        min_time_slice: a trial that cannot be compared yet pauses after each such time, so that waiting trials can run.
            With the default, 0, it does not pause.
        hard_stop: whether a poor trial is stopped. The default is True. With False, the trial is paused, and resumes
            when no new trial is left.
        reward_attr: the older way to name a metric to maximize.

    Examples:
        >>> from mobula import tune
        >>> def objective(config):
        ...     for _ in range(10):
        ...         tune.report({"loss": config["loss"]})
        >>> scheduler = tune.schedulers.MedianStoppingRule(
        ...     time_attr="training_iteration", metric="loss", mode="min", grace_period=2, min_samples_required=2
        ... )
        >>> results = tune.Tuner(
        ...     objective,
        ...     param_space={"loss": tune.grid_search([0.1, 0.2, 0.9])},
        ...     tune_config=tune.TuneConfig(scheduler=scheduler, max_concurrent_trials=1),
        ...     run_config=tune.RunConfig(verbose=0),
        ... ).fit()
        >>> [result.metrics["training_iteration"] for result in results]
        [10, 10, 2]
    """

    def __init__(
        self,
        time_attr: str = "time_total_s",
        metric: str | None = None,
        mode: str | None = None,
        grace_period: float = 60.0,
        min_samples_required: int = 3,
        min_time_slice: float = 0,
        hard_stop: bool = True,
        *,
        reward_attr: str | None = None,
    ) -> None:
        super().__init__(time_attr, metric, mode, reward_attr)
        self._grace = grace_period
        self._samples_min = max(1, min_samples_required)
        self._slice = min_time_slice
        self._hard_stop = hard_stop
        self._curves: dict[str, _Curve] = {}
        self._set_aside: set[str] = set()

    def on_trial_result(self, tune_controller: Controller, trial: Trial, result: Metrics) -> str:
        """Compares a trial with the others."""
        read = self._read(result)
        if read is None or read[0] < self._grace or trial.trial_id in self._set_aside:
            return self.CONTINUE
        time, score = read
        curve = self._curves.setdefault(trial.trial_id, _Curve())
        curve.add(time, score)
        means = sorted(
            mean
            for other in self._curves.values()
            if other is not curve and (mean := other.mean_until(time)) is not None
        )
        if len(means) < self._samples_min:
            if 0 < self._slice <= time - curve.paused_at and self.choose_trial_to_run(tune_controller):
                curve.paused_at = time
                return self.PAUSE
            return self.CONTINUE
        if curve.best >= quantile(means, 0.5):
            return self.CONTINUE
        self._set_aside.add(trial.trial_id)
        return self.STOP if self._hard_stop else self.PAUSE
