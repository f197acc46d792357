"""The settings of a run."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Literal

from mobula._library_api.calls import check_selectors
from mobula._library_api.ray_options import ray_keywords, refuse_attributes
from mobula._library_api.storage import redacted_repr
from mobula.air._location import Location, is_remote, is_uri, locate
from mobula.air._metrics import Metrics
from mobula.air._resources import PlacementGroupFactory
from mobula.air._storage import StrPath, local_path

_DEFAULT_STORAGE = "~/ray_results"


@dataclass
class CheckpointConfig:
    """When checkpoints are saved, and which ones are kept.

    Attributes:
        num_to_keep: how many of the best checkpoints are kept, in addition to the latest. The default, None, keeps all.
        checkpoint_score_attribute: the metric that ranks checkpoints. By default, newer is better. No checkpoint is
            deleted until one has this metric.
        checkpoint_score_order: "max" (the default) if a greater value is better, or else "min".
        checkpoint_frequency: the number of steps between the checkpoints of a Trainable class. The default, 0, saves
            none between steps. A function passes its checkpoints to ``report`` instead.
        checkpoint_at_end: whether a Trainable class is saved when it finishes. By default, a Tuner saves it if the
            class defines ``save_checkpoint``.

    Examples:
        Keep the checkpoint with the lowest loss, and the latest one:

        >>> from mobula import train
        >>> def overfit():
        ...     for loss in [0.9, 0.2, 0.5, 0.7]:
        ...         train.report({"loss": loss}, checkpoint=train.Checkpoint.from_dict({}))
        >>> keep = train.CheckpointConfig(1, checkpoint_score_attribute="loss", checkpoint_score_order="min")
        >>> result = train.DataParallelTrainer(overfit, run_config=train.RunConfig(checkpoint_config=keep)).fit()
        >>> sorted(metrics["loss"] for _, metrics in result.best_checkpoints)
        [0.2, 0.7]
    """

    num_to_keep: int | None = None
    checkpoint_score_attribute: str | None = None
    checkpoint_score_order: str = "max"
    checkpoint_frequency: int = 0
    checkpoint_at_end: bool | None = None

    def __post_init__(self) -> None:
        if self.num_to_keep is not None and self.num_to_keep < 1:
            raise ValueError(f"num_to_keep must be at least 1, or None to keep all, not {self.num_to_keep}")
        if self.checkpoint_score_order not in ("max", "min"):
            raise ValueError(f'checkpoint_score_order must be "max" or "min", not {self.checkpoint_score_order!r}')
        if self.checkpoint_frequency < 0:
            raise ValueError(f"checkpoint_frequency cannot be negative: {self.checkpoint_frequency}")


@refuse_attributes(
    "controller_failure_limit max_preemption_failures preemption_grace_s relax_collectives_on_preemption"
)
# The driver controls a run, so there is no controller that could fail.
@ray_keywords(
    hints="controller_failure_limit",
    refused={"max_preemption_failures": -1, "preemption_grace_s": 0.0, "relax_collectives_on_preemption": False},
)
@dataclass
class FailureConfig:
    """How a run handles failures.

    Attributes:
        max_failures: how often a trial or a training run restarts from its latest checkpoint. The default is 0, and -1
            means no limit.
        fail_fast: whether the first failed trial stops the experiment. With "raise", the trial's exception is raised.
            The default is False. With any other value, ``max_failures`` must be 0.

    Examples:
        >>> from mobula import train
        >>> def fail_once():
        ...     if train.get_checkpoint() is None:
        ...         train.report({"resumed": False}, checkpoint=train.Checkpoint.from_dict({}))
        ...         raise RuntimeError("a simulated failure")
        ...     train.report({"resumed": True})
        >>> run_config = train.RunConfig(failure_config=train.FailureConfig(max_failures=1))
        >>> train.DataParallelTrainer(fail_once, run_config=run_config).fit().metrics["resumed"]
        True
    """

    max_failures: int = 0
    fail_fast: bool | Literal["raise"] = False

    def __post_init__(self) -> None:
        if self.max_failures < -1:
            raise ValueError(f"max_failures must be a count, or -1 for no limit, not {self.max_failures}")
        if self.fail_fast not in (False, True, "raise", "RAISE"):
            raise ValueError(f'fail_fast must be True, False or "raise", not {self.fail_fast!r}')
        if self.fail_fast and self.max_failures:
            raise ValueError("fail_fast stops the run at the first failure, so max_failures must be 0")


@dataclass
class SyncConfig:
    """How soon files reach remote storage. Local storage is written directly, so it needs no synchronization.

    Attributes:
        sync_period: the longest time between uploads of results, in seconds. The default is 300. Results are also
            uploaded soon after each checkpoint and each trial.
        sync_timeout: has no effect. The timeouts of the file system apply.
        sync_artifacts: whether the files in a trial's working directory are uploaded when the trial stops. The default
            is False.
        sync_artifacts_on_checkpoint: whether ``sync_artifacts`` also uploads them with each checkpoint. The default is
            True.
    """

    sync_period: int = 300
    sync_timeout: int = 1800
    sync_artifacts: bool = False
    sync_artifacts_on_checkpoint: bool = True


@refuse_attributes("from_placement_group_factory topology use_tpu")
@ray_keywords(refused={"topology": None, "use_tpu": False})
@dataclass
class ScalingConfig:
    """The number of training workers, and their resources.

    A field may be a Tune search space, so the values are validated only when they are used.

    Examples:
        >>> from mobula import train
        >>> train.ScalingConfig(num_workers=4, use_gpu=True).total_resources
        {'GPU': 4.0}
        >>> train.ScalingConfig(num_workers=2, resources_per_worker={"CPU": 4}).total_resources
        {'CPU': 8.0}

        An elastic group has between two and eight workers:

        >>> elastic = train.ScalingConfig(num_workers=(2, 8))
        >>> elastic.min_workers, elastic.max_workers
        (2, 8)
    """

    num_workers: int | tuple[int, int] = 1
    """The number of workers, or the minimum and maximum for an elastic group, whose size follows the free resources."""
    use_gpu: bool = False
    """Whether each worker reserves one GPU instead of one CPU. A TorchTrainer then uses NCCL instead of gloo."""
    resources_per_worker: dict[str, float] | None = None
    """The resources of each worker, such as ``{"CPU": 4}``. They are merged into the default of one CPU or one GPU."""
    placement_strategy: str = "PACK"
    """The strategy of the workers' placement group: "PACK", "SPREAD", "STRICT_PACK" or "STRICT_SPREAD"."""
    accelerator_type: str | None = None
    """The type of accelerator that the workers' nodes must have, such as "A100". By default, any node will do."""
    trainer_resources: dict[str, float] | None = None
    """The resources of the process that coordinates the workers. They are reserved only in a trial of Tune."""
    elastic_resize_monitor_interval_s: float = 60.0
    """How long an elastic group below its maximum size runs before it checks for free resources, in seconds."""
    label_selector: dict[str, str] | list[dict[str, str]] | None = None
    """Conditions on the labels of the workers' nodes: one selector for all workers, or a list with one for each."""

    @property
    def min_workers(self) -> int:
        """The minimum number of workers."""
        return self.num_workers[0] if isinstance(self.num_workers, tuple | list) else self.num_workers

    @property
    def max_workers(self) -> int:
        """The maximum number of workers."""
        return self.num_workers[1] if isinstance(self.num_workers, tuple | list) else self.num_workers

    @property
    def worker_resources(self) -> dict[str, float]:
        """The resources of each worker. The default is one GPU with ``use_gpu``, and otherwise one CPU."""
        resources = {"GPU" if self.use_gpu else "CPU": 1.0, **(self.resources_per_worker or {})}
        if self.accelerator_type:
            resources.setdefault(f"accelerator_type:{self.accelerator_type}", 0.001)
        return {name: amount for name, amount in resources.items() if amount}

    @property
    def num_cpus_per_worker(self) -> float:
        """The CPUs of each worker."""
        return self.worker_resources.get("CPU", 0)

    @property
    def num_gpus_per_worker(self) -> float:
        """The GPUs of each worker."""
        return self.worker_resources.get("GPU", 0)

    @property
    def num_tpus_per_worker(self) -> float:
        """The amount of the custom resource "TPU" of each worker."""
        return self.worker_resources.get("TPU", 0)

    @property
    def additional_resources_per_worker(self) -> dict[str, float]:
        """The resources of each worker other than CPUs and GPUs."""
        return {name: amount for name, amount in self.worker_resources.items() if name not in ("CPU", "GPU")}

    @property
    def elasticity_enabled(self) -> bool:
        """Whether the number of workers may vary."""
        return self.min_workers != self.max_workers

    @property
    def total_resources(self) -> dict[str, float]:
        """The resources of the whole training run."""
        return self.as_placement_group_factory().required_resources

    def _selectors(self) -> list[dict[str, str]]:
        """Returns the label selector of each worker. Raises ValueError if ``label_selector`` is invalid."""
        selectors = (
            self.label_selector
            if isinstance(self.label_selector, list)
            else [self.label_selector or {}] * self.max_workers
        )
        check_selectors("label_selector", selectors, self.max_workers)
        return selectors

    def as_placement_group_factory(self) -> PlacementGroupFactory:
        """Returns a bundle for the coordinating process, and one for each worker."""
        bundles = [self.trainer_resources or {}, *[self.worker_resources] * self.max_workers]
        return PlacementGroupFactory(bundles, self.placement_strategy, bundle_label_selector=[{}, *self._selectors()])


