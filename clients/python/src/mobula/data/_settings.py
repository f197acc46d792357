"""The settings of Ray's DataContext and ExecutionOptions that have no counterpart here. Each is a hint or is refused."""

from __future__ import annotations

from collections.abc import Mapping

from mobula._options import unsupported

LOGGING_HINTS = """
    accurate_map_phase_timing dataset_logger_id enable_get_object_locations_for_metrics enable_operator_progress_bars enable_per_node_metrics
    enable_progress_bar_name_truncation enable_rich_progress_bars enable_stats_summary_collection hash_shuffle_aggregator_health_warning_interval_s
    issue_detectors_config log_internal_stack_trace log_internal_stack_trace_to_stdout memory_usage_poll_interval_s per_stage_map_timing
    print_on_execution_start raise_original_map_exception trace_allocations use_legacy_dataset_ids use_ray_tqdm verbose_stats_logs
    warn_on_driver_memory_usage_bytes
"""
"""Keys of DataContext that choose what Ray prints and measures."""

ENGINE_HINTS = """
    actor_prefetcher_enabled autoscaling_config batch_to_block_arrow_format decoding_size_estimation default_hash_shuffle_parallelism
    default_map_logical_memory_enabled downstream_capacity_backpressure_ratio eager_free enable_dynamic_output_queue_size_backpressure
    enable_lineage_reconstruction_resource_accounting enable_pandas_block enable_ray_data_reconstruction enable_tensor_extension_casting
    execution_no_progress_timeout_s gpu_shuffle_num_actors gpu_shuffle_rmm_pool_size gpu_shuffle_setup_timeout_s gpu_shuffle_spill_memory_limit
    hash_aggregate_operator_actor_num_cpus_override hash_shuffle_compression hash_shuffle_operator_actor_num_cpus_override
    hash_shuffle_reduce_batch_size hash_shuffle_reduce_get_timeout_s isolate_read_workers join_operator_actor_num_cpus_override
    large_args_threshold max_hash_shuffle_aggregators max_hash_shuffle_finalization_batch_size max_tasks_in_flight_per_actor
    min_hash_shuffle_aggregator_wait_time_in_s min_parallelism object_store_memory_pressure_fraction object_store_reservation_overshoot_ratio
    op_resource_reservation_enabled op_resource_reservation_ratio output_backpressure_guard_release_interval_s
    override_object_store_memory_limit_fraction pandas_block_ignore_metadata pipeline_push_based_shuffle_reduce_tasks read_op_min_num_blocks
    scheduling_strategy scheduling_strategy_large_args shuffle_compression shuffle_input_batch_bytes shuffle_strategy streaming_read_buffer_size
    target_min_block_size target_shuffle_max_block_size use_arrow_tensor_v2 use_datasource_v2 use_disk_based_hash_shuffle
    use_external_hash_shuffle use_polars use_polars_sort use_push_based_shuffle wait_for_min_actors_s
    block_splitting_enabled new_execution_backend optimize_fuse_read_stages optimize_fuse_shuffle_stages optimize_fuse_stages
    optimize_reorder_stages optimizer_enabled use_streaming_executor
"""
"""Keys of DataContext that tune how Ray's engine stores, moves and schedules blocks. Those in the last two lines are from earlier versions."""

LOCALITY_HINTS = "actor_locality_enabled locality_with_output"
"""Keys of ExecutionOptions that choose among the nodes on which a task may run."""

FIXED_SETTINGS: Mapping[str, Mapping[str, tuple[object, ...]]] = {
    "DataContext": {
        "actor_init_retry_on_errors": (False,),
        "actor_task_retry_on_errors": (False,),
        "checkpoint_config": (None,),
        "enable_arrow_backed_pandas_conversion": (False,),
        "enable_fallback_to_arrow_object_ext_type": (None, True),
        "enforce_schemas": (False,),
        "max_map_retries": (0,),
        "retried_map_errors": (False,),
        "s3_try_create_dir": (False,),
    },
    "ExecutionOptions": {"label_selector": (None,)},
}
"""Keys that can change a result, with the values that describe what Mobula does."""

_HINTS = {"DataContext": frozenset(f"{LOGGING_HINTS} {ENGINE_HINTS}".split()), "ExecutionOptions": frozenset(LOCALITY_HINTS.split())}


def check_setting(owner: str, name: str, value: object) -> None:
    """Raises ValueError for a setting that is not a field of its owner, unless it is a hint or asks for what Mobula does anyway."""
    if not name.startswith("_") and name not in _HINTS[owner] and value not in FIXED_SETTINGS[owner].get(name, ()):
        raise unsupported(f"{owner}.{name} = {value!r}")
