"""HyperBand (Li et al., 2016)."""

from __future__ import annotations

import math
from dataclasses import dataclass, field

from mobula._library_api.ray_options import ray_keywords, refuse_attributes
from mobula.air._metrics import Metrics
from mobula.tune._trial import Trial
from mobula.tune.schedulers._scheduler import Controller, Ranking


@dataclass(slots=True)
class _Bracket:
    """Trials that run to the same milestone and are compared there."""

    room: int  # for further trials
    halvings: int  # that are still to come
    members: list[Trial] = field(default_factory=list)
    arrived: dict[Trial, float] = field(default_factory=dict)  # the scores at the milestone


@refuse_attributes("state")
class HyperBandScheduler(Ranking):
    """Pauses a group of trials at a milestone, and lets the best of them continue to the next milestone.

    The groups are called brackets. The first bracket has many trials and an early milestone. The last bracket has few
    trials, which all run to ``max_t``. A paused trial resumes from its checkpoint, or starts over if it has none.

    Args:
        time_attr: the metric that measures a trial's progress. The default, "training_iteration", counts its reports.
        metric: the metric by which trials are compared. The default is that of the TuneConfig.
        mode: "min" or "max". The default is that of the TuneConfig.
        max_t: the longest time of a trial, in units of ``time_attr``. The default is 81.
        reduction_factor: one in this many trials continues at each milestone. The default is 3.
        stop_last_trials: whether a trial is stopped at ``max_t``. The default is True.
        reward_attr: the older way to name a metric to maximize.

    Examples:
        >>> from mobula import tune
        >>> def objective(config):
        ...     while True:
        ...         tune.report({"loss": config["loss"]}, checkpoint=tune.Checkpoint.from_dict({}))
        >>> scheduler = tune.schedulers.HyperBandScheduler(metric="loss", mode="min", max_t=3)
        >>> results = tune.Tuner(
        ...     objective,
        ...     param_space={"loss": tune.grid_search([0.9, 0.1, 0.5])},
        ...     tune_config=tune.TuneConfig(scheduler=scheduler),
        ...     run_config=tune.RunConfig(verbose=0),
        ... ).fit()
        >>> [result.metrics["training_iteration"] for result in results]
        [1, 3, 1]
    """

    def __init__(
        self,
        time_attr: str = "training_iteration",
        metric: str | None = None,
        mode: str | None = None,
        max_t: float = 81,
        reduction_factor: float = 3,
        stop_last_trials: bool = True,
        *,
        reward_attr: str | None = None,
    ) -> None:
        if max_t < 1 or reduction_factor <= 1:
            raise ValueError(
                f"max_t must be at least 1 and reduction_factor above 1; they are {max_t} and {reduction_factor}"
            )
        super().__init__(time_attr, metric, mode, reward_attr)
        self._max_t = max_t
        self._factor = reduction_factor
        self._stop_last = stop_last_trials
        self._kinds = round(math.log(max_t, reduction_factor)) + 1
        self._brackets: list[_Bracket] = []
        self._bracket_of: dict[Trial, _Bracket] = {}

    def on_trial_add(self, tune_controller: Controller, trial: Trial) -> None:
        """Puts a trial into the bracket that is being filled."""
        if trial in self._bracket_of:
            return
        if not self._brackets or not self._brackets[-1].room:
            halvings = self._kinds - 1 - len(self._brackets) % self._kinds
            self._brackets.append(_Bracket(math.ceil(self._kinds * self._factor**halvings / (halvings + 1)), halvings))
        bracket = self._bracket_of[trial] = self._brackets[-1]
        bracket.room -= 1
        bracket.members.append(trial)

    def on_trial_remove(self, tune_controller: Controller, trial: Trial) -> None:
        """Frees the slot of a trial that never ran, for example because the experiment was interrupted."""
        if not trial.last_result and self._brackets and trial in self._brackets[-1].members:
            self._brackets[-1].members.remove(trial)
            self._brackets[-1].room += 1

    def on_trial_result(self, tune_controller: Controller, trial: Trial, result: Metrics) -> str:
        """Pauses a trial that has reached its milestone."""
        if (read := self._read(result)) is None:
            return self.CONTINUE
        time, score = read
        bracket = self._bracket_of[trial]
        if time >= self._max_t and self._stop_last:
            return self.STOP
        if not bracket.halvings or time < int(self._max_t / self._factor**bracket.halvings):
            return self.CONTINUE
        bracket.arrived[trial] = score
        return self.PAUSE

    @ray_keywords(refused={"allow_recurse": True})
    def choose_trial_to_run(self, tune_controller: Controller) -> Trial | None:
        """Halves the brackets whose trials have all arrived, and returns a trial that has not reached its milestone."""
        live = tune_controller.get_live_trials()
        # Then no trial is coming to fill the last bracket: the samples are used up, or the searcher waits for results.
        stalled = all(map(self._waits, live))
        for bracket in self._brackets:
            if (
                bracket.arrived
                and (stalled or not bracket.room)
                and all(trial.is_finished() or self._waits(trial) for trial in bracket.members)
            ):
                self._halve(tune_controller, bracket)
        return next(
            (trial for trial in live if trial.status in (Trial.PENDING, Trial.PAUSED) and not self._waits(trial)), None
        )

    def _waits(self, trial: Trial) -> bool:
        return trial.status == Trial.PAUSED and trial in self._bracket_of[trial].arrived

    def _halve(self, controller: Controller, bracket: _Bracket) -> None:
        ranked = sorted(filter(self._waits, bracket.members), key=bracket.arrived.__getitem__, reverse=True)
        for trial in ranked[math.ceil(len(ranked) / self._factor) :]:
            controller.stop_trial(trial)
        bracket.room = 0
        bracket.arrived = {}
        bracket.halvings -= 1
