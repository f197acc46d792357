"""Population based training (Jaderberg et al., 2017)."""

from __future__ import annotations

import math
import os
import random
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from mobula._library_api.ray_options import refuse_attributes
from mobula.air._metrics import Metrics
from mobula.tune._errors import TuneError
from mobula.tune._text import to_json, warn
from mobula.tune._trial import Trial
from mobula.tune.schedulers._scheduler import Controller, Ranking
from mobula.tune.search._space import copied
from mobula.tune.search.sample import Categorical, Domain, seed_from


@dataclass(slots=True)
class _Member:
    """A trial at the end of its latest interval."""

    time: float = 0.0
    score: float | None = None  # None before its first interval has ended, and after it took another's place
    arrived: bool = False  # with synch: it waits for the others


def _check(mutations: Metrics) -> None:
    for name, values in mutations.items():
        if isinstance(values, dict):
            _check(values)
        elif not (isinstance(values, Domain) or callable(values) or (isinstance(values, list | tuple) and values)):
            raise TypeError(
                f"hyperparam_mutations[{name!r}] must be a list of values, a domain, a function or a dict of those, "
                f"not {values!r}"
            )


@refuse_attributes("last_scores reset_stats")
class PopulationBasedTraining(Ranking):
    """Replaces the worst trials by variations of the best, while they run.

    After each interval, one of the worst trials copies the checkpoint and the configuration of one of the best, and
    perturbs the configuration. Trials must therefore save checkpoints, and load them when they start. The scheduler
    needs ``hyperparam_mutations`` or ``custom_explore_fn``.

    Args:
        time_attr: the metric by which intervals are measured. The default, "time_total_s", is in seconds.
        metric: the metric by which trials are compared. The default is that of the TuneConfig.
        mode: "min" or "max". The default is that of the TuneConfig.
        perturbation_interval: the length of an interval. The default is 60. If not all trials fit in the cluster, they
            take turns after each interval.
        burn_in_period: the time before which no trial is compared. The default is 0.
        hyperparam_mutations: a list, a domain or a function for each hyperparameter to perturb. Values that a trial
            lacks are drawn from them.
        quantile_fraction: the share of trials that count as the best, and as the worst. The default is 0.25.
        resample_probability: the probability that a value is resampled. The default is 0.25. Otherwise the value is
            multiplied by a factor, or moved to its neighbour in the list.
        perturbation_factors: the factors by which a value is multiplied. The default is 1.2 and 0.8.
        custom_explore_fn: a function that gets the perturbed configuration, and returns the one to use.
        log_config: whether each change is written to pbt_global.txt and pbt_policy_ID.txt. The default is True.
        require_attrs: whether a result without ``time_attr`` or ``metric`` is an error. The default is True.
        synch: whether trials wait for each other at the end of each interval. The default is False.
        reward_attr: the older way to name a metric to maximize.

    Examples:
        After two steps, the slow trial continues from the fast trial's checkpoint, with a similar speed:

        >>> from mobula import tune
        >>> def walk(config):
        ...     checkpoint = tune.get_checkpoint()
        ...     state = checkpoint.to_dict() if checkpoint else {"distance": 0}
        ...     while True:
        ...         state["distance"] += config["speed"]
        ...         tune.report(state, checkpoint=tune.Checkpoint.from_dict(state))
        >>> scheduler = tune.schedulers.PopulationBasedTraining(
        ...     time_attr="training_iteration",
        ...     perturbation_interval=2,
        ...     hyperparam_mutations={"speed": tune.uniform(8, 12)},
        ...     synch=True,
        ... )
        >>> results = tune.Tuner(
        ...     walk,
        ...     param_space={"speed": tune.grid_search([1.0, 10.0])},
        ...     tune_config=tune.TuneConfig(metric="distance", mode="max", scheduler=scheduler),
        ...     run_config=tune.RunConfig(stop={"training_iteration": 3}, verbose=0),
        ... ).fit()
        >>> [result.metrics["distance"] >= 28 for result in results]
        [True, True]
    """

    def __init__(
        self,
        time_attr: str = "time_total_s",
        metric: str | None = None,
        mode: str | None = None,
        perturbation_interval: float = 60.0,
        burn_in_period: float = 0.0,
        hyperparam_mutations: Metrics | None = None,
        quantile_fraction: float = 0.25,
        resample_probability: float = 0.25,
        perturbation_factors: tuple[float, float] = (1.2, 0.8),
        custom_explore_fn: Callable[[Metrics], Metrics] | None = None,
        log_config: bool = True,
        require_attrs: bool = True,
        synch: bool = False,
        *,
        reward_attr: str | None = None,
    ) -> None:
        if not hyperparam_mutations and not custom_explore_fn:
            raise ValueError(
                "PopulationBasedTraining needs hyperparam_mutations or custom_explore_fn, which say what to vary"
            )
        if not 0 <= quantile_fraction <= 0.5:
            raise ValueError(f"quantile_fraction must be between 0 and 0.5, not {quantile_fraction}")
        if perturbation_interval <= 0:
            raise ValueError(f"perturbation_interval must be positive, not {perturbation_interval}")
        super().__init__(time_attr, metric, mode, reward_attr)
        self._mutations = hyperparam_mutations or {}
        _check(self._mutations)
        self._interval = perturbation_interval
        self._burn_in = burn_in_period
        self._fraction = quantile_fraction
        self._resample = resample_probability
        self._factors = perturbation_factors
        self._explore = custom_explore_fn
        self._log_config = log_config
        self._require_attrs = require_attrs
        self._synch = synch
        self._rng = random.Random(seed_from())
        self._members: dict[Trial, _Member] = {}
        self._warned = False

    def on_trial_add(self, tune_controller: Controller, trial: Trial) -> None:
        """Takes a trial into the population, and draws the values that it lacks."""
        self._members[trial] = _Member()
        self._fill(trial, trial.config, self._mutations, "")

    def on_trial_result(self, tune_controller: Controller, trial: Trial, result: Metrics) -> str:
        """Compares a trial whose interval has ended."""
        read = self._read(result)
        member = self._members[trial]
        if read is None and self._require_attrs:
            raise TuneError(
                f"PopulationBasedTraining needs {self._time_attr!r} and {self._metric!r} in every result, "
                "unless require_attrs is False"
            )
        if read is None or read[0] < max(self._burn_in, member.time + self._interval):
            return self.CONTINUE
        if not tune_controller.request_checkpoint(trial):
            if not self._warned:
                warn(
                    f"{trial} has no checkpoint at the end of an interval: "
                    "PopulationBasedTraining leaves it as it is until it has one"
                )
            self._warned = True
            return self.CONTINUE
        member.time, member.score = read
        if self._synch:
            member.arrived = True
            return self.PAUSE
        worst, best = self._extremes(tune_controller)
        if trial in worst and self._exploit(tune_controller, trial, best):
            return self.PAUSE
        following = self.choose_trial_to_run(tune_controller)
        return self.PAUSE if following and self._members[following].time < member.time else self.CONTINUE

    def choose_trial_to_run(self, tune_controller: Controller) -> Trial | None:
        """Returns the waiting trial that is furthest behind.

        With synch, it compares the trials when all have arrived.
        """
        live = tune_controller.get_live_trials()
        if self._synch and all(map(self._waits, live)):
            worst, best = self._extremes(tune_controller)
            for trial in worst:
                self._exploit(tune_controller, trial, best)
            for trial in live:
                self._members[trial].arrived = False
        ready = (trial for trial in live if trial.status in (Trial.PENDING, Trial.PAUSED) and not self._waits(trial))
        return min(ready, key=lambda trial: self._members[trial].time, default=None)

    def _waits(self, trial: Trial) -> bool:
        return trial.status == Trial.PAUSED and self._members[trial].arrived

    def _extremes(self, controller: Controller) -> tuple[list[Trial], list[Trial]]:
        scores = {
            trial: score for trial in controller.get_live_trials() if (score := self._members[trial].score) is not None
        }
        ranked = sorted(scores, key=scores.__getitem__)
        count = min(math.ceil(len(ranked) * self._fraction), len(ranked) // 2)
        return ranked[:count], [
            trial for trial in ranked[len(ranked) - count :] if trial.checkpoint and math.isfinite(scores[trial])
        ]

    def _exploit(self, controller: Controller, trial: Trial, best: list[Trial]) -> bool:
        if not best:
            return False
        donor = self._rng.choice(best)
        config = self._varied(copied(donor.config), self._mutations)
        if self._explore:
            config = self._explore(config)
            if not isinstance(config, dict):
                raise TypeError(f"custom_explore_fn must return the configuration, not {config!r}")
        if self._log_config:
            _log(trial, donor, config)
        controller.clone(trial, donor, config)
        # Its time never goes back, though the donor's may be earlier: else two trials could set each other back for
        # ever.
        self._members[trial] = _Member(max(self._members[trial].time, self._members[donor].time))
        return True

    def _fill(self, trial: Trial, config: Metrics, mutations: Metrics, prefix: str) -> None:
        for name, values in mutations.items():
            if isinstance(values, dict):
                self._fill(trial, config.setdefault(name, {}), values, f"{prefix}{name}/")
                continue
            if name not in config:
                config[name] = self._draw(values)
            trial.evaluated_params[f"{prefix}{name}"] = config[name]

    def _draw(self, values: Any) -> object:
        if isinstance(values, Domain):
            return values.draw(self._rng)
        return values() if callable(values) else self._rng.choice(values)

    def _varied(self, value: Any, values: Any) -> Any:
        if isinstance(values, dict):
            return {**value, **{name: self._varied(value[name], inner) for name, inner in values.items()}}
        if self._rng.random() < self._resample:
            return self._draw(values)
        if isinstance(values, list | tuple | Categorical):
            if value not in values:
                return self._draw(values)
            return values[max(0, min(list(values).index(value) + self._rng.choice((-1, 1)), len(values) - 1))]
        if isinstance(value, bool) or not hasattr(value, "__float__"):
            return self._draw(values)
        product = value * self._rng.choice(self._factors)
        return round(product) if hasattr(value, "__index__") else product


def _log(trial: Trial, donor: Trial, config: Metrics) -> None:
    """Adds a change to the list of all, and to the trial's policy.

    The policy has the changes that its state has gone through, the donor's included.
    """
    iterations = [one.last_result.get("training_iteration") for one in (trial, donor)]
    line = to_json([trial.experiment_tag, donor.experiment_tag, *iterations, donor.config, config]) + "\n"
    directory = os.path.dirname(trial.local_path)
    with open(os.path.join(directory, "pbt_global.txt"), "a") as file:
        file.write(line)
    inherited = Path(directory, f"pbt_policy_{donor.trial_id}.txt")
    Path(directory, f"pbt_policy_{trial.trial_id}.txt").write_text(
        (inherited.read_text() if inherited.exists() else "") + line
    )
