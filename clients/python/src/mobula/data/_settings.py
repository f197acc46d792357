"""The settings of Ray's DataContext and ExecutionOptions that have no counterpart here.

Each is a hint or is refused.
"""

from __future__ import annotations

import copy
import difflib
import enum
import functools
import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, ClassVar, TypeVar

from mobula._library_api.ray_options import ray_keywords, unsupported

logger = logging.getLogger("mobula.data")

_Class = TypeVar("_Class", bound=type)


class ShuffleStrategy(enum.StrEnum):
    """Ray's algorithms for moving rows between tasks. Mobula has one algorithm, so the choice has no effect."""

    SORT_SHUFFLE_PULL_BASED = enum.auto()
    SORT_SHUFFLE_PUSH_BASED = enum.auto()
    HASH_SHUFFLE = enum.auto()
    SHUFFLE_V2 = enum.auto()
    HASH_SHUFFLE_V2 = "shuffle_v2"
    GPU_SHUFFLE = enum.auto()


@dataclass
class AutoscalingConfig:
    """When Ray resizes a pool of actors. It has no effect: a pool grows while all of its actors are busy."""

    actor_pool_util_upscaling_threshold: float = 1.75
    actor_pool_util_downscaling_threshold: float = 0.5
    actor_pool_max_upscaling_delta: int | None = None


def _all(default: object, names: str) -> dict[str, object]:
    return dict.fromkeys(names.split(), default)


LOGGING_HINTS: Mapping[str, object] = {
    **_all(
        False,
        """accurate_map_phase_timing enable_get_object_locations_for_metrics enable_operator_progress_bars
        enable_per_node_metrics
        enable_rich_progress_bars enable_stats_summary_collection log_internal_stack_trace
        log_internal_stack_trace_to_stdout per_stage_map_timing
        print_on_execution_start raise_original_map_exception trace_allocations use_legacy_dataset_ids use_ray_tqdm
        verbose_stats_logs""",
    ),
    "dataset_logger_id": None,
    "enable_progress_bar_name_truncation": True,
    "hash_shuffle_aggregator_health_warning_interval_s": 30,
    "issue_detectors_config": SimpleNamespace(
        hanging_detector_config=SimpleNamespace(
            op_task_stats_min_count=10, op_task_stats_std_factor=10, detection_time_interval_s=30
        ),
        hash_shuffle_detector_config=SimpleNamespace(detection_time_interval_s=30, min_wait_time_s=300),
        high_memory_detector_config=SimpleNamespace(detection_time_interval_s=30),
        detectors=[],
    ),
    "memory_usage_poll_interval_s": 1,
    "warn_on_driver_memory_usage_bytes": 2 << 30,
}
"""Keys of DataContext that choose what Ray prints and measures, with their defaults."""

ENGINE_HINTS: Mapping[str, object] = {
    **_all(
        False,
        """actor_prefetcher_enabled default_map_logical_memory_enabled eager_free
        enable_dynamic_output_queue_size_backpressure
        enable_ray_data_reconstruction isolate_read_workers pandas_block_ignore_metadata use_disk_based_hash_shuffle
        use_external_hash_shuffle
        use_polars use_polars_sort use_push_based_shuffle""",
    ),
    **_all(
        True,
        """batch_to_block_arrow_format decoding_size_estimation enable_aggregate_shuffle_elimination
        enable_aggregation_based_preprocessors
        enable_lineage_reconstruction_resource_accounting enable_pandas_block enable_tensor_extension_casting
        op_resource_reservation_enabled
        pipeline_push_based_shuffle_reduce_tasks use_arrow_tensor_v2 use_datasource_v2""",
    ),
    **_all(
        None,
        """gpu_shuffle_num_actors gpu_shuffle_rmm_pool_size hash_aggregate_operator_actor_num_cpus_override
        hash_shuffle_operator_actor_num_cpus_override join_operator_actor_num_cpus_override max_hash_shuffle_aggregators
        max_hash_shuffle_finalization_batch_size max_tasks_in_flight_per_actor object_store_memory_pressure_fraction
        object_store_reservation_overshoot_ratio output_backpressure_guard_release_interval_s
        override_object_store_memory_limit_fraction""",
    ),
    **_all(200, "default_hash_shuffle_parallelism min_parallelism read_op_min_num_blocks"),
    **_all(1800, "execution_no_progress_timeout_s hash_shuffle_reduce_get_timeout_s"),
    **_all(1 << 30, "shuffle_input_batch_bytes target_shuffle_max_block_size"),
    **_all("lz4", "hash_shuffle_compression shuffle_compression"),
    "actor_init_max_retries": 3,  # which applies only with actor_init_retry_on_errors
    "autoscaling_config": AutoscalingConfig(),
    "downstream_capacity_backpressure_ratio": 2.0,
    "gpu_shuffle_setup_timeout_s": 120.0,
    "gpu_shuffle_spill_memory_limit": "auto",
    "hash_shuffle_reduce_batch_size": 16,
    "large_args_threshold": 50 << 20,
    "min_hash_shuffle_aggregator_wait_time_in_s": 300,
    "op_resource_reservation_ratio": 0.5,
    "scheduling_strategy": "SPREAD",
    "scheduling_strategy_large_args": "DEFAULT",
    "shuffle_strategy": ShuffleStrategy.SORT_SHUFFLE_PULL_BASED,
    "small_shuffle_chunk_size": 64 << 20,
    "streaming_read_buffer_size": 32 << 20,
    "target_min_block_size": 1 << 20,
    "wait_for_min_actors_s": -1,
}
"""Keys of DataContext that tune how Ray's engine stores, moves and schedules blocks, with their defaults."""

