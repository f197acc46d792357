"""The devices of a worker."""

from __future__ import annotations

import copy
from collections.abc import MutableMapping
from typing import TYPE_CHECKING, Any

import mobula
from mobula._library_api.runtime import visible_gpus

if TYPE_CHECKING:
    import torch


def get_devices() -> list[torch.device]:
    """Returns the GPUs that this worker holds, or the CPU if it holds none."""
    import torch

    gpus = [str(gpu) for gpu in mobula.get_gpu_ids()] if mobula.is_initialized() else []
    visible = visible_gpus()
    return [torch.device("cuda", visible.index(gpu) if gpu in visible else int(gpu)) for gpu in gpus] or [
        torch.device("cpu")
    ]


def get_device() -> torch.device:
    """Returns the first of this worker's devices."""
    return get_devices()[0]


def moved(batch: Any, device: torch.device, non_blocking: bool = False) -> Any:
    """Returns a batch, which may be made of lists, tuples and dicts, with its tensors on a device."""
    import torch

    if isinstance(batch, torch.Tensor):
        return batch.to(device, non_blocking=non_blocking)
    if isinstance(batch, MutableMapping):
        result = copy.copy(batch)
        for name, part in batch.items():
            result[name] = moved(part, device, non_blocking)
        return result
    if hasattr(batch, "to"):
        return batch.to(device)
    if isinstance(batch, list | tuple):
        return getattr(batch, "_make", type(batch))(moved(part, device, non_blocking) for part in batch)
    return batch
