"""Code that the trainers for XGBoost and LightGBM share."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Iterator
from typing import Any, ClassVar

from mobula._library_api.ray_options import ray_keywords, unsupported
from mobula.air import Checkpoint, RunConfig, ScalingConfig
from mobula.air._metrics import Metrics
from mobula.train._backend import BackendConfig
from mobula.train._datasets import DataConfig, Datasets
from mobula.train._session import get_dataset_shard
from mobula.train._trainer import DataParallelTrainer

TRAIN_DATASET = "train"
_TUNABLE = ("label_column", "params", "num_boost_round")


class BoostingTrainer(DataParallelTrainer):
    """A trainer that runs the user's function.

    Without a function, it boosts on its datasets with ``label_column`` and ``params``.
    """

    _backend_keyword: ClassVar[str]
    _backend_config_class: ClassVar[type[BackendConfig]]
    _built_in: ClassVar[staticmethod[[Metrics], None]]

    @ray_keywords(refused={"validation_config": None})
    def __init__(
        self,
        train_loop_per_worker: Callable[[Metrics], object] | Callable[[], object] | None = None,
        *,
        train_loop_config: Metrics | None = None,
        scaling_config: ScalingConfig | None = None,
        run_config: RunConfig | None = None,
        datasets: Datasets | None = None,
        dataset_config: DataConfig | None = None,
        resume_from_checkpoint: Checkpoint | None = None,
        metadata: Metrics | None = None,
        label_column: str | None = None,
        params: Metrics | None = None,
        num_boost_round: int | None = None,
        **train_kwargs: object,
    ) -> None:
        backend_config: Any = train_kwargs.pop(self._backend_keyword, None)
        _check_own_function(
            train_loop_per_worker,
            label_column=label_column,
            params=params,
            num_boost_round=num_boost_round,
            **train_kwargs,
        )
        super().__init__(
            train_loop_per_worker or self._built_in,
            train_loop_config=train_loop_config,
            backend_config=backend_config or self._backend_config_class(),
            scaling_config=scaling_config,
            run_config=run_config,
            datasets=datasets,
            dataset_config=dataset_config,
            resume_from_checkpoint=resume_from_checkpoint,
            metadata=metadata,
        )
        if train_loop_per_worker is None:
            self._use_built_in(label_column, params, num_boost_round, train_kwargs)

    def _use_built_in(
        self, label_column: str | None, params: Metrics | None, num_boost_round: int | None, train_kwargs: Metrics
    ) -> None:
        """Sets the configuration of the built-in function."""
        if label_column is None or TRAIN_DATASET not in self.datasets:
            raise ValueError(
                f'without a training function, a trainer needs label_column and datasets={{"{TRAIN_DATASET}": ...}}'
            )
        if train_kwargs.pop("dmatrix_params", None):
            raise unsupported("dmatrix_params", "pass a training function that makes its own DMatrix")
        if given := [name for name in _TUNABLE if name in (self.train_loop_config or {})]:
            raise ValueError(
                f"without a training function, {' and '.join(given)} must be given to the trainer and not in "
                "train_loop_config"
            )
        keeping = self.run_config.checkpoint_config
        self.train_loop_config = {
            **train_kwargs,
            **(self.train_loop_config or {}),
            "label_column": label_column,
            "params": params or {},
            "num_boost_round": 10 if num_boost_round is None else num_boost_round,
            "_datasets": list(self.datasets),
            "_checkpoints": {
                "frequency": keeping.checkpoint_frequency,
                "checkpoint_at_end": keeping.checkpoint_at_end is not False,
            },
        }
        self._tunable_loop_keys = _TUNABLE
        keeping = dataclasses.replace(keeping, checkpoint_frequency=0, checkpoint_at_end=None)
        self.run_config = dataclasses.replace(self.run_config, checkpoint_config=keeping)


def _check_own_function(function: Callable[..., object] | None, **options: object) -> None:
    """Raises ValueError if a trainer has both a training function and options of the built-in one."""
    if function is not None and (given := [name for name, value in options.items() if value is not None]):
        raise ValueError(
            f"{', '.join(given)} would have no effect together with a training function: "
            "pass them in train_loop_config, and use them there"
        )


def train_options(config: Metrics) -> Metrics:
    """Returns the extra keyword arguments for the package's ``train``.

    They come from the trainer, and from values that a search has put into train_loop_config.
    """
    return {name: value for name, value in config.items() if name not in (*_TUNABLE, "_datasets", "_checkpoints")}


def labelled_tables(config: Metrics) -> Iterator[tuple[str, Any, Any]]:
    """Yields the name, the features and the labels of this rank's part of each dataset.

    The training data comes first.
    """
    import pandas

    from mobula.data._blocks.formats import to_frame

    for name in sorted(config["_datasets"], key=lambda name: name != TRAIN_DATASET):
        # LightGBM refuses columns with Arrow's types, which the dataset's settings may choose for batches of pandas.
        blocks = get_dataset_shard(name).iter_batches(batch_size=None, batch_format="pyarrow")
        table = pandas.concat(map(to_frame, blocks), ignore_index=True)
        yield name, table.drop(columns=config["label_column"]), table[config["label_column"]]
