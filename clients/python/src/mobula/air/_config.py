"""The settings of a run."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Literal

from mobula.air._location import Location, is_remote, is_uri, locate
from mobula.air._metrics import Metrics
from mobula.air._resources import PlacementGroupFactory
from mobula.air._storage import StrPath, local_path

_DEFAULT_STORAGE = "~/ray_results"


@dataclass
class CheckpointConfig:
    """Which checkpoints are made and kept.

    Attributes:
        num_to_keep: how many of the best stay on disk, beside the latest; None keeps all.
        checkpoint_score_attribute: the metric that ranks them; without one, newer is better. None is deleted until one has this metric.
        checkpoint_score_order: "max" or "min".
        checkpoint_frequency: a Trainable class is saved after every so many steps.
        checkpoint_at_end: a Trainable class is saved when it ends.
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


@dataclass
class FailureConfig:
    """What follows a failure.

    Attributes:
        max_failures: how often a trial or a training starts again from its latest checkpoint; -1 is without limit.
        fail_fast: the first failed trial ends the experiment; with "raise", by its own exception.
    """

    max_failures: int = 0
    fail_fast: bool | Literal["raise"] = False

    def __post_init__(self) -> None:
        if self.max_failures < -1:
            raise ValueError(f"max_failures must be a count, or -1 for no limit, not {self.max_failures}")
        if self.fail_fast not in (False, True, "raise", "RAISE"):
            raise ValueError(f'fail_fast must be True, False or "raise", not {self.fail_fast!r}')
        if self.fail_fast and self.max_failures:
            raise ValueError("fail_fast ends the run at the first failure, so max_failures must be 0")


@dataclass
class SyncConfig:
    """How soon files reach remote storage. Local storage is written to directly, which meets every setting.

    Attributes:
        sync_period: results are uploaded at least every so many seconds, and also soon after each checkpoint and each trial.
        sync_timeout: has no effect. The timeouts of the file system apply.
        sync_artifacts: the files in a trial's working directory are uploaded when the trial stops.
        sync_artifacts_on_checkpoint: with sync_artifacts, they are also uploaded with each checkpoint.
    """

    sync_period: int = 300
    sync_timeout: int = 1800
    sync_artifacts: bool = False
    sync_artifacts_on_checkpoint: bool = True


@dataclass
class ScalingConfig:
    """How many workers train, and with what. A field may be a search space of Tune, so whoever uses the values checks them."""

    num_workers: int | tuple[int, int] = 1
    """A count, or the least and the most of a group whose size follows the free room."""
    use_gpu: bool = False
    resources_per_worker: dict[str, float] | None = None
    placement_strategy: str = "PACK"
    accelerator_type: str | None = None
    trainer_resources: dict[str, float] | None = None
    elastic_resize_monitor_interval_s: float = 60.0
    """How long a group that could be larger runs before it looks for room."""

    @property
    def min_workers(self) -> int:
        """The least number of workers."""
        return self.num_workers[0] if isinstance(self.num_workers, tuple | list) else self.num_workers

    @property
    def max_workers(self) -> int:
        """The largest number of workers."""
        return self.num_workers[1] if isinstance(self.num_workers, tuple | list) else self.num_workers

    @property
    def worker_resources(self) -> dict[str, float]:
        """What each worker holds: unless told otherwise one GPU with use_gpu, else one CPU."""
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
    def total_resources(self) -> dict[str, float]:
        """What the whole training holds."""
        return self.as_placement_group_factory().required_resources

    def as_placement_group_factory(self) -> PlacementGroupFactory:
        """Returns a bundle for the process that leads the training, and one for each worker."""
        return PlacementGroupFactory([self.trainer_resources or {}, *[self.worker_resources] * self.max_workers], self.placement_strategy)


@dataclass
class RunConfig:
    """Where a run writes, when it stops and who is told of it.

    Attributes:
        name: the run's directory below storage_path; by default the function's name and the time.
        storage_path: a directory or a URI such as s3://bucket/folder; by default ~/ray_results. local_dir is its older name.
        storage_filesystem: a file system of pyarrow, within which storage_path lies.
        verbose: 0 prints no progress.
        stop: for Tune: metrics and the values at which a trial ends, a function of trial id and result, or a Stopper.
        progress_reporter: for Tune: a CLIReporter that chooses the columns.
        log_to_file: for Tune: True, a name or two names of files in a trial's directory for its output.
        worker_runtime_env: the runtime environment of workers and trials.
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
            self.storage_path = path if path and is_uri(path) else local_path(path or _DEFAULT_STORAGE)
        elif path is None and self.storage_path is None:
            raise ValueError("storage_filesystem needs a storage_path, which is a directory within it")
        else:
            self.storage_path = os.fspath(path or "")
        self.failure_config = self.failure_config or FailureConfig()
        self.checkpoint_config = self.checkpoint_config or CheckpointConfig()

    @property
    def storage(self) -> Location:
        """The directory in which runs have their own directories."""
        return locate(_DEFAULT_STORAGE if self.storage_path is None else self.storage_path, self.storage_filesystem)

    def directory(self, default_name: str) -> str:
        """Makes the directory of the run, and returns its path. Raises OSError if it cannot be written."""
        return run_location(self, default_name).path


def run_location(config: RunConfig, default_name: str) -> Location:
    """Makes and returns the directory of a run. Raises OSError if it cannot be written."""
    location = config.storage / (config.name or default_name).rstrip("/")
    location.make_writable()
    return location
