"""The forms of the API that came before the Tuner: ``run``, ``run_experiments`` and their companions."""

from __future__ import annotations

import dataclasses
import datetime
import inspect
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Literal, TypedDict, Unpack

from mobula._library_api.ray_options import ray_keywords, refuse_attributes, unsupported
from mobula._library_api.signatures import read_signature
from mobula.air import CheckpointConfig, FailureConfig, RunConfig, SyncConfig, get_context
from mobula.air._metrics import Metrics
from mobula.air._storage import StrPath
from mobula.tune import _journal, _settings
from mobula.tune._analysis import ExperimentAnalysis
from mobula.tune._callback import Callback
from mobula.tune._errors import TuneError, summary
from mobula.tune._experiment import conduct
from mobula.tune._plan import Plan, Resume, Space, TuneConfig, space_of
from mobula.tune._registry import Resources, Tunable
from mobula.tune._reporter import ProgressReporter
from mobula.tune._text import warn
from mobula.tune._trial import Trial
from mobula.tune.schedulers import TrialScheduler
from mobula.tune.search import BasicVariantGenerator, Searcher, _space
from mobula.tune.search.sample import sample_from

_OLD_NAMES = {"repeat": "num_samples", "resources": "resources_per_trial", "trial_resources": "resources_per_trial"}
_PLACE = ("name", "storage_path", "storage_filesystem", "local_dir")
_RESUMES = {
    "": Resume(),
    "ERRORED": Resume(errored=True),
    "RESTART_ERRORED": Resume(restart_errored=True),
    "ERRORED_ONLY": Resume(unfinished=False, errored=True),
    "RESTART_ERRORED_ONLY": Resume(unfinished=False, restart_errored=True),
}


class Options(TypedDict, total=False):
    """The options of ``run``, ``run_experiments`` and ``Experiment``. Each of them is optional.

    Attributes:
        config: the search space. By default, the configuration is empty.
        resources_per_trial: the resources of a trial, as for ``with_resources``. The default is one CPU.
        restore: the directory of a checkpoint from which every new trial starts.
        resume: True continues the experiment with this name, and "AUTO" starts it if there is nothing to continue.
            "AUTO+ERRORED" also resumes failed trials, and "AUTO+RESTART_ERRORED" restarts them from the beginning.
            With "_ONLY" after either, unfinished trials do not continue. By default, a new experiment starts.
        raise_on_failed_trial: whether a failed trial raises TuneError at the end. The default is True.
        checkpoint_freq: the older name of ``CheckpointConfig.checkpoint_frequency``.
        checkpoint_at_end: as in `CheckpointConfig`, but the default is False.
        keep_checkpoints_num: the older name of ``CheckpointConfig.num_to_keep``.
        checkpoint_score_attr: the metric that ranks checkpoints. Write "min-loss" if a lower loss is better.
        metric: as in `TuneConfig`.
        mode: as in `TuneConfig`.
        num_samples: as in `TuneConfig`.
        search_alg: as in `TuneConfig`.
        scheduler: as in `TuneConfig`.
        max_concurrent_trials: as in `TuneConfig`.
        time_budget_s: as in `TuneConfig`.
        reuse_actors: as in `TuneConfig`.
        trial_name_creator: as in `TuneConfig`.
        trial_dirname_creator: as in `TuneConfig`.
        chdir_to_trial_dir: as in `TuneConfig`.
        stop: as in `RunConfig`.
        storage_path: as in `RunConfig`.
        storage_filesystem: as in `RunConfig`.
        local_dir: as in `RunConfig`.
        checkpoint_config: a `CheckpointConfig`, or a dict of its fields.
        sync_config: as in `RunConfig`.
        verbose: as in `RunConfig`.
        progress_reporter: as in `RunConfig`.
        log_to_file: as in `RunConfig`.
        callbacks: as in `RunConfig`.
        max_failures: as in `FailureConfig`.
        fail_fast: as in `FailureConfig`.
    """

    config: Space | None
    resources_per_trial: Resources | None
    restore: StrPath | None
    resume: bool | str | None
    raise_on_failed_trial: bool
    checkpoint_freq: int
    checkpoint_at_end: bool
    keep_checkpoints_num: int | None
    checkpoint_score_attr: str | None
    metric: str | None
    mode: str | None
    num_samples: int
    search_alg: Searcher | BasicVariantGenerator | str | None
    scheduler: TrialScheduler | str | None
    max_concurrent_trials: int | None
    time_budget_s: float | datetime.timedelta | None
    reuse_actors: bool
    trial_name_creator: Callable[[Trial], str] | None
    trial_dirname_creator: Callable[[Trial], str] | None
    chdir_to_trial_dir: bool
    stop: Mapping[str, object] | Callable[[str, Metrics], bool] | None
    storage_path: StrPath | None
    storage_filesystem: object
    local_dir: StrPath | None
    checkpoint_config: CheckpointConfig | Metrics | None
    sync_config: SyncConfig | None
    verbose: int | None
    progress_reporter: ProgressReporter | None
    log_to_file: bool | str | Sequence[str]
    callbacks: Sequence[Callback] | None
    max_failures: int
    fail_fast: bool | Literal["raise"]