@dataclass
class LoggingConfig:
    """The level of Ray Train's own log, for ``RunConfig(logging_config=…)``.

    It has no effect, because Mobula writes no such log.
    """

    log_level: int | str = "INFO"


@refuse_attributes("health_config logging_config storage_context")
@ray_keywords(hints="logging_config", refused={"health_config": None})  # LoggingConfig says why it is a hint.
@dataclass
class RunConfig:
    """The storage, the stopping conditions and the callbacks of a run.

    Attributes:
        name: the run's directory below ``storage_path``. The default is the name of the trainable or of the trainer's
            class, followed by the time. A trainer resumes from the latest checkpoint in this directory.
        storage_path: a directory, or a URI such as ``s3://bucket/folder``. The default is ``~/ray_results``,
            unless RAY_STORAGE sets another for Tune.
        storage_filesystem: the pyarrow file system that contains ``storage_path``. By default, the path determines it.
        failure_config: how often the run restarts after a failure. By default, it does not restart.
        checkpoint_config: which checkpoints are kept. By default, all are kept.
        sync_config: how soon files reach remote storage. The default is ``SyncConfig()``.
        verbose: with 0, no progress is printed. By default, it is printed.
        stop: when to stop a trial or a training run. It is a dict of metrics and their thresholds, a function of the
            trial id and the result, or a Stopper. By default, each runs to its end.
        callbacks: instances of ``tune.Callback`` for a Tuner, or of ``train.UserCallback`` for a trainer. By default,
            there are none.
        progress_reporter: for Tune, a CLIReporter that chooses the columns. By default, Tune chooses them.
        log_to_file: for Tune, whether a trial's output is written to files in its directory. It is False (the default),
            True, a file name, or two file names.
        local_dir: the older name of ``storage_path``.
        worker_runtime_env: the runtime environment of workers and trials. By default, they have that of the job.

    Examples:
        >>> import os
        >>> from mobula import tune
        >>> def count(config):
        ...     for step in range(100):
        ...         tune.report({"step": step})
        >>> run_config = tune.RunConfig(name="count", storage_path="results", stop={"step": 3}, verbose=0)
        >>> results = tune.Tuner(count, run_config=run_config).fit()
        >>> os.path.relpath(results.experiment_path), results[0].metrics["step"]
        ('results/count', 3)
    """

    name: str | None = None
    storage_path: StrPath | None = None
    storage_filesystem: object = None
    failure_config: FailureConfig = field(default_factory=FailureConfig)
    checkpoint_config: CheckpointConfig = field(default_factory=CheckpointConfig)
    sync_config: SyncConfig | None = None
    verbose: int | None = None
    stop: Mapping[str, object] | Callable[[str, Metrics], bool] | None = None
    callbacks: Sequence[object] | None = None
    progress_reporter: object = None
    log_to_file: bool | str | Sequence[str] = False
    local_dir: StrPath | None = None
    worker_runtime_env: Mapping[str, object] | None = None

    def __post_init__(self) -> None:
        path = self.storage_path or self.local_dir
        if not is_remote(self.storage_filesystem):
            preset = None if path else os.environ.get("RAY_STORAGE")
            path = path or preset
            self.storage_path = path if path and is_uri(path) else local_path(path or _DEFAULT_STORAGE)
            if preset:
                vars(self)["_preset"] = self.storage_path
        elif path is None and self.storage_path is None:
            raise ValueError("storage_filesystem needs a storage_path, which is a directory within it")
        else:
            self.storage_path = os.fspath(path or "")
        self.failure_config = self.failure_config or FailureConfig()
        self.checkpoint_config = self.checkpoint_config or CheckpointConfig()

    def __repr__(self) -> str:
        return redacted_repr(self)

    @property
    def storage(self) -> Location:
        """The directory in which runs have their own directories."""
        return locate(_DEFAULT_STORAGE if self.storage_path is None else self.storage_path, self.storage_filesystem)

    def directory(self, default_name: str) -> str:
        """Creates the directory of the run, and returns its path. Raises OSError if it cannot be written."""
        return run_location(self, default_name).path


def without_preset(config: RunConfig) -> RunConfig:
    """Returns the settings as they would be without RAY_STORAGE, which Ray applies to Tune but not to Train."""
    is_preset = "_preset" in vars(config) and vars(config)["_preset"] == config.storage_path
    return replace(config, storage_path=_DEFAULT_STORAGE) if is_preset else config


def run_location(config: RunConfig, default_name: str) -> Location:
    """Makes and returns the directory of a run. Raises OSError if it cannot be written."""
    location = config.storage / (config.name or default_name).rstrip("/")
    location.make_writable()
    return location
