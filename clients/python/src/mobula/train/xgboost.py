"""Distributed training with XGBoost 2.1 or newer.

Within the training function, ``xgboost.train`` uses the rows of all workers.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Self

import xgboost

from mobula._library_api.ray_options import unsupported
from mobula.air import Checkpoint, get_checkpoint, get_context
from mobula.air._metrics import Metrics
from mobula.air._storage import StrPath
from mobula.train._backend import Backend, BackendConfig
from mobula.train._boosting import BoostingTrainer, labelled_tables, train_options
from mobula.train._group import WorkerGroup
from mobula.train._model_checkpoint import ModelCheckpoint
from mobula.tune.integration.xgboost import TuneReportCheckpointCallback as RayTrainReportCallback

if TYPE_CHECKING:
    from mobula.data import Preprocessor

__all__ = ["RayTrainReportCallback", "XGBoostCheckpoint", "XGBoostConfig", "XGBoostTrainer"]

_tracker: Any = None  # The tracker runs in the process of rank 0, and connects the ranks to each other.
_communicator_args: Metrics = {}  # They are set only in a worker's process.


@dataclass
class XGBoostConfig(BackendConfig):
    """How the workers communicate, which is always by XGBoost's own "rabit"."""

    xgboost_communicator: str = "rabit"

    def __post_init__(self) -> None:
        if self.xgboost_communicator != "rabit":
            raise unsupported(f"xgboost_communicator={self.xgboost_communicator!r}")

    @property
    def backend_cls(self) -> type[Backend]:
        """The backend, which starts the tracker."""
        return _XGBoostBackend

    @property
    def train_func_context(self) -> Callable[[], contextlib.AbstractContextManager[object]]:
        """Connects to the other ranks. Each thread has its own connection."""
        return lambda: xgboost.collective.CommunicatorContext(**_communicator_args)


class _XGBoostBackend(Backend):
    def on_start(self, worker_group: WorkerGroup, backend_config: XGBoostConfig) -> None:
        worker_group.execute(_join, worker_group.execute_single(0, _start_tracker))


def _start_tracker() -> Metrics:
    global _tracker
    _tracker = xgboost.tracker.RabitTracker(get_context().world_size, os.environ["MASTER_ADDR"], sortby="task")
    _tracker.start()
    return dict(_tracker.worker_args())


def _join(tracker_args: Metrics) -> None:
    # The tracker assigns ranks by sorting this text.
    _communicator_args.update(tracker_args, dmlc_task_id=f"{get_context().world_rank:08d}")


def _boost(config: Metrics) -> None:
    options = train_options(config)
    model = RayTrainReportCallback.get_model(checkpoint) if (checkpoint := get_checkpoint()) else None
    evals = [(xgboost.DMatrix(features, label=labels), name) for name, features, labels in labelled_tables(config)]
    callbacks: list[object] = list(options.pop("callbacks", None) or ())
    if not any(isinstance(callback, RayTrainReportCallback) for callback in callbacks):
        callbacks.append(RayTrainReportCallback(**config["_checkpoints"]))
    rounds = config["num_boost_round"] - (model.num_boosted_rounds() if model else 0)
    if rounds > 0:
        options = {"verbose_eval": False, **options, **({"xgb_model": model} if model else {})}
        xgboost.train(config["params"], evals[0][0], rounds, evals=evals, callbacks=callbacks, **options)


class XGBoostTrainer(BoostingTrainer):
    """Trains one model of XGBoost on the rows of all workers. It is a DataParallelTrainer.

    Without a training function, it calls ``xgboost.train`` on ``datasets["train"]``. It then evaluates the model on
    every dataset, and reports metrics such as "train-rmse". It saves a checkpoint at the end, and whenever the
    CheckpointConfig says.

    Args:
        train_loop_per_worker: your own training function, which takes ``train_loop_config`` or no argument. By default,
            the built-in function runs. With your own, do not pass ``label_column``, ``params`` or ``num_boost_round``.
        train_loop_config: a dict of which each worker gets a copy. By default, it is empty.
        scaling_config: how many workers there are, and their resources. The default is one worker with one CPU.
        run_config: where results go, which checkpoints are kept, and how often the group may fail. The default is
            ``RunConfig()``.
        datasets: the datasets by name. The built-in function needs one with the name "train".
        dataset_config: which datasets are split among the workers. By default, all are split.
        resume_from_checkpoint: a checkpoint whose model is trained further. By default, a new model is trained.
        metadata: what ``get_context().get_metadata()`` returns. The default is an empty dict.
        label_column: the column to predict, which the built-in function needs. All other columns are features.
        params: the parameters of XGBoost. By default, it uses its own defaults.
        num_boost_round: the total number of rounds, including those of a checkpoint. The default is 10.
        **train_kwargs: further arguments of ``xgboost.train``. The keyword ``xgboost_config`` takes an `XGBoostConfig`.

    Examples:
        >>> from mobula import data
        >>> from mobula.train.xgboost import XGBoostTrainer
        >>> rows = data.from_items([{"x": x, "y": x // 50} for x in range(100)])
        >>> result = XGBoostTrainer(
        ...     datasets={"train": rows}, label_column="y", params={"nthread": 1}, num_boost_round=5
        ... ).fit()
        >>> XGBoostTrainer.get_model(result.checkpoint).num_boosted_rounds()
        5
    """

    _backend_keyword = "xgboost_config"
    _backend_config_class = XGBoostConfig
    _built_in = staticmethod(_boost)

    @classmethod
    def get_model(cls, checkpoint: Checkpoint) -> xgboost.Booster:
        """Returns the model of a checkpoint."""
        return RayTrainReportCallback.get_model(checkpoint)


class XGBoostCheckpoint(ModelCheckpoint):
    """A checkpoint that has a model of XGBoost."""

    MODEL_FILENAME = "model.json"

    @classmethod
    def from_model(
        cls, booster: xgboost.Booster, *, preprocessor: Preprocessor | None = None, path: StrPath | None = None
    ) -> Self:
        """Saves a model in a directory. Without a path, the directory lasts only as long as the returned object."""
        return cls._create(booster.save_model, preprocessor, path)

    def get_model(self) -> xgboost.Booster:
        """Returns the stored model."""
        return RayTrainReportCallback.get_model(self, self.MODEL_FILENAME)
