"""Settings of datasets."""

from __future__ import annotations

import copy
from dataclasses import dataclass, field
from typing import ClassVar

from mobula.data._settings import AutoscalingConfig, Settings, ShuffleStrategy

__all__ = ["AutoscalingConfig", "ShuffleStrategy", "DataContext", "ExecutionOptions", "ExecutionResources"]


@dataclass(slots=True)
class ExecutionResources:
    """Amounts of CPUs, GPUs and object store bytes. None leaves an amount unspecified."""

    cpu: float | None = None
    gpu: float | None = None
    object_store_memory: float | None = None

    @classmethod
    def for_limits(cls, cpu: float | None = None, gpu: float | None = None, object_store_memory: float | None = None) -> ExecutionResources:
        """Returns these amounts."""
        return cls(cpu, gpu, object_store_memory)

    def copy(self, cpu: float | None = None, gpu: float | None = None, object_store_memory: float | None = None) -> ExecutionResources:
        """Returns a copy in which the given amounts are replaced."""
        pairs = (cpu, self.cpu), (gpu, self.gpu), (object_store_memory, self.object_store_memory)
        return ExecutionResources(*(old if new is None else new for new, old in pairs))


@dataclass
class ExecutionOptions(Settings):
    """The limits of a dataset run.

    Attributes:
        resource_limits: the maximum CPUs and GPUs of one stage, and the maximum bytes that are buffered between all stages.
        exclude_resources: the cluster resources that the run leaves to other work.
        preserve_order: has no effect. Rows always keep their order.
        verbose_progress: has no effect. The progress bar is always one line.
    """

    resource_limits: ExecutionResources = field(default_factory=ExecutionResources)
    exclude_resources: ExecutionResources = field(default_factory=ExecutionResources)
    preserve_order: bool = True
    verbose_progress: bool = False

    _OWNER = "ExecutionOptions"


@dataclass
class DataContext(Settings):
    """The settings of datasets. A dataset copies the current settings when it is created.

    Attributes:
        target_max_block_size: the size in bytes at which a task's output is split into blocks. A small object store lowers it.
        max_errored_blocks: how many tasks of a run may raise an exception. Their rows are dropped. -1 means no limit.
        enable_auto_log_stats: whether each run ends by printing its `Dataset.stats` to standard error.
        enable_progress_bars: whether a run that takes more than a second shows its progress, if standard error is a terminal.
    """

    target_max_block_size: int | None = 16 << 20
    max_errored_blocks: int = 0
    enable_auto_log_stats: bool = False
    execution_options: ExecutionOptions = field(default_factory=ExecutionOptions)
    enable_progress_bars: bool = True

    _OWNER = "DataContext"
    _current: ClassVar[DataContext | None] = None

    @staticmethod
    def get_current() -> DataContext:
        """Returns the settings of this process, to read or to change."""
        if DataContext._current is None:
            DataContext._current = DataContext()
        return DataContext._current

    def copy(self) -> DataContext:
        """Returns settings that change independently of these."""
        return copy.deepcopy(self)
