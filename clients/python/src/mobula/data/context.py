"""Settings of datasets."""

from __future__ import annotations

import copy
import math
import os
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, ClassVar, cast

from mobula._library_api.calls import check_task
from mobula._library_api.dataset_checkpoints import DatasetCheckpointConfig
from mobula._library_api.ray_options import refuse_attributes
from mobula._library_api.storage import TRANSIENT_ERRORS
from mobula.data import _variables
from mobula.data._settings import AutoscalingConfig, Settings, ShuffleStrategy, takes_settings
from mobula.data.checkpoint import CheckpointConfig

if TYPE_CHECKING:
    from mobula.data._engine.series import Series

__all__ = ["AutoscalingConfig", "ShuffleStrategy", "DataContext", "ExecutionOptions", "ExecutionResources"]

_NONE_MEANS_DEFAULT = ("max_consecutive_actor_init_deaths", "custom_execution_callback_classes", "speculative_attempts")


@refuse_attributes(
    "add combine combine_sum floordiv from_resource_dict is_non_negative is_zero max memory_str min "
    "object_store_memory_str satisfies_limit "
    "scale subtract to_resource_dict"
)
@dataclass(slots=True)
class ExecutionResources:
    """Amounts of CPUs, GPUs, object store bytes and the resource ``memory``. None leaves an amount unspecified."""

    cpu: float | None = None
    gpu: float | None = None
    object_store_memory: float | None = None
    memory: float | None = None

    @classmethod
    def for_limits(
        cls,
        cpu: float | None = None,
        gpu: float | None = None,
        object_store_memory: float | None = None,
        memory: float | None = None,
    ) -> ExecutionResources:
        """Returns these amounts."""
        return cls(cpu, gpu, object_store_memory, memory)

    @classmethod
    def zero(cls) -> ExecutionResources:
        """Returns amounts of zero."""
        return cls(0, 0, 0, 0)

    @classmethod
    def inf(cls) -> ExecutionResources:
        """Returns unlimited amounts."""
        return cls(math.inf, math.inf, math.inf, math.inf)

    def copy(
        self,
        cpu: float | None = None,
        gpu: float | None = None,
        object_store_memory: float | None = None,
        memory: float | None = None,
    ) -> ExecutionResources:
        """Returns a copy in which the given amounts are replaced."""
        pairs = (cpu, self.cpu), (gpu, self.gpu), (object_store_memory, self.object_store_memory), (memory, self.memory)
        return ExecutionResources(*(old if new is None else new for new, old in pairs))


@refuse_attributes("is_resource_limits_default validate")
@takes_settings("ExecutionOptions")
@dataclass
class ExecutionOptions(Settings):
    """The limits of a dataset run.

    Attributes:
        resource_limits: the maximum CPUs and GPUs of one stage, and the maximum bytes that are buffered between all
            stages.
        exclude_resources: the cluster resources that the run leaves to other work.
        preserve_order: has no effect. Rows always keep their order.
        verbose_progress: has no effect. Each stage always has a line of progress.
    """

    resource_limits: ExecutionResources = field(default_factory=ExecutionResources)
    exclude_resources: ExecutionResources = field(default_factory=ExecutionResources)
    preserve_order: bool = True
    verbose_progress: bool = False

    _OWNER = "ExecutionOptions"

    def __post_init__(self) -> None:
        # Ray's default for both is None.
        self.resource_limits = self.resource_limits or ExecutionResources()
        self.exclude_resources = self.exclude_resources or ExecutionResources()


