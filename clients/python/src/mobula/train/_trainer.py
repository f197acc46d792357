"""The trainer: a function, and the settings with which a group of workers runs it."""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Callable
from typing import NoReturn

from mobula._library_api.ray_options import ray_keywords, unsupported
from mobula._library_api.runtime import session
from mobula._library_api.signatures import read_signature
from mobula.air import Checkpoint, Context, Result, RunConfig, ScalingConfig
from mobula.air._config import run_location, without_preset
from mobula.air._metrics import Metrics
from mobula.air._result import RESULT_FILE
from mobula.air._workspace import Workspace
from mobula.train._backend import BackendConfig
from mobula.train._callbacks import UserCallback
from mobula.train._datasets import DataConfig, Datasets
from mobula.train._reservation import Demand
from mobula.train._run import Run
from mobula.train._store import Store

_HOW_TO_RESUME = (
    "create the trainer again with the same name and storage_path in its RunConfig, "
    "and fit() resumes from the latest checkpoint"
)


class DataParallelTrainer:
    """Runs a function on every worker of a group.

    Args:
        train_loop_per_worker: the training function. It takes ``train_loop_config``, or no argument.
        train_loop_config: a dict of which each worker gets a copy. By default, the function gets an empty dict.
        backend_config: sets up a framework on the workers. By default, they only get variables such as ``RANK``.
        scaling_config: how many workers there are, and their resources. The default is one worker with one CPU.
        run_config: where results go, which checkpoints are kept, and how often the group may fail. The default is
            ``RunConfig()``.
        datasets: the datasets for ``get_dataset_shard`` by name, or functions that return them. By default, there are
            none.
        dataset_config: which datasets are split among the workers. By default, all are split.
        resume_from_checkpoint: what ``get_checkpoint`` returns while the run has no checkpoint of its own. The default
            is None.
        metadata: what ``get_context().get_metadata()`` returns. The default is an empty dict.

    Examples:
        >>> import mobula
        >>> from mobula import train
        >>> def train_func(config):
        ...     train.report({"global_batch_size": config["batch_size"] * train.get_context().get_world_size()})
        >>> _ = mobula.init(num_cpus=2)
        >>> trainer = train.DataParallelTrainer(
        ...     train_func, train_loop_config={"batch_size": 32}, scaling_config=train.ScalingConfig(num_workers=2)
        ... )
        >>> trainer.fit().metrics["global_batch_size"]
        64
    """

    # The keys of train_loop_config that a param_space may have at its top level.
    _tunable_loop_keys: tuple[str, ...] = ()

    @ray_keywords(refused={"validation_config": None})
    def __init__(
        self,
        train_loop_per_worker: Callable[[Metrics], object] | Callable[[], object],
        *,
        train_loop_config: Metrics | None = None,
        backend_config: BackendConfig | None = None,
        scaling_config: ScalingConfig | None = None,
        run_config: RunConfig | None = None,
        datasets: Datasets | None = None,
        dataset_config: DataConfig | None = None,
        resume_from_checkpoint: Checkpoint | None = None,
        metadata: Metrics | None = None,
    ) -> None:
        signature = read_signature(train_loop_per_worker)
        try:
            signature.bind(*[{}][: len(signature.parameters)])
        except TypeError:
            raise ValueError(
                f"the training function must take one argument, its config, or none; this one takes {signature}"
            ) from None
        for name, value, kind in (
            ("scaling_config", scaling_config, ScalingConfig),
            ("run_config", run_config, RunConfig),
        ):
            if value is not None and not isinstance(value, kind):
                raise TypeError(f"{name} must be a {kind.__name__}, not a {type(value).__name__}")
        self.train_loop_per_worker = train_loop_per_worker
        self.train_loop_config = train_loop_config
        self.backend_config = backend_config or BackendConfig()
        self.scaling_config = scaling_config or ScalingConfig()
        self.run_config = run_config or RunConfig()
        self.datasets = datasets or {}
        self.dataset_config = dataset_config or DataConfig()
        self.resume_from_checkpoint = resume_from_checkpoint
        self.metadata = metadata or {}

    def fit(self) -> Result:
        """Runs the training. If a run with this name has left a checkpoint, it resumes from the latest one.

        Raises:
            WorkerGroupError: workers failed more often than max_failures allows.
            TrainingFailedError: the cluster lacks the resources for the workers, or the ranks do not report equally
                often.
        """
        if os.environ.get("RAY_TRAIN_V2_ENABLED", "").lower() in ("0", "false") and not _has_begun(self.run_config):
            from mobula.train import _trial

            return _trial.fit(self)
        _check(self.run_config)
        demand = self._demand()
        location = run_location(
            without_preset(self.run_config),
            f"{type(self).__name__}_{time.strftime('%Y-%m-%d_%H-%M-%S')}_{os.urandom(3).hex()}",
        )
        name = self.run_config.name or location.name
        with (
            contextlib.closing(Workspace(location, self.run_config.sync_config)) as workspace,
            contextlib.closing(Store(workspace, self.run_config.checkpoint_config)) as store,
        ):
            context = Context(
                experiment_name=name,
                trial_name=name,
                trial_id=name,
                trial_dir=workspace.directory,
                metadata=self.metadata,
                _storage=location,
            )
            try:
                returned = Run(self, demand, store, context).complete()
            except BaseException as error:
                if isinstance(error, Exception):
                    store.fail(error)
                workspace.try_upload()
                raise
            workspace.finish()
            return store.result(returned)

    @classmethod
    def restore(cls, *_args: object, **kwargs: object) -> NoReturn:
        """Raises NotImplementedError, which says how to resume: a run does not store its trainer."""
        raise unsupported(f"{cls.__name__}.restore", _HOW_TO_RESUME, error=NotImplementedError)

    @classmethod
    def can_restore(cls, *_args: object, **kwargs: object) -> NoReturn:
        """Raises NotImplementedError, as `restore` does."""
        raise unsupported(f"{cls.__name__}.can_restore", _HOW_TO_RESUME, error=NotImplementedError)

    def _demand(self) -> Demand:
        demand = Demand.of(self.scaling_config)
        session()  # This starts a node if the program has not started one.
        demand.check()
        return demand

    def as_trainable(self) -> Callable[[Metrics], object]:
        """Returns this training for Tune.

        A trial's config may have ``train_loop_config``, ``scaling_config`` and ``datasets``.
        """
        from mobula.train import _trial

        return _trial.trainable(self)


def _has_begun(config: RunConfig) -> bool:
    """Reports whether a run of this name has written its results outside Tune. Such a run continues where it is."""
    return bool(config.name) and (without_preset(config).storage / f"{config.name}/{RESULT_FILE}").is_file()


def _check(config: RunConfig) -> None:
    """Raises ValueError for settings that apply only to Tune."""
    given = {
        "a callback that is not a UserCallback": not all(
            isinstance(callback, UserCallback) for callback in config.callbacks or ()
        ),
        "progress_reporter": config.progress_reporter,
        "log_to_file": config.log_to_file,
    }
    for name in filter(given.get, given):
        raise ValueError(f"{name} is a setting of Tune: use Tuner(trainer, run_config=...).fit()")
    if config.checkpoint_config.checkpoint_frequency or config.checkpoint_config.checkpoint_at_end:
        raise ValueError(
            "checkpoint_frequency and checkpoint_at_end do not apply to a function: it passes its checkpoints to report"
        )
