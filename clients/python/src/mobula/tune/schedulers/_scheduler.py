"""What a scheduler is, and what it may ask of the experiment."""

from __future__ import annotations

import math
from typing import Final, Protocol

from mobula._library_api.ray_options import refuse_attributes
from mobula.air._metrics import Metrics, lookup, number, sign
from mobula.tune._trial import Trial


class Controller(Protocol):
    """The experiment, as a scheduler sees it."""

    def get_trials(self) -> list[Trial]:
        """Returns all trials so far. Trials are created as they are needed: at most one waits for its first start."""
        ...

    def get_live_trials(self) -> list[Trial]:
        """Returns the unfinished trials."""
        ...

    def stop_trial(self, trial: Trial) -> None:
        """Stops a trial: immediately if it is waiting, and otherwise at its next result."""

    def request_checkpoint(self, trial: Trial) -> bool:
        """Makes a Trainable class save before its next step.

        Reports whether the trial has, or will then have, a checkpoint.
        """
        ...

    def clone(self, trial: Trial, donor: Trial, config: Metrics) -> None:
        """Makes a paused or pausing trial resume from the latest checkpoint of another trial.

        It gets a new configuration.
        """


@refuse_attributes("NOOP restore save")
class TrialScheduler:
    """The base class of schedulers, which lets every trial finish.

    A subclass overrides ``on_trial_result``. The driver calls one method at a time.
    """

    CONTINUE: Final = "CONTINUE"
    PAUSE: Final = "PAUSE"
    STOP: Final = "STOP"

    supports_buffered_results = False
    """Results always reach a scheduler one at a time."""

    _metric: str | None = None
    _mode: str | None = None

    @property
    def metric(self) -> str | None:
        """The metric by which trials are compared."""
        return self._metric

    def set_search_properties(self, metric: str | None, mode: str | None, **spec: object) -> bool:
        """Adopts the experiment's metric and mode, unless the scheduler has its own."""
        self._metric, self._mode = self._metric or metric, self._mode or mode
        return True

    def debug_string(self) -> str:
        """Returns a line that names the scheduler."""
        return f"Using {type(self).__name__}."

    def on_trial_add(self, tune_controller: Controller, trial: Trial) -> None:
        """Is called for a new trial."""

    def on_trial_result(self, tune_controller: Controller, trial: Trial, result: Metrics) -> str:
        """Returns CONTINUE, PAUSE or STOP. The trial waits for the answer."""
        return self.CONTINUE

    def on_trial_complete(self, tune_controller: Controller, trial: Trial, result: Metrics) -> None:
        """Is called when a running trial has finished."""

    def on_trial_error(self, tune_controller: Controller, trial: Trial) -> None:
        """Is called when a trial has failed permanently."""

    def on_trial_remove(self, tune_controller: Controller, trial: Trial) -> None:
        """Is called when a waiting trial was stopped."""

    def choose_trial_to_run(self, tune_controller: Controller) -> Trial | None:
        """Returns the pending or paused trial to start next, when resources are free."""
        live = tune_controller.get_live_trials()
        return next(
            (trial for status in (Trial.PENDING, Trial.PAUSED) for trial in live if trial.status == status), None
        )


class FIFOScheduler(TrialScheduler):
    """Runs every trial to completion, in the order of creation."""


class Ranking(FIFOScheduler):
    """A scheduler that compares trials by a metric at points of their time.

    The argument reward_attr is the older way to name a metric to maximize.
    """

    def __init__(self, time_attr: str, metric: str | None, mode: str | None, reward_attr: str | None) -> None:
        self._time_attr = time_attr
        self._metric, self._mode = (reward_attr, "max") if reward_attr else (metric, mode)
        if self._mode is not None:
            sign(self._mode)

    @property
    def time_attr(self) -> str:
        """The metric that says how far a trial has come."""
        return self._time_attr

    def set_search_properties(self, metric: str | None, mode: str | None, **spec: object) -> bool:
        """Adopts the experiment's metric and mode. Raises ValueError if they are not set."""
        super().set_search_properties(metric, mode)
        if self._mode is None:
            raise ValueError(f"{type(self).__name__} needs metric and mode: give them to it or to TuneConfig")
        self._metric = self._metric or "_metric"
        return True

    def _read(self, result: Metrics) -> tuple[float, float] | None:
        """Returns the time and the score of a result that has both. More is better, and what is not finite is worst."""
        time = number(result, self._time_attr)
        metric = self._metric or "_metric"
        if time is None or lookup(result, metric) is None:
            return None
        value = number(result, metric)
        return time, -math.inf if value is None else value * sign(self._mode)


def quantile(ordered: list[float], share: float) -> float:
    """Returns the value below which a share of the sorted values lie, interpolated between two of them."""
    position = (len(ordered) - 1) * share
    below = ordered[math.floor(position)]
    above = ordered[math.ceil(position)]
    return below + (above - below) * (position % 1)
