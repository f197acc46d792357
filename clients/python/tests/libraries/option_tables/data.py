"""The options of Data."""

from collections.abc import Sequence

from mobula.data import _settings
from option_tables import Hint, Refused, Table, Tested


def _config_keys() -> dict[str, Sequence[str]]:
    """Returns the keys that pass through ``**options``, and the settings and hooks that only Ray has.

    The keys are listed by the TypedDict that declares them.
    """
    from mobula.data._engine.compute import ComputeOptions
    from mobula.data._engine.functions import FunctionOptions
    from mobula.data._io.files import FileOptions, ReadOptions
    from mobula.data._io.sink import WriteOptions
    from mobula.data._iteration import BatchOptions
    from mobula.data._writing import ParquetOptions

    keys: dict[str, list[str]] = {}
    for options, base in [
        (ComputeOptions, object),
        (BatchOptions, object),
        (FunctionOptions, ComputeOptions),
        (ReadOptions, ComputeOptions),
        (FileOptions, ReadOptions),
        (WriteOptions, ComputeOptions),
        (ParquetOptions, WriteOptions),
    ]:
        keys[options.__name__] = [
            name for name in options.__annotations__ if name not in getattr(base, "__annotations__", ())
        ]
    return {
        **keys,
        "DataContext": [
            *_settings.LOGGING_HINTS,
            *_settings.ENGINE_HINTS,
            *_settings.UNREAD_HINTS,
            *_settings.FIXED_SETTINGS["DataContext"],
        ],
        "ExecutionOptions": [*_settings.LOCALITY_HINTS, *_settings.FIXED_SETTINGS["ExecutionOptions"]],
        "Datasource": _DATASOURCE_HINTS.split(),
        "FileBasedDatasource": _FILE_DATASOURCE_HINTS.split(),
    }


_DATASOURCE_HINTS = (
    "estimate_inmemory_data_size() apply_predicate() apply_projection() supports_predicate_pushdown() "
    "supports_projection_pushdown()"
)
_FILE_DATASOURCE_HINTS = "_rows_per_file() _NUM_THREADS_PER_TASK _FILE_EXTENSIONS"
_WITH_HOOK = "type('Own', ($owner,), {'$option': lambda *arguments: None})"

_HANDED_ON = Tested("test_every_operator_hands_on_its_options")
_WORKERS = Tested("test_strategies_and_limits_set_the_number_of_workers")
_FUNCTIONS = Tested("test_options_of_functions")
_REARRANGE = Tested("test_options_that_rearrange_rows")
_RETURN = Tested("test_options_that_return_rows")
_TOTALS = Tested("test_options_of_the_methods_that_aggregate")
_AGGREGATIONS = Tested("test_options_and_hooks_of_aggregations")
_PREPROCESSORS = Tested("test_options_of_preprocessors")
_PREPROCESSOR_HOOKS = Tested("test_hooks_of_preprocessors")
_FILES = Tested("test_options_of_all_file_readers")
_READERS = Tested("test_options_of_each_reader")
_WRITERS = Tested("test_options_of_each_writer")
_HOOKS = Tested("test_hooks_of_sources_and_sinks")
_CUT = Tested("test_sources_of_values_are_cut_as_asked")
_CONTEXT = Tested("test_the_context_of_a_dataset")
_EXPRESSIONS = Tested("test_functions_of_expressions_hand_their_keywords_to_arrow")
_EXPRESSION_KEYWORDS = Tested("test_keywords_of_expressions_and_the_name_of_a_dataset")
_APPROXIMATE = Tested("test_approximate_aggregations_stay_within_their_bounds")
_FREQUENT = Tested("test_options_of_aggregations_of_frequent_values")
_VECTORIZERS = Tested("test_options_of_vectorizers_and_categorical_types")
_FILENAMES = Tested("test_a_provider_names_every_file")
_STREAMS = Tested("test_custom_formats_take_the_arguments_of_streams")
_SEEDS = Tested("test_a_seed_config_gives_each_run_its_own_order")
_PARQUET_SCHEMA = Tested("test_write_parquet_gives_all_files_the_schema")
_CHECKPOINTS = Tested("test_a_checkpoint_that_is_kept_skips_the_whole_write")
_POSITIONS = Tested("test_an_epoch_that_is_interrupted_twice_gives_each_row_once")
_OWN_NODE = Tested("test_local_paths_and_undistributed_hooks_use_the_node_of_the_program")

