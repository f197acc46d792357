"""Functions that adapt a single-process training loop to run as one of several ranks."""

from __future__ import annotations

import contextlib
import copy
import os
import random
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any, TypeVar

from mobula.air import get_context
from mobula.train.torch._devices import get_device, moved
from mobula.train.torch._sampler import Share

if TYPE_CHECKING:
    import torch
    from torch.utils.data import DataLoader

T = TypeVar("T")


def prepare_model(
    model: torch.nn.Module,
    move_to_device: bool | torch.device = True,
    parallel_strategy: str | None = "ddp",
    parallel_strategy_kwargs: Mapping[str, object] | None = None,
) -> torch.nn.Module:
    """Moves a model to this worker's device, and wraps it so that the workers train it together.

    With one worker, or outside a training run, the model is not wrapped.

    Args:
        model: the model.
        move_to_device: True (the default) moves the model to ``get_device()``, and a device moves it there. False
            leaves it where it is.
        parallel_strategy: "ddp" (the default) for DistributedDataParallel, "fsdp" for FullyShardedDataParallel, or None
            for no wrapper.
        parallel_strategy_kwargs: further arguments of the wrapper, such as ``{"find_unused_parameters": True}``. By
            default, there are none.

    Returns:
        The model to train. If it is wrapped, its attribute ``module`` is the original model.

    Examples:
        >>> import mobula
        >>> from mobula import train
        >>> from mobula.train.torch import TorchTrainer, prepare_model
        >>> def train_func():
        ...     import torch
        ...
        ...     return type(prepare_model(torch.nn.Linear(1, 1))).__name__
        >>> _ = mobula.init(num_cpus=2)
        >>> TorchTrainer(train_func, scaling_config=train.ScalingConfig(num_workers=2)).fit().return_value
        'DistributedDataParallel'
    """
    import torch

    if parallel_strategy not in ("ddp", "fsdp", None):
        raise ValueError(f'parallel_strategy must be "ddp", "fsdp" or None, not {parallel_strategy!r}')
    device = get_device() if isinstance(move_to_device, bool) else torch.device(move_to_device)
    if move_to_device:
        model = model.to(device)
    options: dict[str, Any] = dict(parallel_strategy_kwargs or {})
    if parallel_strategy is None or get_context().world_size == 1:
        return model
    if parallel_strategy == "fsdp":
        from torch.distributed.fsdp import FullyShardedDataParallel

        return FullyShardedDataParallel(model, **{"device_id": device, **options})
    if device.type == "cuda":
        options = {"device_ids": [device], "output_device": device, **options}
    return torch.nn.parallel.DistributedDataParallel(model, **options)


def prepare_data_loader(
    data_loader: DataLoader[T], add_dist_sampler: bool = True, move_to_device: bool = True, auto_transfer: bool = True
) -> DataLoader[T]:
    """Returns a loader of this rank's share of the data, whose batches are on this worker's device.

    The batch size is per rank. A shuffling loader reshuffles after ``loader.sampler.set_epoch(epoch)``. A loader is not
    divided if it reads an IterableDataset, or if its sampler already gives each rank its own rows.

    A custom sampler is iterated once, and the ranks compare their sequences:

    * If the sequences are equal, each rank reads every n-th item. If they differ in a later epoch, the loader raises
      RuntimeError. A rank waits for that comparison only if there is no torch process group, and then every rank must
      iterate over the loader.
    * If only their order differs, each rank reads every n-th item of rank 0's sequence. That sequence is broadcast in
      each epoch, so every rank must iterate over the loader. If most rows differ in a later epoch, the loader raises
      RuntimeError.
    * If their rows differ, each rank reads all of its own. Train warns if they add up to much more than the dataset.

    Args:
        data_loader: a loader over the whole dataset.
        add_dist_sampler: whether the rows are divided among the ranks. The default is True. Pass False if each rank has
            its own dataset.
        move_to_device: whether the batches are moved to ``get_device()``. The default is True.
        auto_transfer: whether copies from pinned memory return without blocking. The default is True.
    """
    loader: Any = _divided(data_loader) if add_dist_sampler and get_context().world_size > 1 else data_loader
    if move_to_device and (device := get_device()).type != "cpu":
        loader = _OnDevice(loader, device, auto_transfer)
    return loader


def _divided(loader: DataLoader[T]) -> DataLoader[T]:
    from torch.utils import data

    batches: Any = loader.batch_sampler
    if isinstance(loader.dataset, data.IterableDataset) or isinstance(
        getattr(batches, "sampler", loader.sampler), data.DistributedSampler
    ):
        return loader
    size = get_context().world_size
    rank = get_context().world_rank
    sampler: Any = loader.sampler
    if batches is not None and loader.batch_size is None:  # The user gave a batch_sampler.
        sampler = batches = Share(batches, loader, size, rank)
    else:
        shuffles = (
            type(sampler) is data.RandomSampler
            and not sampler.replacement
            and sampler.num_samples == len(sampler.data_source)
        )
        plain = (shuffles or type(sampler) is data.SequentialSampler) and sampler.data_source is loader.dataset
        sampler = (
            data.DistributedSampler(loader.dataset, size, rank, shuffle=shuffles)
            if plain
            else Share(sampler, loader, size, rank)
        )
        batches = None if loader.batch_size is None else data.BatchSampler(sampler, loader.batch_size, loader.drop_last)
    # A copy keeps the class and every other option, which a call of the constructor would have to know.
    divided = copy.copy(loader)
    vars(divided).update(sampler=sampler, batch_sampler=batches, _iterator=None)
    return divided


class _OnDevice:
    """A loader whose batches are moved to a device."""

    def __init__(self, loader: DataLoader[Any], device: torch.device, non_blocking: bool) -> None:
        self._loader = loader
        self._device = device
        self._non_blocking = non_blocking

    def __iter__(self) -> Iterator[object]:
        return (moved(batch, self._device, self._non_blocking) for batch in self._loader)

    def __len__(self) -> int:
        return len(self._loader)

    def __getattr__(self, name: str) -> object:
        return getattr(vars(self).get("_loader"), name)


def prepare_optimizer(optimizer: T) -> T:
    """Returns the optimizer, which needs no change. Older programs call this."""
    return optimizer


def backward(tensor: torch.Tensor) -> None:
    """Computes gradients. Older programs call this."""
    tensor.backward()


def enable_reproducibility(seed: int = 0) -> None:
    """Seeds Python, NumPy and torch, and makes torch use deterministic algorithms."""
    import torch

    random.seed(seed)
    with contextlib.suppress(ImportError):
        import numpy

        numpy.random.seed(seed)
    torch.manual_seed(seed)
    # cuBLAS has no deterministic algorithms without this setting.
    os.environ.setdefault("CUBLAS_WORKSPACE_CONFIG", ":4096:8")
    torch.use_deterministic_algorithms(True)
    torch.backends.cudnn.benchmark = False
