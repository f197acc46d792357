"""One configuration and what became of it."""

from __future__ import annotations

import math
import os
from dataclasses import dataclass, field
from typing import ClassVar

from mobula._library_api.ray_options import refuse_attributes
from mobula._library_api.status.curves import Curves
from mobula.air import Checkpoint, CheckpointConfig, PlacementGroupFactory
from mobula.air._keeper import Keeper
from mobula.air._location import Location, locate
from mobula.air._metrics import Metrics
from mobula.tune._progress import AUTO_RESULT_KEYS

ERROR_FILE = "error.txt"

_UNMEASURED = frozenset(AUTO_RESULT_KEYS) - {"time_this_iter_s"}


def scalars(flat: Metrics) -> dict[str, float]:
    """Returns the numbers of a flattened result that make a curve: the user's, and the duration of the iteration."""
    return {name: value for name, value in flat.items() if name not in _UNMEASURED and isinstance(value, (int, float))}


class _Series:
    """What is remembered of the values of a metric."""

    __slots__ = ("count", "greatest", "least", "recent", "total")

    def __init__(self) -> None:
        self.count = 0
        self.total = 0.0
        self.least = math.inf
        self.greatest = -math.inf
        self.recent: list[float] = []

    def add(self, value: float) -> None:
        self.count += 1
        self.total += value
        if value < self.least:
            self.least = value
        if value > self.greatest:
            self.greatest = value
        self.recent.append(value)
        del self.recent[:-10]

    def add_diverged(self, value: float) -> None:
        """Takes a value that is not finite.

        It is never the least or the greatest, but no mean that includes it is finite.
        """
        self.count += 1
        self.total += value
        self.recent = [*self.recent[-9:], value]

    def analysis(self) -> dict[str, float]:
        means = {f"last-{n}-avg": sum(self.recent[-n:]) / len(self.recent[-n:]) for n in (5, 10)}
        return {
            "min": self.least,
            "max": self.greatest,
            "avg": self.total / self.count,
            "last": self.recent[-1],
            **means,
        }


@refuse_attributes(
    "checkpoint_at_end checkpoint_freq create_placement_group_factory from_directory from_json_state generate_id "
    "get_json_state "
    "get_ray_actor_ip get_trainable_cls handle_error init_local_path init_logdir invalidate_json_state "
    "is_restoring is_saving "
    "latest_checkpoint_result local_dir metric_n_steps node_ip num_failures_after_restore on_checkpoint on_restore "
    "pickled_error_file reset "
    "resolve_config_placeholders restore_run_metadata set_config set_experiment_tag set_location set_ray_actor "
    "set_status set_storage "
    "should_checkpoint should_recover should_stop update_last_result update_resources"
)
@dataclass(eq=False, repr=False)
class Trial:
    """A trial, as callbacks, schedulers and ``ExperimentAnalysis`` see it.

    Attributes:
        evaluated_params: the values of config that were searched, by the names of their paths.
        experiment_tag: its number and those values.
        path: its directory in the storage.
        placement_group_factory: its resources while it runs.
    """

    PENDING: ClassVar[str] = "PENDING"
    RUNNING: ClassVar[str] = "RUNNING"
    PAUSED: ClassVar[str] = "PAUSED"
    TERMINATED: ClassVar[str] = "TERMINATED"
    ERROR: ClassVar[str] = "ERROR"

    trainable_name: str
    trial_id: str
    config: Metrics = field(default_factory=dict)
    evaluated_params: Metrics = field(default_factory=dict)
    experiment_tag: str = ""
    custom_trial_name: str | None = None
    path: str = ""
    status: str = "PENDING"
    last_result: Metrics = field(default_factory=dict)
    error: BaseException | None = None
    num_failures: int = 0
    placement_group_factory: PlacementGroupFactory | None = None
    checkpoints: Keeper = field(default_factory=lambda: Keeper(CheckpointConfig()))
    _series: dict[str, _Series] = field(default_factory=dict)
    _filesystem: object = None  # of remote storage
    _staging: str | None = None  # with remote storage, where the driver writes the files of the trial
    _curves: Curves = field(default_factory=Curves, init=False)

    def note(self, result: Metrics, numbers: dict[str, float]) -> None:
        """Records a result and its ``scalars``."""
        self.last_result = result
        self._curves.add(result.get("training_iteration"), numbers)
        for name, value in numbers.items():
            series = self._series.get(name)
            if -1e308 < value < 1e308:
                (series or self._series.setdefault(name, _Series())).add(value)
            elif series:  # before its first finite value, NaN means that a metric has not been measured yet
                series.add_diverged(math.inf if value > 0 else -math.inf if value < 0 else math.nan)

    def forget(self) -> None:
        """Drops all results, for a start from the beginning."""
        self.last_result, self._series, self._curves = {}, {}, Curves(self._curves.goal)

    def is_finished(self) -> bool:
        """Reports whether the trial has finished or failed."""
        return self.status in (self.TERMINATED, self.ERROR)

    @property
    def metric_analysis(self) -> dict[str, dict[str, float]]:
        """Summaries of each metric.

        They are the "min" and "max" of its finite values, and the "avg", "last", "last-5-avg" and "last-10-avg" of all.
        """
        return {name: series.analysis() for name, series in self._series.items()}

    @property
    def checkpoint(self) -> Checkpoint | None:
        """The latest checkpoint."""
        return self.checkpoints.latest

    @property
    def error_file(self) -> str | None:
        """The file with the traceback of a trial that has failed."""
        return None if self.error is None else os.path.join(self.path, ERROR_FILE)

    @property
    def location(self) -> Location:
        """``path`` together with its file system."""
        return locate(self.path, self._filesystem)

    @property
    def local_path(self) -> str:
        """The same as ``path``, unless the storage is remote.

        Then it is a local directory whose files are uploaded while the experiment runs.
        """
        return self._staging or self.path

    logdir = local_path

    @property
    def local_experiment_path(self) -> str:
        """The directory that contains ``local_path``."""
        return os.path.dirname(self.local_path)

    @property
    def remote_experiment_path(self) -> str:
        """The directory of the experiment in the storage."""
        return os.path.dirname(self.path)

    @property
    def experiment_dir_name(self) -> str:
        """The name of the experiment's directory."""
        return os.path.basename(self.remote_experiment_path)

    @property
    def has_reported_at_least_once(self) -> bool:
        """Whether the trial has a result."""
        return "training_iteration" in self.last_result

    def has_checkpoint(self) -> bool:
        """Reports whether the trial has a checkpoint."""
        return self.checkpoint is not None

    def get_error(self) -> BaseException | None:
        """Returns the exception of a trial that has failed."""
        return self.error

    get_pickled_error = get_error

    def __repr__(self) -> str:
        return self.custom_trial_name or f"{self.trainable_name}_{self.trial_id}"
