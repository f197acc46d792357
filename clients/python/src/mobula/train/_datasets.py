"""Which part of each dataset a worker reads."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Literal, TypeAlias

if TYPE_CHECKING:
    from mobula.data import DataIterator, Dataset

Datasets: TypeAlias = Mapping[str, "Dataset | Callable[[], Dataset]"]


@dataclass
class DataConfig:
    """Names the datasets that are split among the workers, in parts of equal length. Each worker reads the whole of the others."""

    datasets_to_split: Literal["all"] | Sequence[str] = "all"

    def __post_init__(self) -> None:
        if isinstance(self.datasets_to_split, str) and self.datasets_to_split != "all":
            raise TypeError(f'datasets_to_split is "all" or a list of names, not {self.datasets_to_split!r}')

    def shards(self, datasets: Datasets, world_size: int) -> list[dict[str, DataIterator]]:
        """Returns for each rank its part of every dataset."""
        parts = {}
        for name, given in datasets.items():
            dataset = given() if callable(given) else given
            if not hasattr(dataset, "streaming_split"):
                raise TypeError(f"datasets[{name!r}] is a {type(dataset).__name__}, not a Dataset: pass other data in train_loop_config")
            split = self.datasets_to_split == "all" or name in self.datasets_to_split
            parts[name] = dataset.streaming_split(world_size, equal=True) if split else [dataset.iterator()] * world_size
        return [{name: each[rank] for name, each in parts.items()} for rank in range(world_size)]