@refuse_attributes(
    "PUBLIC_KEYS checkpoint_config checkpoint_dir get_trainable_name local_dir local_path path public_spec "
    "register_if_needed remote_path stopper"
)
class Experiment:
    """A named experiment: a trainable, and options of ``run``."""

    @ray_keywords(refused={"export_formats": []})
    def __init__(self, name: str, run: Tunable, **options: Unpack[Options]) -> None:
        self.name = name
        self.run_identifier = run
        self.spec: Metrics = {_OLD_NAMES.get(option, option): value for option, value in options.items()}

    @classmethod
    def from_json(cls, name: str, spec: Metrics) -> Experiment:
        """Returns the experiment of a dict with "run" and options.

        In its "config", a ``lambda spec:`` stands for ``sample_from``.
        """
        if "run" not in spec:
            raise TuneError(f'the experiment {name!r} does not say what to "run"')
        spec, space = dict(spec), space_of(spec.get("config"))
        if "env" in spec:
            space["env"] = spec.pop("env")
        drawn = {
            path: sample_from(f)
            for path, f in _space.leaves(space)
            if inspect.isfunction(f) and _positional_names(f) == ["spec"]
        }
        spec["config"] = _space.replaced(space, drawn)
        return cls(name, **spec)


@ray_keywords(refused={"resume_config": None})
def run(
    run_or_experiment: Tunable | Experiment, name: str | None = None, **options: Unpack[Options]
) -> ExperimentAnalysis:
    """Runs an experiment, as ``Tuner.fit`` does. This is the older form of the API.

    Args:
        run_or_experiment: a trainable as for `Tuner`, or an `Experiment`.
        name: the directory of the experiment below ``storage_path``. The default is the trainable's name and the time.
        **options: the keys of `Options`.

    Raises:
        TuneError: a trial has failed, and ``raise_on_failed_trial`` is not False.

    Examples:
        >>> from mobula import tune
        >>> def objective(config):
        ...     tune.report(loss=config["x"] ** 2)
        >>> space = {"x": tune.grid_search([-2, 1])}
        >>> tune.run(objective, config=space, metric="loss", mode="min", verbose=0).best_config
        {'x': 1}
    """
    analysis = _conduct(run_or_experiment, name, dict(options))
    _raise_failures(analysis.trials, analysis.trials if _raises(run_or_experiment, options) else [])
    return analysis


# Experiments are independent, so their order changes no result.
@ray_keywords(hints="concurrent", refused={"resume_config": None})
def run_experiments(
    experiments: Experiment | Sequence[Experiment] | Mapping[str, Metrics],
    *scheduler_first: TrialScheduler,
    **options: Unpack[Options],
) -> list[Trial]:
    """Runs experiments one after another, and returns all their trials.

    The options are defaults for all experiments.
    """
    if scheduler_first:
        (options["scheduler"],) = scheduler_first
    if isinstance(experiments, Mapping):
        experiments = [Experiment.from_json(name, spec) for name, spec in experiments.items()]
    listed = [experiments] if isinstance(experiments, Experiment) else experiments
    results = [(experiment, _conduct(experiment, None, dict(options)).trials) for experiment in listed]
    trials = [trial for _, own in results for trial in own]
    _raise_failures(trials, [trial for experiment, own in results if _raises(experiment, options) for trial in own])
    return trials


def _raises(experiment: Tunable | Experiment, options: Options) -> bool:
    own = experiment.spec if isinstance(experiment, Experiment) else {}
    return bool({**options, **own}.get("raise_on_failed_trial", True))


def _raise_failures(trials: list[Trial], required: list[Trial]) -> None:
    if failed := [trial for trial in required if trial.error is not None]:
        raise TuneError(f"{summary(failed)}\nTrials did not complete: {len(failed)} of {len(trials)}") from failed[
            0
        ].error