TABLE = Table(
    packages="mobula.data",
    config_keys=_config_keys,
    entries={
        # Settings
        "DataContext": {
            "target_max_block_size enable_auto_log_stats": _CONTEXT,
            "execution_options": _WORKERS,
            "checkpoint_config": _CHECKPOINTS,
            "retried_io_errors": Tested("test_retried_io_errors_chooses_what_is_retried"),
            "max_errored_blocks": Tested("test_as_many_failed_tasks_as_allowed_are_left_out"),
            "enable_fallback_to_arrow_object_ext_type": Tested(
                "test_forbidding_pickled_columns_stops_only_a_program_that_has_some"
            ),
            "max_errored_rows errored_rows_path": Tested("test_exactly_the_rows_that_fail_are_left_out_and_written"),
            "dataset_checkpoint_config": _POSITIONS,
            "enable_optimizer": Tested("test_it_can_be_turned_off_and_explain_shows_both_plans"),
            "enforce_schemas": Tested("test_enforced_schemas_refuse_blocks_without_a_common_type"),
            "enable_arrow_backed_pandas_conversion": Tested("test_frames_have_the_types_of_arrow_on_request"),
            "max_consecutive_actor_init_deaths": Tested(
                "test_actors_that_fail_while_they_start_are_replaced_up_to_a_limit"
            ),
            "custom_execution_callback_classes": Tested("test_execution_callbacks_are_told_the_events_of_each_run"),
            "speculative_attempts": Tested("test_a_slow_task_is_overtaken_and_only_the_winner_counts"),
            "enable_progress_bars": Tested("test_a_terminal_shows_a_progress_bar"),
            " ".join(_settings.LOGGING_HINTS): Hint("It only chooses what Ray prints and measures."),
            " ".join(_settings.ENGINE_HINTS): Hint(
                "It only tunes how Ray's engine stores, moves and schedules blocks."
            ),
            " ".join(_settings.FIXED_SETTINGS["DataContext"]): Refused("setattr(DataContext(), '$option', 'on')"),
            " ".join(_settings.UNREAD_HINTS): Hint("Ray does not read it either."),
        },
        "CheckpointConfig": {
            "id_column checkpoint_path delete_checkpoint_on_success override_filesystem": _CHECKPOINTS,
            "checkpoint_version": Tested("test_a_new_version_accepts_a_change_and_keeps_the_rows"),
        },
        "DatasetCheckpointConfig": {
            "generate_id_column": _POSITIONS,
            "checkpoint_path override_filesystem delete_checkpoints_after_epoch": Hint("A state needs no files."),
        },
        "AutoscalingConfig": {
            " ".join(_settings.AutoscalingConfig.__match_args__): Hint(
                "It only chooses when a pool of actors is resized."
            )
        },
        "ExecutionOptions": {
            "resource_limits exclude_resources": _WORKERS,
            "preserve_order": Hint("Rows always keep their order."),
            "verbose_progress": Hint("It only chooses how much progress is printed."),
            " ".join(_settings.LOCALITY_HINTS): Hint("It only chooses among the nodes on which a task may run."),
            "label_selector": Refused("setattr(ExecutionOptions(), '$option', {'zone': 'a'})"),
        },
        "ExecutionResources ExecutionResources.for_limits ExecutionResources.copy": {
            "cpu gpu object_store_memory memory": _WORKERS
        },
        "Dataset": {"context": _CONTEXT, "num_blocks()": _RETURN},
        # Where operators run
        "ComputeOptions": {
            "compute concurrency": _WORKERS,
            "priority": Tested("test_the_priority_of_an_operator_orders_it_within_its_job"),
            "speculative_attempts": Tested("test_the_setting_skips_what_cannot_run_twice_and_the_option_refuses_it"),
            "memory_limit": Tested("test_an_operator_over_its_memory_limit_fails"),
            "time_limit": Tested("test_a_time_limit_stops_a_slow_function_but_ignores_a_slow_reader"),
            "retry_delay retry_delay_max": Tested("test_an_operator_pauses_before_a_retry"),
            "num_cpus num_gpus memory resources accelerator_type label_selector runtime_env scheduling_strategy "
            "max_calls max_retries "
            "fallback_strategy retry_exceptions max_restarts max_task_retries max_concurrency ray_remote_args": Tested(
                "test_the_options_of_tasks_and_actors_reach_the_runtime"
            ),
        },
        "ActorPoolStrategy": {
            "min_size max_size size initial_size max_tasks_in_flight_per_actor": _WORKERS,
            "max_concurrent_calls_per_actor enable_true_multi_threading": Tested(
                "test_an_actor_makes_concurrent_calls_if_its_strategy_says_so"
            ),
        },
        "TaskPoolStrategy": {"size": _WORKERS},
        "range range_tensor read_binary_files read_csv read_datasource read_images read_json read_numpy read_parquet "
        "read_sql read_text "
        "Dataset.map Dataset.flat_map Dataset.map_batches Dataset.filter Dataset.add_column Dataset.with_column "
        "Dataset.with_columns "
        "Dataset.select_columns Dataset.drop_columns Dataset.rename_columns Dataset.streaming_train_test_split "
        "GroupedData.map_groups "
        "Dataset.write_datasink Dataset.write_parquet Dataset.write_csv Dataset.write_json Dataset.write_numpy "
        "Dataset.write_images "
        "Dataset.write_sql Dataset.shuffle_batches GroupedData.with_column Preprocessor.transform": {
            "**options": _HANDED_ON
        },
        # Functions
        "FunctionOptions": {"fn_args fn_kwargs fn_constructor_args fn_constructor_kwargs": _FUNCTIONS},
        "Dataset.map_batches": {
            "batch_size batch_format zero_copy_batch udf_modifying_row_count": _FUNCTIONS,
        },
        "Dataset.map_batches Dataset.map Dataset.flat_map Dataset.filter": {
            "ray_remote_args_fn": Refused("$owner(Dataset(None), print, $option=dict)")
        },
        "GroupedData.map_groups": {"batch_format zero_copy_batch": _FUNCTIONS},
        "Dataset.filter": {"fn expr": _FUNCTIONS},
        "Dataset.add_column": {"batch_format": _FUNCTIONS},
        "TaskContext": {"choices": Tested("test_a_task_context_keeps_the_choices_of_its_steps")},
        # Expressions
        "Expr": {"name needs": _EXPRESSIONS},
        "Expr.is_null Expr.is_not_null Expr.cast Expr.ceil Expr.floor Expr.round Expr.trunc Expr.sign Expr.exp "
        "Expr.ln Expr.log2 Expr.log10 "
        "Expr.sin Expr.cos Expr.tan Expr.asin Expr.acos Expr.atan": {"**kwargs": _EXPRESSIONS},
        "Expr.abs Expr.negate": {
            "**kwargs": Hint("Arrow's functions take only memory_pool, and refuse other keywords.")
        },
        "Expr.cast": {"target_type safe": _EXPRESSION_KEYWORDS},
        "Expr.power": {"other exponent": _EXPRESSION_KEYWORDS},
        "download": {"filesystem": Tested("test_download_reads_the_file_that_each_row_names")},
        "random": {"seed reseed_after_execution": Tested("test_random_numbers_follow_their_seed")},
        # Rearranging and splitting
        "Dataset.random_sample Dataset.random_shuffle Dataset.randomize_block_order": {"seed": _SEEDS},
        "RandomSeedConfig": {"seed reseed_after_execution": _SEEDS},
        "Dataset.distinct": {"cols": Tested("test_distinct_keeps_the_first_row_of_each_key")},
        "Dataset.sort": {"descending boundaries": _REARRANGE},
        "Dataset.repartition": {
            "num_blocks target_num_rows_per_block shuffle keys": _REARRANGE,
            "sort": Hint("Blocks that are cut by keys are always sorted."),
            "strict": Hint("All blocks but the last always have the target's number of rows."),
        },
        "Dataset.groupby": {"num_partitions": _REARRANGE},
        "Dataset.join": {
            "join_type num_partitions on right_on left_suffix right_suffix": _REARRANGE,
            "condition validate_schemas": Tested("test_join_with_a_condition"),
            "sort": Tested("test_a_join_is_broadcast_only_if_its_order_is_not_seen"),
        },
        "Dataset.mix": {"weights stopping_condition": Tested("test_mix_follows_its_weights_until_it_stops")},
        "Dataset.shuffle_batches": {"batch_size seed": Tested("test_shuffle_batches_keeps_each_row_in_its_batch")},
        "Dataset.split": {"equal": _REARRANGE},
        "Dataset.streaming_split": {"equal": Tested("test_readers_share_the_rows_even_when_they_read_in_turn")},
        "Dataset.split Dataset.streaming_split": {
            "locality_hints": Hint("It only says on which nodes the readers run.")
        },
        "Dataset.train_test_split": {"shuffle seed stratify": _REARRANGE},
        "Dataset.streaming_train_test_split": {
            "seed": Tested("test_a_streaming_split_is_a_partition_in_every_run"),
            "split_type hash_column": Tested("test_a_split_by_hash_keeps_equal_values_together"),
        },
        # Getting rows
        "Dataset.take Dataset.take_all Dataset.show Dataset.to_pandas": {"limit": _RETURN},
        "Dataset.take_batch": {"batch_size batch_format": _RETURN},
        "Dataset.to_numpy_refs": {"column": _RETURN},
        "Dataset.schema Dataset.columns": {"fetch_if_missing": _RETURN},
        "DataIterator": {
            "_parts()": _RETURN,
            "_has_arrow_frames()": Tested("test_frames_have_the_types_of_arrow_on_request"),
        },
        "DataIterator.iter_batches": {"batch_format **options": _RETURN},
        "DataIterator.iter_torch_batches": {
            "dtypes device collate_fn pin_memory **options": Tested("test_options_of_torch_batches")
        },
        "BatchOptions": {
            "batch_size drop_last": _RETURN,
            "local_shuffle_buffer_size local_shuffle_seed": Tested(
                "test_a_local_shuffle_keeps_all_rows_and_follows_its_seed"
            ),
            "prefetch_batches": Hint("It only chooses how many batches are converted ahead."),
        },
        # Aggregations
        "Dataset.sum Dataset.min Dataset.max Dataset.mean Dataset.std "
        "GroupedData.sum GroupedData.min GroupedData.max GroupedData.mean GroupedData.std": {
            "on ignore_nulls": _TOTALS
        },
        "Dataset.std GroupedData.std": {"ddof": _TOTALS},
        "Dataset.unique": {"ignore_nulls": _TOTALS},
        "AbsMax Count Max Min Quantile Std Unique": {"on ignore_nulls alias_name": _AGGREGATIONS},
        "AsList CountDistinct": {"ignore_nulls alias_name": _AGGREGATIONS},
        "MissingValuePercentage ValueCounter": {"alias_name": _AGGREGATIONS},
        "ApproximateQuantile": {"quantile_precision alias_name": _APPROXIMATE},
        "ApproximateTopK": {"log_capacity alias_name encode_lists": _APPROXIMATE},
        "TopKUnique": {"ignore_nulls alias_name encode_lists": _FREQUENT},
        "Unique": {"encode_lists": _FREQUENT},
        "Sum": {"aggregate_block() combine() finalize()": Refused(f"{_WITH_HOOK}('price')")},
        "Dataset.summary": {"columns override_dtype_agg_mapping": Tested("test_a_summary_takes_columns_of_any_type")},
        "Quantile": {"q": _AGGREGATIONS},
        "Std": {"ddof": _AGGREGATIONS},
        "AggregateFn": {"accumulate_row accumulate_block finalize": _AGGREGATIONS},
        "AggregateFnV2": {"aggregate_block() combine() finalize()": _AGGREGATIONS},
        "Aggregation": {"inputs() states() results()": _AGGREGATIONS},
        # Preprocessors
        "Preprocessor": {"_fit() preferred_batch_format() _get_transform_config()": _PREPROCESSOR_HOOKS},
        "Preprocessor.transform": {"batch_size": _PREPROCESSOR_HOOKS},
        "Categorizer CustomKBinsDiscretizer Normalizer PowerTransformer RobustScaler SimpleImputer Tokenizer "
        "TorchVisionPreprocessor "
        "UniformKBinsDiscretizer": {"output_columns": _PREPROCESSORS},
        "Categorizer": {"max_categories": _PREPROCESSORS, "dtypes": _VECTORIZERS},
        "OrdinalEncoder": {"max_categories output_columns": _PREPROCESSORS},
        "Categorizer CountVectorizer": {"_values()": _PREPROCESSOR_HOOKS},
        "Concatenator": {"output_column_name dtype raise_if_missing flatten": _PREPROCESSORS},
        "CustomKBinsDiscretizer": {"right include_lowest": _PREPROCESSORS, "duplicates dtypes": _VECTORIZERS},
        "CountVectorizer HashingVectorizer": {"tokenization_fn output_columns": _VECTORIZERS},
        "CountVectorizer": {"max_features": _VECTORIZERS},
        "Preprocessor.fit_transform": {
            "transform_num_cpus transform_memory transform_batch_size transform_concurrency": Tested(
                "test_fit_transform_hands_on_its_options"
            )
        },
        "LabelEncoder": {"output_column": _PREPROCESSORS},
        "MaxAbsScaler": {"_center_and_spread()": _PREPROCESSOR_HOOKS},
        "Normalizer": {"norm": _PREPROCESSORS},
        "PowerTransformer": {"method": _PREPROCESSORS},
        "RobustScaler": {"quantile_range": _PREPROCESSORS},
        "SimpleImputer": {"strategy fill_value": _PREPROCESSORS},
        "Tokenizer": {"tokenization_fn": _PREPROCESSORS},
        "TorchVisionPreprocessor": {"batched": _PREPROCESSORS},
        "UniformKBinsDiscretizer": {"right": _PREPROCESSORS},
        # Reading
        "from_arrow from_pandas": {"override_num_blocks": _CUT},
        "from_huggingface from_items ReadOptions": {"override_num_blocks parallelism": _CUT},
        "range_tensor": {"shape": _CUT},
        "FileOptions": {
            (
                "filesystem file_extensions ignore_missing_paths include_paths partitioning partition_filter shuffle "
                "arrow_open_stream_args"
            ): _FILES
        },
        "FileShuffleConfig": {"seed reseed_after_execution": _FILES},
        "Partitioning PathPartitionFilter.of": {"style base_dir field_names field_types": _FILES},
        "read_csv": {
            "delimiter encoding read_options parse_options convert_options": Tested(
                "test_options_go_before_what_a_file_shows"
            ),
            "infer_bytes": Tested("test_infer_bytes_limits_the_first_pass_and_a_later_misfit_is_an_error"),
            "decimal_point": Tested("test_an_option_of_csv_sets_only_what_it_names"),
        },
        "read_json": {
            "encoding read_options parse_options infer_bytes": _READERS,
            "lines": Hint("The reader recognises JSON Lines by itself."),
        },
        "read_images": {"size mode": Tested("test_images_of_any_size_with_their_folders_as_labels")},
        "read_numpy": {"allow_pickle": _READERS},
        "read_parquet": {
            "columns filter schema": _READERS,
            "skip_paths tensor_column_schema": Tested("test_read_parquet_skips_paths_and_decodes_tensors"),
            "coerce_int96_timestamp_unit": Tested("test_int96_times_outside_nanoseconds_need_a_coarser_unit"),
        },
        "read_sql": {"sql_params": Tested("test_a_database")},
        "read_text": {"encoding drop_empty_lines": _READERS},
        # Writing
        "WriteOptions": {
            "mode filesystem": Tested("test_modes_and_a_failed_write"),
            "min_rows_per_file max_rows_per_file arrow_open_stream_args": Tested("test_rows_of_files"),
            "num_rows_per_file try_create_dir": _WRITERS,
            "filename_provider": _FILENAMES,
        },
        "FilenameProvider": {
            "dataset_uuid file_format": _FILENAMES,
            "get_filename_for_block() get_filename_for_row()": Refused(
                f"Dataset(None).write_csv(tmp_path, filename_provider={_WITH_HOOK}())"
            ),
        },
        "ParquetOptions": {
            "use_dictionary write_statistics": _PARQUET_SCHEMA,
            "version": _WRITERS,
            (
                "coerce_timestamps allow_truncated_timestamps use_deprecated_int96_timestamps data_page_size "
                "write_page_index"
            ): Tested("test_write_parquet_hands_its_options_to_arrow"),
        },
        "Dataset.write_parquet": {
            "partition_cols schema": _PARQUET_SCHEMA,
            "compression compression_level row_group_size arrow_parquet_args_fn": _WRITERS,
        },
        "Dataset.write_csv": {
            "escape_formulas": Tested("test_write_csv_can_escape_formulas"),
            "write_options arrow_csv_args_fn": _WRITERS,
        },
        "Dataset.write_json": {
            "force_ascii": _WRITERS,
            "pandas_json_args_fn": Tested("test_write_json_takes_keywords_from_a_function"),
            "orient lines": Refused("Dataset(None).write_json(tmp_path, $option=None)"),
        },
        "Dataset.write_images": {"file_format": _WRITERS},
        # Table formats
        "read_delta read_iceberg read_lance Dataset.write_delta Dataset.write_iceberg Dataset.write_lance": {
            "**options": Tested("test_the_options_of_tasks_are_handed_on")
        },
        "read_delta": {
            "version filesystem columns shuffle include_paths": Tested("test_options_of_read_delta"),
            "partition_filters": Tested("test_delta_reads_the_chosen_partitions"),
        },
        "read_delta read_lance Dataset.write_delta Dataset.write_lance": {
            "storage_options": Tested("test_tables_in_a_bucket")
        },
        "Dataset.write_delta": {
            "mode partition_by schema_mode filesystem name description": Tested("test_options_of_write_delta")
        },
        "ParquetSink DeltaSink IcebergSink": {"**options": Tested("test_the_sinks_hand_on_the_options_of_their_tasks")},
        "ParquetSink DeltaSink": {"filesystem": Tested("test_a_bucket_has_each_batch_once_after_a_crash_and_a_race")},
        "ParquetSink": {"schema compression": Tested("test_the_file_has_the_given_schema_and_compression")},
        "DeltaSink": {
            "_check_unused() _example_files()": Tested(
                "test_a_delta_table_must_lie_outside_the_source_and_lack_the_next_batch"
            ),
            "partition_by schema_mode": Tested("test_the_options_of_a_delta_table_apply"),
            "write() _written_id() _publish()": Tested("test_an_error_of_a_run_that_was_taken_over_names_the_takeover"),
            "storage_options": Tested("test_a_bucket_has_each_batch_once_after_a_crash_and_a_race"),
        },
        "DeltaSink.is_written": {"batch": Tested("test_an_error_of_a_run_that_was_taken_over_names_the_takeover")},
        "IcebergSink": {"catalog_kwargs": Tested("test_the_sinks_hand_on_the_options_of_their_tasks")},
        "read_iceberg": {
            "row_filter selected_fields snapshot_id scan_kwargs catalog_kwargs": Tested("test_options_of_read_iceberg")
        },
        "Dataset.write_iceberg": {
            "catalog_kwargs snapshot_properties mode overwrite_filter upsert_kwargs overwrite_kwargs": Tested(
                "test_options_of_write_iceberg"
            )
        },
        "read_lance": {"version columns filter scanner_options": Tested("test_options_of_read_lance")},
        "Dataset.write_lance": {
            "schema mode min_rows_per_file max_rows_per_file data_storage_version": Tested(
                "test_options_of_write_lance"
            )
        },
        "read_webdataset": {
            "decoder fileselect filerename suffixes verbose_open expand_json **options": Tested(
                "test_options_of_read_webdataset"
            )
        },
        # Kafka
        "read_kafka": {
            "trigger start_offset end_offset": Tested("test_start_offset_and_end_offset_choose_the_messages"),
            "kafka_auth_config": Tested("test_kafka_auth_config_logs_in"),
            "consumer_config": Tested("test_only_committed_transactions_are_read_unless_consumer_config_asks_for_all"),
            "timeout_ms outage_timeout_s": Tested("test_a_broker_that_stays_down_gives_an_error_or_reaches_timeout_ms"),
            "**options": Tested("test_read_kafka_hands_on_the_options_of_tasks"),
        },
        "KafkaAuthConfig": {
            "security_protocol sasl_mechanism sasl_plain_username sasl_plain_password": Tested(
                "test_kafka_auth_config_logs_in"
            ),
            (
                "sasl_kerberos_name sasl_kerberos_service_name ssl_cafile ssl_certfile ssl_keyfile ssl_password "
                "ssl_ciphers ssl_crlfile"
            ): Tested("test_each_field_of_kafka_auth_config_is_a_setting_of_the_client"),
            "sasl_kerberos_domain_name sasl_oauth_token_provider ssl_check_hostname ssl_context": Refused(
                "$owner($option=False)"
            ),
        },
        "KafkaSource": {
            "start_offset": Tested("test_start_offset_applies_only_to_a_new_checkpoint"),
            "consumer_config": Tested("test_consumer_config_logs_the_stream_in_and_is_not_stored"),
            "outage_timeout_s": Tested("test_an_outage_is_waited_out_up_to_outage_timeout_s"),
        },
        # Sources and sinks of a program's own
        "Datasource": {
            "get_read_tasks() get_name()": _HOOKS,
            "supports_distributed_reads": _OWN_NODE,
            _DATASOURCE_HINTS: Hint(
                "It only lets Ray plan a read, or read fewer rows and columns that later operators drop."
            ),
            "create_reader() prepare_read()": Refused(f"read_datasource({_WITH_HOOK}())"),
        },
        "Stream": {
            "filesystem": Tested("test_a_position_of_files_in_format_1_continues"),
            "max_batch_size": Tested("test_a_stream_continues_from_its_position_with_changed_code"),
            "interval_s": Tested("test_a_running_stream_looks_for_files_at_its_interval_until_it_is_stopped"),
            "batch_format": Tested("test_read_stream_hands_on_its_options_and_the_sink_gets_its_format"),
        },
        "Progress": {
            "batch_id messages messages_per_s lag batch_s": Tested(
                "test_a_stream_continues_from_its_position_with_changed_code"
            ),
            "errored_rows": Tested("test_bad_rows_are_left_out_up_to_the_limit_of_each_batch"),
        },
        "StreamSource": {
            "available() read() _check_partitions() close()": Tested("test_a_source_gets_the_calls_of_its_hooks"),
            "get_name()": Tested("test_a_source_must_name_its_data"),
        },
        "Stream.run": {"until_caught_up": Tested("test_a_position_of_files_in_format_1_continues")},
        "read_stream": {"**options": Tested("test_read_stream_hands_on_its_options_and_the_sink_gets_its_format")},
        "read_new_files": {
            "remembered_files": Tested("test_a_position_of_files_in_format_1_continues"),
            "**options": Tested("test_read_new_files_chooses_files_and_hands_on_the_other_options"),
        },
        "ReadTask": {"schema": Hint("The blocks of the task have their own schema.")},
        "BlockMetadata": {
            "input_files": _HOOKS,
            "num_rows size_bytes": Hint("It only guides how the pieces of a source are bundled into tasks."),
            "exec_stats schema": Hint("The run measures its tasks, and the blocks have their own schema."),
        },
        "BlockAccessor.to_numpy": {"columns": _STREAMS},
        "FileBasedDatasource BlockBasedFileDatasink RowBasedFileDatasink": {"open_stream_args": _STREAMS},
        "BlockAccessor.iter_rows": {
            "public_row_format": Hint("Both of Ray's formats are mappings with the same values.")
        },
        "FileBasedDatasource": {
            "**options _read_stream() _open_input_source()": _HOOKS,
            _FILE_DATASOURCE_HINTS: Hint("It only describes the files, or says how many threads read them."),
            "resolve_compression()": Refused(f"{_WITH_HOOK}(tmp_path)"),
        },
        "Datasink": {
            "on_write_start() write() on_write_complete() on_write_failed() get_name() min_rows_per_write": _HOOKS,
            "supports_distributed_writes": _OWN_NODE,
            "min_bytes_per_write": Refused(f"Dataset(None).write_datasink({_WITH_HOOK}())"),
        },
        "BlockBasedFileDatasink RowBasedFileDatasink": {"file_format **options": _HOOKS},
        "BlockBasedFileDatasink": {
            "write_block_to_file()": _HOOKS,
            "partition_by schema decoder": Refused("$owner(tmp_path, $option=None)"),
            "open_output_stream() write_block()": Refused(f"{_WITH_HOOK}(tmp_path)"),
        },
        "RowBasedFileDatasink": {"write_row_to_file()": _HOOKS},
    },
)
