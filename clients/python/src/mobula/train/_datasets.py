"""Decides which part of each dataset a worker reads."""

from __future__ import annotations

import copy
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Literal, TypeAlias

from mobula._library_api.dataset_checkpoints import DatasetCheckpointConfig
from mobula._library_api.ray_options import ray_keywords, unsupported
from mobula.train._deadline import say

if TYPE_CHECKING:
    from mobula.data import DataIterator, Dataset, ExecutionOptions

Datasets: TypeAlias = Mapping[str, "Dataset | Callable[[], Dataset]"]


# enable_shard_locality only prefers the blocks on a worker's own node.
@ray_keywords(hints="enable_shard_locality")
@dataclass
class DataConfig:
    """Selects the datasets that are split among the workers, in parts of equal length.

    Every worker reads the other datasets in full.

    Examples:
        Each of two workers reads half of the training set, and the whole validation set:

        >>> import mobula
        >>> from mobula import data, train
        >>> def count_rows():
        ...     return [len(list(train.get_dataset_shard(name).iter_rows())) for name in ("train", "validation")]
        >>> _ = mobula.init(num_cpus=2)
        >>> trainer = train.DataParallelTrainer(
        ...     count_rows,
        ...     datasets={"train": data.range(100), "validation": data.range(10)},
        ...     dataset_config=train.DataConfig(datasets_to_split=["train"]),
        ...     scaling_config=train.ScalingConfig(num_workers=2),
        ... )
        >>> trainer.fit().return_value
        [50, 10]
    """

    datasets_to_split: Literal["all"] | Sequence[str] = "all"
    """The names of the datasets that are split, or "all"."""
    execution_options: ExecutionOptions | Mapping[str, ExecutionOptions] | None = None
    """The limits of the datasets' runs, for all datasets or by name. A dataset without such options keeps its own."""
    dataset_checkpoint_configs: Mapping[str, DatasetCheckpointConfig] | None = field(default=None, kw_only=True)
    """Enables ``state_dict`` for the shards of these datasets, which must be split."""

    def __post_init__(self) -> None:
        if isinstance(self.datasets_to_split, str) and self.datasets_to_split != "all":
            raise TypeError(f'datasets_to_split must be "all" or a list of names, not {self.datasets_to_split!r}')
        whole = [name for name in self.dataset_checkpoint_configs or () if name not in self.datasets_to_split]
        if whole and self.datasets_to_split != "all":
            raise ValueError(f"dataset_checkpoint_configs names {whole}, so datasets_to_split must name them too")

    @staticmethod
    def default_ingest_options() -> ExecutionOptions:
        """Returns a copy of the current execution options, to change and to pass as ``execution_options``."""
        from mobula.data import DataContext

        return copy.deepcopy(DataContext.get_current().execution_options)

    def _with_options(self, name: str, dataset: Dataset) -> Dataset:
        from mobula.data import ExecutionOptions

        options = (
            self.execution_options.get(name) if isinstance(self.execution_options, Mapping) else self.execution_options
        )
        if options is None:
            return dataset
        if not isinstance(options, ExecutionOptions):
            raise TypeError(
                f"execution_options must be an ExecutionOptions, or a dict of them by dataset, not {options!r}"
            )
        dataset = copy.copy(dataset)
        dataset.context = dataset.context.copy()
        dataset.context.execution_options = copy.deepcopy(options)
        return dataset

    def shards(
        self,
        datasets: Datasets,
        world_size: int,
        worker_handles: Sequence[object] | None = None,
        worker_node_ids: Sequence[str] | None = None,
    ) -> list[dict[str, DataIterator]]:
        """Returns for each rank its part of every dataset, as ``configure`` divides them."""
        made = {name: given() if callable(given) else given for name, given in datasets.items()}
        for name, dataset in made.items():
            if not hasattr(dataset, "streaming_split"):
                raise TypeError(
                    f"datasets[{name!r}] is a {type(dataset).__name__}, not a Dataset: "
                    "pass other data in train_loop_config"
                )
        for name, config in (self.dataset_checkpoint_configs or {}).items():
            if name not in made:
                raise ValueError(f"dataset_checkpoint_configs names {name!r}, but the datasets are {list(made)}")
            made[name] = dataset = copy.copy(made[name])
            dataset.context = dataset.context.copy()
            dataset.context.dataset_checkpoint_config = config
        return self.configure(made, world_size, worker_handles, worker_node_ids)

    @ray_keywords(refuse_others=True)
    def configure(
        self,
        datasets: Mapping[str, Dataset],
        world_size: int,
        worker_handles: Sequence[object] | None,
        worker_node_ids: Sequence[str] | None,
    ) -> list[dict[str, DataIterator]]:
        """Returns for each rank an iterator over each dataset.

        A subclass overrides it to divide them in another way.
        """
        names = datasets if self.datasets_to_split == "all" else self.datasets_to_split
        if datasets and (unknown := [name for name in names if name not in datasets]):
            # A list may name a dataset that only some runs have. It is refused only if no dataset would be split.
            if world_size > 1 and len(unknown) == len(names):
                advice = f"every worker would read all rows, so name some of {list(datasets)}"
                raise unsupported(f"datasets_to_split={unknown}, which names none of the datasets", advice)
            say(
                f"datasets_to_split names {unknown}, but the datasets are {list(datasets)}; "
                "every worker reads the whole of one that is not named"
            )
        if isinstance(self.execution_options, Mapping) and (
            unknown := [name for name in self.execution_options if name not in datasets]
        ):
            say(f"execution_options names {unknown}, but the datasets are {list(datasets)}")
        datasets = {name: self._with_options(name, dataset) for name, dataset in datasets.items()}
        parts = {
            name: dataset.streaming_split(world_size, equal=True)
            if name in names
            else [dataset.iterator()] * world_size
            for name, dataset in datasets.items()
        }
        return [{name: each[rank] for name, each in parts.items()} for rank in range(world_size)]
