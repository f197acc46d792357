"""What passes between the driver and the process of a trial, and the rules that both follow."""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from mobula.air import Checkpoint, Context
from mobula.air._metrics import Metrics, lookup


@dataclass(frozen=True, slots=True, kw_only=True)
class Assignment:
    """One run of a trial: its first, or one after a pause or a failure."""

    context: Context
    directory: str
    config: Metrics
    checkpoint: Checkpoint | None
    counts: Metrics
    """The result that came with the checkpoint, from which iterations and seconds are counted on."""
    limits: Mapping[str, float]
    """The trial ends when one of these metrics is at least its value."""
    watched: bool
    """Whether the driver may stop the trial at any result, so that each must wait for its answer."""
    checkpoint_frequency: int
    checkpoint_at_end: bool
    change_directory: bool
    output_files: tuple[str, str] | None

    def finished(self, result: Metrics) -> Metrics:
        """Returns a result as the driver gets it: "done" if it reaches a limit, and without the configuration, which the driver has."""
        result.pop("config", None)
        for name, limit in self.limits.items():
            value = lookup(result, name)
            if value is not None and value >= limit:
                result["done"] = True
        return result


def plain(value: Any) -> Any:
    """Returns metrics as they are at this moment, with Python's numbers for those of NumPy and PyTorch, which the driver then need not load."""
    if type(value) in (float, int, str):
        return value
    if isinstance(value, dict):
        return {name: plain(inner) for name, inner in value.items()}
    if type(value) is list:
        return [plain(inner) for inner in value]
    return value.item() if getattr(value, "ndim", None) == 0 and hasattr(value, "item") else value


def next_checkpoint(directory: str) -> str:
    """Returns the path for a new checkpoint of a trial. A checkpoint counts once the journal has it, so one that was left half-made does no harm."""
    try:
        numbers = [name.removeprefix("checkpoint_") for name in os.listdir(directory) if name.startswith("checkpoint_")]
    except FileNotFoundError:
        raise FileNotFoundError(f"this node does not see {directory}: checkpoints need a storage_path that all nodes share") from None
    return os.path.join(directory, f"checkpoint_{max((int(n) for n in numbers if n.isdecimal()), default=-1) + 1:06d}")