UNREAD_HINTS: Mapping[str, object] = _all(
    None,
    """block_splitting_enabled max_parallelism new_execution_backend optimize_fuse_read_stages
    optimize_fuse_shuffle_stages optimize_fuse_stages
    optimize_reorder_stages optimizer_enabled target_shuffle_buffer_size use_streaming_executor verbose_progress""",
)
"""Keys of DataContext that Ray does not read.

Earlier versions had them, or packages such as Feast and dagster-ray set them.
"""

LOCALITY_HINTS: Mapping[str, object] = {"actor_locality_enabled": True, "locality_with_output": False}
"""Keys of ExecutionOptions that choose among the nodes on which a task may run, with their defaults."""

FIXED_SETTINGS: Mapping[str, Mapping[str, tuple[object, ...]]] = {
    "DataContext": {
        "actor_init_retry_on_errors": (False,),
        "actor_task_retry_on_errors": (False,),
        "arrow_fixed_shape_tensor_format": (),
        "delta_config": (),
        "iceberg_config": (),
        "lance_config": (),
        "max_map_retries": (0,),
        "retried_map_errors": (False,),
        "s3_try_create_dir": (False,),
        "write_file_retry_on_errors": (),
    },
    "ExecutionOptions": {"label_selector": (None,)},
}
"""Keys that can change a result, with the values that describe what Mobula does. The first value is the default.

A key without values cannot be read either, because a program could change its value in place.
"""

_HINTS = {"DataContext": {**LOGGING_HINTS, **ENGINE_HINTS, **UNREAD_HINTS}, "ExecutionOptions": LOCALITY_HINTS}


def takes_settings(owner: str) -> Callable[[_Class], _Class]:
    """Returns a decorator that lets a constructor take the settings that only Ray has.

    The constructor assigns each hint to its attribute, so both ways of setting it give the same warnings.
    """
    accept = ray_keywords(
        hints=" ".join(_HINTS[owner]),
        refused={name: next(iter(allowed), None) for name, allowed in FIXED_SETTINGS[owner].items()},
    )

    def decorate(cls: Any) -> Any:
        construct = accept(cls).__init__

        @functools.wraps(construct)
        def construct_with_hints(self: Settings, *args: Any, **kwargs: Any) -> None:
            construct(self, *args, **kwargs)
            for name, value in kwargs.items():
                if name in _HINTS[owner]:
                    setattr(self, name, value)

        cls.__init__ = construct_with_hints
        return cls

    return decorate


class Settings:
    """Gives a dataclass the settings that only Ray has, as attributes.

    ``_OWNER`` is its name in the tables of this module.
    """

    _OWNER: ClassVar[str]

    if TYPE_CHECKING:
        __dataclass_fields__: ClassVar[dict[str, Any]]

    def __init_subclass__(cls) -> None:
        # Each instance gets its own copy of a mutable default when it first reads the setting.
        for name, default in _HINTS[cls._OWNER].items():
            if isinstance(default, int | float | str | None) and not hasattr(cls, name):
                setattr(cls, name, default)

    def __getattr__(self, name: str) -> Any:
        if name in _HINTS[self._OWNER]:
            return vars(self).setdefault(name, copy.deepcopy(_HINTS[self._OWNER][name]))
        # An earlier version has pickled the settings without this field.
        if callable(default := getattr(self.__dataclass_fields__.get(name), "default_factory", None)):
            return vars(self).setdefault(name, default())
        if allowed := FIXED_SETTINGS[self._OWNER].get(name):
            return allowed[0]
        raise unsupported(f"{self._OWNER}.{name}", error=AttributeError)

    def __setattr__(self, name: str, value: object) -> None:
        fixed = FIXED_SETTINGS[self._OWNER]
        fields = self.__dataclass_fields__
        if name in fixed:
            if value not in fixed[name]:
                raise unsupported(f"{self._OWNER}.{name} = {value!r}")
        elif not (name.startswith("_") or name in fields or name in _HINTS[self._OWNER] or name in vars(self)):
            if similar := difflib.get_close_matches(name, [*fields, *fixed], n=1, cutoff=0.9):
                raise unsupported(f"{self._OWNER}.{name} = {value!r}", f"the setting {similar[0]} has a similar name")
            logger.warning(
                "%s.%s has no effect, because neither Mobula nor Ray 2.61 has such a setting", self._OWNER, name
            )
        elif name == "enable_tensor_extension_casting" and not value:
            logger.warning(
                "%s.%s = %r has no effect, because a DataFrame always has NumPy's arrays in a column of tensors",
                self._OWNER,
                name,
                value,
            )
        super().__setattr__(name, value)