def _conduct(trainable: Tunable | Experiment, name: str | None, options: Metrics) -> ExperimentAnalysis:
    if isinstance(trainable, Experiment):
        return _conduct(trainable.run_identifier, name or trainable.name, {**options, **trainable.spec})
    if unknown := [
        option for option, value in options.items() if option not in Options.__annotations__ and value is not None
    ]:
        advice = (
            f"an experiment has no option {', '.join(unknown)}; there are {', '.join(sorted(Options.__annotations__))}"
        )
        raise unsupported(", ".join(unknown), advice, error=TypeError)
    options = {option: value for option, value in {**options, "name": name}.items() if value is not None}
    place = _filled(RunConfig, {}, {option: options[option] for option in _PLACE if option in options})
    resume = _resume(options.get("resume"), place)
    base = _settings.Settings(
        options.get("config"), TuneConfig(), RunConfig(checkpoint_config=CheckpointConfig(checkpoint_at_end=False)), {}
    )
    if resume is not None:
        try:
            base = _settings.read(place.storage / str(name), trainable, base.space)
        except TuneError as e:
            warn(f"only the options of this call apply, because {e}")
    options["checkpoint_config"] = _checkpoint_config(base.run.checkpoint_config, options)
    options["failure_config"] = _filled(FailureConfig, vars(base.run.failure_config), options)
    run_config = _filled(RunConfig, {**vars(base.run), **dict.fromkeys(_PLACE)}, options)
    own = base.options | {
        option: options[option] for option in ("restore", "resources_per_trial") if options.get(option)
    }
    return conduct(Plan(trainable, base.space, _filled(TuneConfig, vars(base.tune), options), run_config, own), resume)


def _filled(settings: Any, defaults: Metrics, options: Metrics) -> Any:
    """Returns an instance of a dataclass with those options and defaults that are its fields."""
    values = {**defaults, **options}
    return settings(
        **{field.name: values[field.name] for field in dataclasses.fields(settings) if field.name in values}
    )


def _checkpoint_config(default: CheckpointConfig, options: Metrics) -> CheckpointConfig:
    given = options.get("checkpoint_config", default)
    fields = dict(given if isinstance(given, Mapping) else vars(given))
    for old, new in (("checkpoint_freq", "checkpoint_frequency"), ("keep_checkpoints_num", "num_to_keep")):
        if options.get(old) or (old in options and given is default and old == "checkpoint_freq"):
            fields[new] = options[old]
    if score := options.get("checkpoint_score_attr"):
        fields.update(
            checkpoint_score_attribute=score.removeprefix("min-"),
            checkpoint_score_order="min" if score.startswith("min-") else "max",
        )
    if given is default:
        fields["checkpoint_at_end"] = options.get("checkpoint_at_end", default.checkpoint_at_end)
    else:
        fields["checkpoint_at_end"] = bool(options.get("checkpoint_at_end") or fields.get("checkpoint_at_end"))
    return CheckpointConfig(**fields)


def _resume(resume: bool | str | None, config: RunConfig) -> Resume | None:
    if not resume:
        return None
    text = "" if resume is True else resume
    which = text.removeprefix("AUTO").removeprefix("LOCAL").removeprefix("+")
    if which not in _RESUMES:
        raise ValueError(
            f'resume must be True, "AUTO", or "AUTO+" and one of {", ".join(filter(None, _RESUMES))}, not {resume!r}'
        )
    if config.name and _journal.events(config.storage / config.name):
        return _RESUMES[which]
    if not text.startswith("AUTO"):
        raise ValueError(
            f'{config.storage} has no experiment named {config.name!r} to resume; resume="AUTO" would begin one'
        )
    return None


def is_session_enabled() -> bool:
    """Reports whether the caller runs in a trial."""
    return get_context().trial_id is not None


def get_trial_id() -> str | None:
    """Returns the id of the calling trial."""
    return get_context().trial_id


def get_trial_name() -> str | None:
    """Returns the name of the calling trial."""
    return get_context().trial_name


def get_trial_dir() -> str | None:
    """Returns the directory of the calling trial."""
    return get_context().trial_dir


def _positional_names(function: Callable[..., object]) -> list[str]:
    return [p.name for p in read_signature(function).parameters.values() if p.kind <= p.POSITIONAL_OR_KEYWORD]
