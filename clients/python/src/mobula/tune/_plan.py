"""What an experiment is to do. Every form of the API makes a Plan, and the runner knows nothing else."""

from __future__ import annotations

import datetime
import os
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Protocol, TypeAlias

from mobula.air import Checkpoint, Context, RunConfig, SyncConfig
from mobula.air._default_callbacks import from_variable
from mobula.air._metrics import Metrics, flatten, sign
from mobula.tune import _registry
from mobula.tune._assignment import Assignment
from mobula.tune._callback import Callback
from mobula.tune._progress import Progress
from mobula.tune._text import file_name
from mobula.tune._trainable import Trainable
from mobula.tune._trial import Trial
from mobula.tune.schedulers import FIFOScheduler, TrialScheduler, create_scheduler
from mobula.tune.search import BasicVariantGenerator, Searcher, create_searcher
from mobula.tune.stopper import CombinedStopper, FunctionStopper, Stopper, TimeoutStopper


class Settings(Protocol):
    """Something that can be a search space, as the configurations of ``mobula.rl``."""

    def to_dict(self) -> Metrics:
        """Returns the search space."""
        ...


Space: TypeAlias = Mapping[str, object] | Settings


@dataclass
class TuneConfig:
    """How configurations are chosen and trials are run.

    Attributes:
        mode: "min" or "max". By default, there is none, and ``get_best_result`` needs it as an argument.
        metric: the metric to optimize. Write "a/b" for a nested metric. If only ``mode`` is set, the metric is the
            single number that a trial returns or reports.
        search_alg: a searcher, or its name such as "optuna". The default is grid and random search.
        scheduler: a scheduler, or its name such as "asha". By default, every trial runs to its end.
        num_samples: how often the space is sampled. The default is 1. Each sample runs the whole grid. With -1,
            sampling continues until the experiment is stopped.
        max_concurrent_trials: how many trials run at a time. By default, as many run as fit.
        time_budget_s: the seconds after which all trials are stopped. By default, there is no limit.
        reuse_actors: whether a process is reused for further trials. The default is False.
        trial_name_creator: a function that returns the name of a trial. By default, the name has the trainable's name
            and the trial's id.
        trial_dirname_creator: a function that returns the name of a trial's directory. By default, that name also has
            the values that vary.
        chdir_to_trial_dir: whether a trial's working directory is the directory of its results. The default is True.

    Examples:
        Two samples of a grid with two values are four trials:

        >>> from mobula import tune
        >>> results = tune.Tuner(
        ...     lambda config: {"loss": config["depth"] + config["noise"]},
        ...     param_space={"depth": tune.grid_search([1, 2]), "noise": tune.uniform(0, 0.1)},
        ...     tune_config=tune.TuneConfig(metric="loss", mode="min", num_samples=2),
        ...     run_config=tune.RunConfig(verbose=0),
        ... ).fit()
        >>> len(results), results.get_best_result().config["depth"]
        (4, 1)
    """

    mode: str | None = None
    metric: str | None = None
    search_alg: Searcher | BasicVariantGenerator | str | None = None
    scheduler: TrialScheduler | str | None = None
    num_samples: int = 1
    max_concurrent_trials: int | None = None
    time_budget_s: float | datetime.timedelta | None = None
    reuse_actors: bool = False
    trial_name_creator: Callable[[Trial], str] | None = None
    trial_dirname_creator: Callable[[Trial], str] | None = None
    chdir_to_trial_dir: bool = True

    def __post_init__(self) -> None:
        if self.mode is not None:
            sign(self.mode)
        if not isinstance(self.metric, str | None):
            raise TypeError(f"metric must be one name, not {self.metric!r}: give several objectives to the searcher")
        if not hasattr(self.num_samples, "__index__") or self.num_samples < -1:
            raise ValueError(f"num_samples must be a count, or -1 for no limit, not {self.num_samples!r}")
        if (self.max_concurrent_trials or 0) < 0:
            raise ValueError(f"max_concurrent_trials cannot be negative: {self.max_concurrent_trials}")


@dataclass(frozen=True, slots=True)
class Resume:
    """Which trials of an earlier run go on from their checkpoints, and which start from the beginning."""

    unfinished: bool = True
    errored: bool = False
    restart_errored: bool = False


def space_of(space: Space | None) -> Metrics:
    """Returns a search space as a dict."""
    found = getattr(space, "to_dict", lambda: space)()
    if not isinstance(found, Mapping | None):
        raise TypeError(f"a search space must be a dict, not {type(space).__name__}")
    return dict(found or {})


