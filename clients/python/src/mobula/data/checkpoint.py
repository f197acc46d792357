"""Checkpoints, with which a write that runs again skips the rows that it has written."""

from __future__ import annotations

import copy
import os
from dataclasses import KW_ONLY, dataclass
from typing import TYPE_CHECKING

from mobula._library_api.dataset_checkpoints import DatasetCheckpointConfig
from mobula._library_api.ray_options import ray_keywords, refuse_attributes
from mobula._library_api.storage import redacted_repr

if TYPE_CHECKING:
    from pyarrow.fs import FileSystem

__all__ = [
    "CheckpointConfig",
    "CheckpointCorruptError",
    "CheckpointError",
    "CheckpointMismatchError",
    "DatasetCheckpointConfig",
    "InvalidCheckpointingConfig",
    "InvalidCheckpointingOperators",
]


class InvalidCheckpointingConfig(ValueError):
    """A `CheckpointConfig` is invalid, or its id column does not identify the rows."""


class InvalidCheckpointingOperators(ValueError):
    """A write with a checkpoint has a reader, an operator or a writer that cannot resume."""


class CheckpointError(RuntimeError):
    """A checkpoint cannot be used."""


class CheckpointMismatchError(CheckpointError):
    """The program or its input has changed since the checkpoint was written."""


class CheckpointCorruptError(CheckpointError):
    """A file of a checkpoint, or an output file that the checkpoint lists, is missing or corrupt."""


@refuse_attributes("backend filesystem")
@ray_keywords(
    hints="write_num_threads override_backend",  # The driver writes all records, and the file system decides how.
    refused=dict.fromkeys(
        ["generated_id_column", "checkpoint_path_partition_filter", "checkpoint_filter_cls", "checkpoint_manager_cls"]
    ),
)
@dataclass
class CheckpointConfig:
    """Where a write records its progress. Assign it to `DataContext.checkpoint_config` before you create the dataset.

    Attributes:
        id_column: a column of the input with unique integers, strings or bytes, and without nulls.
        checkpoint_path: a folder or a URI that the driver of each run can reach. The default is ``ray_data_checkpoint``
            below the path in the variable RAY_DATA_CHECKPOINT_PATH_BUCKET.
        delete_checkpoint_on_success: the default is True. With False, the checkpoint stays, and the same write does
            nothing when it runs again.
        override_filesystem: the file system of the checkpoint, from Arrow or fsspec. By default, the path determines
            it.
        checkpoint_version: a new value accepts a change of the program or its input, and keeps the rows that were
            written. The default is 0.

    Examples:
        >>> from mobula import data
        >>> from mobula.data.checkpoint import CheckpointConfig
        >>> config = CheckpointConfig("id", "checkpoint", delete_checkpoint_on_success=False)
        >>> data.DataContext.get_current().checkpoint_config = config
        >>> data.range(10).write_parquet("numbers")
        >>> data.range(10).write_parquet("numbers")  # All rows have been written, so this adds none.
        >>> data.read_parquet("numbers").count()
        10
    """

    id_column: str | None = None
    checkpoint_path: str | os.PathLike[str] | None = None
    _: KW_ONLY
    delete_checkpoint_on_success: bool = True
    override_filesystem: FileSystem | None = None
    checkpoint_version: int | str = 0

    def __post_init__(self) -> None:
        if not isinstance(self.id_column, str) or not self.id_column:
            raise InvalidCheckpointingConfig(f"id_column must be the name of a column, not {self.id_column!r}")
        if not self.checkpoint_path and (bucket := os.environ.get("RAY_DATA_CHECKPOINT_PATH_BUCKET")):
            self.checkpoint_path = f"{bucket}/ray_data_checkpoint"
        if not self.checkpoint_path or not isinstance(self.checkpoint_path, str | os.PathLike):
            raise InvalidCheckpointingConfig(f"checkpoint_path must be a folder or a URI, not {self.checkpoint_path!r}")
        if not isinstance(self.checkpoint_version, int | str):
            raise InvalidCheckpointingConfig(
                f"checkpoint_version must be an integer or a string, not {self.checkpoint_version!r}"
            )

    def __repr__(self) -> str:
        return redacted_repr(self)

    def __deepcopy__(self, memo: object) -> CheckpointConfig:
        return copy.copy(self)  # Each dataset copies its settings, and all copies share the file system.
