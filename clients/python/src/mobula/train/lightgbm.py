"""Distributed training with LightGBM.

The training function passes ``get_network_params()`` among the parameters of ``lightgbm.train``.
"""

from __future__ import annotations

import os
import socket
import statistics
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Self

import lightgbm

from mobula.air import Checkpoint, get_checkpoint, get_context
from mobula.air._metrics import Metrics
from mobula.air._storage import StrPath
from mobula.train._backend import Backend, BackendConfig
from mobula.train._boosting import TRAIN_DATASET, BoostingTrainer, labelled_tables, train_options
from mobula.train._group import WorkerGroup
from mobula.train._model_checkpoint import ModelCheckpoint
from mobula.train._session import all_gather
from mobula.tune.integration.lightgbm import TuneReportCheckpointCallback as RayTrainReportCallback

if TYPE_CHECKING:
    from mobula.data import Preprocessor

__all__ = ["LightGBMCheckpoint", "LightGBMConfig", "LightGBMTrainer", "RayTrainReportCallback", "get_network_params"]

_reserved: socket.socket | None = None  # This socket holds the worker's port until LightGBM is about to listen on it.
_network_params: Metrics = {}  # They are set only in a worker's process.


def get_network_params() -> Metrics:
    """Returns the parameters with which LightGBM finds the other workers. Outside a LightGBMTrainer there are none.

    The function must also set ``tree_learner="data"`` and ``pre_partition=True``. Without them each worker trains a
    model of its own.
    """
    if _reserved is not None:
        _reserved.close()
    return dict(_network_params)


@dataclass
class LightGBMConfig(BackendConfig):
    """Makes each worker choose a port, and sends all addresses to all workers."""

    @property
    def backend_cls(self) -> type[Backend]:
        """The backend, which exchanges the addresses."""
        return _LightGBMBackend


class _LightGBMBackend(Backend):
    def on_start(self, worker_group: WorkerGroup, backend_config: LightGBMConfig) -> None:
        worker_group.execute(_join, worker_group.execute(_reserve_port))


def _reserve_port() -> tuple[str, int]:
    global _reserved
    _reserved = socket.socket()
    _reserved.bind((os.environ["NODE_ADDR"], 0))  # The socket must not listen, or a faster worker would connect to it.
    return os.environ["NODE_ADDR"], _reserved.getsockname()[1]


def _join(addresses: list[tuple[str, int]]) -> None:
    machines = ",".join(f"{host}:{port}" for host, port in addresses)
    _network_params.update(
        machines=machines, num_machines=len(addresses), local_listen_port=addresses[get_context().world_rank][1]
    )


class _AverageMetrics:
    """Replaces each metric by its mean over the workers, so that all of them stop early in the same round."""

    order = 0  # It runs before the other callbacks.

    def __call__(self, env: Any) -> None:
        results = env.evaluation_result_list
        values = zip(*all_gather([result[2] for result in results]), strict=True)
        for i, (result, of_workers) in enumerate(zip(list(results), values, strict=True)):
            results[i] = _with_value(result, statistics.fmean(of_workers))


def _with_value(result: Any, value: float) -> Any:
    """Returns an evaluation result with another value. It is a named tuple in later versions of LightGBM."""
    fields = (*result[:2], value, *result[3:])
    return type(result)(*fields) if hasattr(result, "_fields") else fields


def _stops_early(params: Metrics, callbacks: list[object]) -> bool:
    names = ("early_stopping_round", "early_stopping_rounds", "early_stopping", "n_iter_no_change")
    return any(params.get(name) for name in names) or any(hasattr(each, "stopping_rounds") for each in callbacks)


def _boost(config: Metrics) -> None:
    options = train_options(config)
    model = RayTrainReportCallback.get_model(checkpoint) if (checkpoint := get_checkpoint()) else None
    sets = {name: lightgbm.Dataset(features, label=labels) for name, features, labels in labelled_tables(config)}
    callbacks: list[object] = list(options.pop("callbacks", None) or ())
    if not any(isinstance(callback, RayTrainReportCallback) for callback in callbacks):
        callbacks.append(RayTrainReportCallback(**config["_checkpoints"]))
    if get_context().world_size > 1 and _stops_early(config["params"], callbacks):
        callbacks.append(_AverageMetrics())
    rounds = config["num_boost_round"] - (model.current_iteration() if model else 0)
    if rounds > 0:
        options.update(
            {"init_model": model} if model else {},
            valid_sets=list(sets.values()),
            valid_names=list(sets),
            callbacks=callbacks,
        )
        params = {"tree_learner": "data", "pre_partition": True, **config["params"], **get_network_params()}
        model = lightgbm.train(params, sets[TRAIN_DATASET], rounds, **options)
        for callback in callbacks:
            if isinstance(callback, RayTrainReportCallback):
                callback.after_training(model)


class LightGBMTrainer(BoostingTrainer):
    """Trains one model of LightGBM on the rows of all workers. It is a DataParallelTrainer.

    Without a training function, it calls ``lightgbm.train`` on ``datasets["train"]``. It then evaluates the model on
    every dataset, and reports metrics such as "train-l2". It saves a checkpoint at the end, and whenever the
    CheckpointConfig says. With early stopping, each metric is the mean over the workers.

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
        params: the parameters of LightGBM. By default, it uses its own defaults.
        num_boost_round: the total number of rounds, including those of a checkpoint. The default is 10.
        **train_kwargs: further arguments of ``lightgbm.train``. The keyword ``lightgbm_config`` takes a
            `LightGBMConfig`.

    Examples:
        >>> from mobula import data
        >>> from mobula.train.lightgbm import LightGBMTrainer
        >>> rows = data.from_items([{"x": x, "y": x // 50} for x in range(100)])
        >>> params = {"num_threads": 1, "verbosity": -1}
        >>> result = LightGBMTrainer(datasets={"train": rows}, label_column="y", params=params, num_boost_round=5).fit()
        >>> LightGBMTrainer.get_model(result.checkpoint).current_iteration()
        5
    """

    _backend_keyword = "lightgbm_config"
    _backend_config_class = LightGBMConfig
    _built_in = staticmethod(_boost)

    @classmethod
    def get_model(cls, checkpoint: Checkpoint) -> lightgbm.Booster:
        """Returns the model of a checkpoint."""
        return RayTrainReportCallback.get_model(checkpoint)


class LightGBMCheckpoint(ModelCheckpoint):
    """A checkpoint that has a model of LightGBM."""

    MODEL_FILENAME = "model.txt"

    @classmethod
    def from_model(
        cls, booster: lightgbm.Booster, *, preprocessor: Preprocessor | None = None, path: StrPath | None = None
    ) -> Self:
        """Saves a model in a directory. Without a path, the directory lasts only as long as the returned object."""
        return cls._create(booster.save_model, preprocessor, path)

    def get_model(self) -> lightgbm.Booster:
        """Returns the stored model."""
        return RayTrainReportCallback.get_model(self, self.MODEL_FILENAME)