class Plan:
    """The arguments of an experiment, checked and with their defaults.

    ``options`` may have "restore" and "resources_per_trial" of ``run``.
    """

    def __init__(
        self,
        trainable: _registry.Tunable,
        space: Space | None,
        tune: TuneConfig,
        run: RunConfig,
        options: Metrics | None = None,
    ) -> None:
        self.tune = tune
        self.run = run
        self.options = options or {}
        # every new trial starts from it
        self.origin = Checkpoint(self.options["restore"]) if "restore" in self.options else None
        self.name = file_name(_registry.name_of(trainable)) or "trial"
        self.trainable = _registry.resolve(trainable)
        self.space = space_of(space)
        self.metric = tune.metric or ("_metric" if tune.mode else None)
        self.search = (
            create_searcher(tune.search_alg)
            if isinstance(tune.search_alg, str)
            else tune.search_alg or BasicVariantGenerator()
        )
        if isinstance(self.search, type) or not (
            isinstance(self.search, BasicVariantGenerator) or hasattr(self.search, "suggest")
        ):
            raise TypeError(f"search_alg must be an instance of a Searcher or a name, not {self.search!r}")
        self.scheduler = (
            create_scheduler(tune.scheduler) if isinstance(tune.scheduler, str) else tune.scheduler or FIFOScheduler()
        )
        if not isinstance(self.scheduler, TrialScheduler):
            raise TypeError(f"scheduler must be an instance of a TrialScheduler or a name, not {self.scheduler!r}")
        self.scheduler.set_search_properties(self.metric, tune.mode)
        self.callbacks = [callback for callback in run.callbacks or () if isinstance(callback, Callback)]
        if len(self.callbacks) != len(run.callbacks or ()):
            raise TypeError(f"callbacks must be instances of tune.Callback, not {run.callbacks!r}")
        self.callbacks += from_variable("RAY_TUNE_CALLBACKS", Callback)
        self.limits, self.stopper = self._stops()
        self.is_class = isinstance(self.trainable, type)
        self.can_save = self.is_class and any(
            getattr(self.trainable, name) is not getattr(Trainable, name) for name in ("save", "save_checkpoint")
        )
        keeping = run.checkpoint_config
        if (keeping.checkpoint_frequency or keeping.checkpoint_at_end) and not self.can_save:
            raise ValueError(
                "checkpoint_frequency and checkpoint_at_end need a class with save_checkpoint(); "
                "a function reports its checkpoints"
            )
        self.save_at_end = self.can_save and keeping.checkpoint_at_end is not False
        self._output_files = self._outputs()
        if "resources_per_trial" in self.options:
            self.trainable = _registry.with_resources(self.trainable, self.options["resources_per_trial"])

    @property
    def concurrency(self) -> int | None:
        """How many trials may run at a time."""
        return min(
            filter(None, (self.tune.max_concurrent_trials, getattr(self.search, "max_concurrent", None))), default=None
        )

    @property
    def adaptive(self) -> bool:
        """Whether results decide which trials run, or for how long.

        They do if there is a searcher, a scheduler or a stopper that may remember them.
        """
        return (
            not isinstance(self.search, BasicVariantGenerator)
            or type(self.scheduler) is not FIFOScheduler
            or callable(self.run.stop)
        )

    def assignment(self, trial: Trial, experiment_name: str) -> Assignment:
        """Returns what a process needs to run a trial from its latest checkpoint."""
        checkpoint, result = trial.checkpoints.kept[-1] if trial.checkpoint else (self.origin, {})
        return Assignment(
            context=Context(
                experiment_name=experiment_name,
                trial_id=trial.trial_id,
                trial_name=str(trial),
                trial_dir=trial.path,
                trial_resources=trial.placement_group_factory,
                _storage=trial.location,
            ),
            directory=trial.path,
            filesystem=trial.location.filesystem,
            sync=self.run.sync_config or SyncConfig(),
            config=trial.config,
            checkpoint=checkpoint,
            checkpoint_names={kept.location.name for kept, _ in trial.checkpoints.kept},
            counts=Progress.after(result).counts(),
            limits=self.limits,
            watched=type(self.scheduler) is not FIFOScheduler or callable(self.run.stop) or bool(self.callbacks),
            checkpoint_frequency=self.run.checkpoint_config.checkpoint_frequency,
            checkpoint_at_end=self.save_at_end,
            change_directory=self.tune.chdir_to_trial_dir and os.environ.get("RAY_CHDIR_TO_TRIAL_DIR") != "0",
            output_files=self._output_files,
        )

    def _stops(self) -> tuple[dict[str, float], Stopper]:
        stop = self.run.stop or {}
        limits = flatten(stop) if isinstance(stop, Mapping) else {}
        if (
            isinstance(stop, type)
            or not (isinstance(stop, Mapping) or callable(stop))
            or not all(hasattr(x, "__float__") for x in limits.values())
        ):
            raise TypeError(
                "stop must be a dict of metrics and numbers, a function of trial id and result, "
                f"or an instance of a Stopper, not {stop!r}"
            )
        stopper = (
            Stopper() if isinstance(stop, Mapping) else stop if isinstance(stop, Stopper) else FunctionStopper(stop)
        )
        return limits, CombinedStopper(
            stopper, TimeoutStopper(self.tune.time_budget_s)
        ) if self.tune.time_budget_s else stopper

    def _outputs(self) -> tuple[str, str] | None:
        match self.run.log_to_file or False:
            case False:
                return None
            case True:
                return "stdout", "stderr"
            case str(name):
                return name, name
            case [str(out), str(err)]:
                return out, err
        raise ValueError(f"log_to_file must be True, the name of a file, or two names, not {self.run.log_to_file!r}")
