"""What passes between the driver and the process of a trial, and the rules that both follow."""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from mobula.air import Checkpoint, Context, SyncConfig
from mobula.air._location import LocalLocation, Location, locate
from mobula.air._metrics import Metrics, lookup


@dataclass(frozen=True, slots=True, kw_only=True)
class Assignment:
    """One run of a trial: its first, or one after a pause or a failure."""

    context: Context
    directory: str
    filesystem: object
    """The file system of the directory, if the storage is remote."""
    sync: SyncConfig
    config: Metrics
    checkpoint: Checkpoint | None
    checkpoint_names: set[str]
    """The names of the trial's checkpoints, to which the trial adds.

    An artifact with such a name must not replace the stored checkpoint.
    """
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

    @property
    def location(self) -> Location:
        """The directory of the trial in the storage."""
        return locate(self.directory, self.filesystem)

    def upload_files(self, *, at_checkpoint: bool) -> None:
        """With remote storage, uploads the trial's output.

        It also uploads the other files of its working directory if SyncConfig asks for them.
        """
        if self.filesystem is None:
            return
        source = LocalLocation(str(self.context.trial_dir))
        sync = self.sync
        artifacts = sync.sync_artifacts and (sync.sync_artifacts_on_checkpoint or not at_checkpoint)
        outputs = self.output_files or ()
        if artifacts or outputs:
            skip = [
                name
                for name in source.entries()
                if name not in outputs and (not artifacts or is_numbered(name) or name in self.checkpoint_names)
            ]
            source.copy_to(self.location, skip)

    def finished(self, result: Metrics) -> Metrics:
        """Returns a result as the driver gets it.

        It has "done" if it reaches a limit, and lacks the configuration, which the driver has.
        """
        result.pop("config", None)
        for name, limit in self.limits.items():
            value = lookup(result, name)
            if value is not None and value >= limit:
                result["done"] = True
        return result


def plain(value: Any) -> Any:
    """Returns metrics as they are at this moment, with Python's numbers for those of NumPy and PyTorch.

    The driver then need not load those packages.
    """
    if type(value) in (float, int, str):
        return value
    if isinstance(value, dict):
        return {name: plain(inner) for name, inner in value.items()}
    if type(value) is list:
        return [plain(inner) for inner in value]
    return value.item() if getattr(value, "ndim", None) == 0 and hasattr(value, "item") else value


def is_numbered(name: str) -> bool:
    """Reports whether a name is one that ``next_checkpoint`` gives."""
    return name.startswith("checkpoint_") and name.removeprefix("checkpoint_").isdecimal()


def next_checkpoint(directory: Location) -> Location:
    """Returns the place for a new checkpoint of a trial.

    A checkpoint counts once the journal has it, so one that was left half-made does no harm.
    """
    try:
        names = directory.entries() if directory.remote else os.listdir(directory.path)
    except FileNotFoundError:
        if not directory.remote:
            raise FileNotFoundError(
                f"this node does not see {directory}: checkpoints need a storage_path that all nodes share"
            ) from None
        names = []  # the driver has not uploaded the trial's files yet
    number = max((int(name.removeprefix("checkpoint_")) for name in names if is_numbered(name)), default=-1)
    return directory / f"checkpoint_{number + 1:06d}"