@refuse_attributes("execution_callback_classes get_config remove_config set_config set_dataset_logger_id")
@takes_settings("DataContext")
@dataclass
class DataContext(Settings):
    """The settings of datasets. A dataset copies the current settings when it is created.

    Attributes:
        target_max_block_size: the size in bytes at which a task's output is split into blocks. A small object store
            lowers it.
        max_errored_blocks: how many tasks of a run may raise an exception. Their rows are dropped. -1 means no limit.
        enable_auto_log_stats: whether each run ends by printing its `Dataset.stats` to standard error.
        enable_progress_bars: whether a long run shows its progress on standard error or in a notebook.
        checkpoint_config: lets a write that runs again skip the rows that it has written. A dict of its arguments is
            accepted too.
        retried_io_errors: an error of a file system is retried if its message or the name of its class contains one of
            these texts. A reader uses the list that is current when it is created.
        enable_fallback_to_arrow_object_ext_type: if it is False, values that fit no type of Arrow raise TypeError
            instead of being pickled.
        dataset_checkpoint_config: enables `DataIterator.state_dict` for the iterators that are created afterwards.
        max_errored_rows: how many rows of a run may fail in a function, an expression or a reader of single files such
            as images. Exactly those rows are left out. -1 means no limit.
        errored_rows_path: a folder or a URI, to which those rows are written with their errors, as JSON Lines.
        enable_optimizer: if it is False, a plan runs as the program has built it.
        enforce_schemas: whether a run compares the schemas of the blocks that each of its functions gives. Different
            schemas give a warning, and a column without a common type raises ``pyarrow.ArrowTypeError``.
        enable_arrow_backed_pandas_conversion: whether the columns of batches and results in pandas have the type
            ``pandas.ArrowDtype``. Tensors, categories and Python objects keep their types.
        max_consecutive_actor_init_deaths: how many actors of a pool may fail in a row while they start. Each is
            replaced by a new actor. -1 means no limit.
        custom_execution_callback_classes: subclasses of Ray's ``ExecutionCallback``. Each run gets an instance of each.
        speculative_attempts: how many extra attempts a task of a read or a map may get while it is slow or its node is
            silent. Writes and pools of actors get none. The default is ``MOBULA_SPECULATIVE_ATTEMPTS``, or else 0.
    """

    target_max_block_size: int | None = 16 << 20
    max_errored_blocks: int = 0
    enable_auto_log_stats: bool = False
    execution_options: ExecutionOptions = field(default_factory=ExecutionOptions)
    enable_progress_bars: bool = field(
        default_factory=lambda: os.environ.get("RAY_DATA_DISABLE_PROGRESS_BARS", "0") != "1"
    )
    checkpoint_config: CheckpointConfig | None = None
    retried_io_errors: list[str] = field(default_factory=lambda: list(TRANSIENT_ERRORS))
    enable_fallback_to_arrow_object_ext_type: bool | None = None
    dataset_checkpoint_config: DatasetCheckpointConfig | None = None
    max_errored_rows: int = 0
    errored_rows_path: str | os.PathLike[str] | None = None
    enable_optimizer: bool = True
    enforce_schemas: bool = field(default_factory=_variables.enforces_schemas)
    enable_arrow_backed_pandas_conversion: bool = field(default_factory=_variables.has_arrow_frames)
    max_consecutive_actor_init_deaths: int = field(default_factory=_variables.actor_init_deaths)
    custom_execution_callback_classes: list[type] = field(default_factory=list)
    speculative_attempts: int = field(default_factory=_variables.speculative_attempts)

    _OWNER = "DataContext"
    _current: ClassVar[DataContext | None] = None
    # If an iterator tracks its position, this has the epoch and a seed for its operators. It is not a field.
    _epoch = cast("tuple[int, str] | None", None)
    # If the dataset is a batch of a stream, this has what its batches share. It is not a field.
    _series = cast("Series | None", None)

    def __setattr__(self, name: str, value: object) -> None:
        if name == "checkpoint_config":
            value = CheckpointConfig(**value) if isinstance(value, dict) else value
            if not isinstance(value, CheckpointConfig | None):
                raise TypeError(
                    "checkpoint_config must be a mobula.data.checkpoint.CheckpointConfig, a dict or None, "
                    f"not {value!r}"
                )
        if name == "dataset_checkpoint_config" and not isinstance(value, DatasetCheckpointConfig | None):
            raise TypeError(f"dataset_checkpoint_config must be a DatasetCheckpointConfig or None, not {value!r}")
        if name == "max_errored_rows" and (type(value) is not int or value < -1):
            raise ValueError(f"max_errored_rows must be a number of rows, or -1 for no limit, not {value!r}")
        if name in _NONE_MEANS_DEFAULT and value is None:
            value = cast(Any, self.__dataclass_fields__[name].default_factory)()
        if name == "max_consecutive_actor_init_deaths" and not isinstance(value, int):
            raise TypeError(f"{name} must be a number of actors, or -1 for no limit, not {value!r}")
        if name == "custom_execution_callback_classes" and not (
            isinstance(value, list | tuple) and all(isinstance(kind, type) for kind in value)
        ):
            raise TypeError(f"{name} must be a list of classes, not {value!r}")
        if name == "speculative_attempts":
            check_task({name: value}, in_options=False, is_generator=False)
        if name == "errored_rows_path" and not isinstance(value, str | os.PathLike | None):
            raise TypeError(f"errored_rows_path must be a folder, a URI or None, not {value!r}")
        if name == "retried_io_errors" and not (
            isinstance(value, list | tuple) and all(isinstance(text, str) for text in value)
        ):
            raise TypeError(f"retried_io_errors must be a list of strings, not {value!r}")
        super().__setattr__(name, value)

    @staticmethod
    def get_current() -> DataContext:
        """Returns the settings of this process, to read or to change."""
        if DataContext._current is None:
            DataContext._current = DataContext()
        return DataContext._current

    @staticmethod
    @contextmanager
    def current(context: DataContext) -> Iterator[None]:
        """Replaces the settings of this process for the duration of a ``with`` block."""
        former, DataContext._current = DataContext._current, context
        try:
            yield
        finally:
            DataContext._current = former

    def copy(self) -> DataContext:
        """Returns settings that change independently of these."""
        return copy.deepcopy(self)
