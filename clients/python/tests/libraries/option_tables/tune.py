"""The options of Tune."""

from option_tables import Hint, Refused, Table, Tested

_HOOKS = Tested("test_every_hook_of_the_driver_is_called")
_SETTINGS = Tested("test_the_settings_of_a_tuner_reach_its_trials_and_results")
_QUERIES = Tested("test_each_query_of_the_results_takes_its_own_goal")
_REPORTER = Tested("test_the_options_of_a_reporter_shape_its_output")
_STORAGE = Tested("test_an_experiment_is_written_read_and_restored")
_DOMAINS = Tested("test_domains_take_their_parameters")
_BOOSTING = Tested("test_a_callback_chooses_metrics_and_checkpoints")
_MLFLOW = Tested("test_each_trial_is_one_run_of_mlflow_also_after_a_restore")
_WANDB = Tested("test_the_options_of_the_wandb_callback_reach_wandb")
_LIGHTNING = Tested("test_the_lightning_callback_chooses_hooks_metrics_and_checkpoints")
_LEARNS = Tested("test_an_optimizer_learns_also_after_a_restore")
_KERAS = Tested("test_the_keras_callback_chooses_events_metrics_and_checkpoints")
_TOLD = Hint("Tune passes it for the use of subclasses, and this class does not need it.")

TABLE = Table(
    packages="mobula.tune",
    entries={
        "Tuner": {"param_space tune_config run_config": _SETTINGS},
        "Tuner.can_restore Tuner.restore ExperimentAnalysis": {"storage_filesystem": _STORAGE},
        "Tuner.restore": {
            "resume_unfinished": Tested("test_resume_unfinished_false_makes_no_more_trials"),
            "resume_errored restart_errored": Tested("test_a_failed_trial_stays_goes_on_or_starts_anew"),
            "param_space": Tested("test_each_restored_trial_gets_the_new_ref_in_the_place_of_its_old_one"),
        },
        "TuneConfig": {
            (
                "mode metric search_alg num_samples reuse_actors trial_name_creator trial_dirname_creator "
                "chdir_to_trial_dir"
            ): _SETTINGS,
            "scheduler max_concurrent_trials": Tested("test_asha_compares_with_those_that_came_before"),
            "time_budget_s": Tested("test_the_time_budget_ends_trials_that_never_report"),
        },
        "run Experiment run_experiments": {
            "**options": Tested("test_an_experiment_decides_itself_whether_its_failures_raise")
        },
        "run": {
            "name": Tested("test_the_best_is_found_by_each_scope_also_from_the_directory"),
            "resources_per_trial": Tested("test_bad_input_gets_a_sentence"),
            "restore": Tested("test_a_class_is_saved_at_its_end_and_trials_can_start_from_that"),
            "resume": Tested("test_a_result_that_only_the_journal_has_is_logged"),
            "keep_checkpoints_num checkpoint_score_attr": Tested("test_the_best_checkpoints_and_the_latest_are_kept"),
            "export_formats": Refused("$owner(len, $option=['model'])"),
        },
        "Trial": {
            (
                "config evaluated_params experiment_tag custom_trial_name path status last_result error num_failures"
            ): _SETTINGS,
            "placement_group_factory checkpoints": _SETTINGS,
        },
        "Trainable": {
            "config setup() step() save_checkpoint() load_checkpoint()": Tested(
                "test_every_hook_of_a_trainable_is_called"
            ),
            "log_result() cleanup() default_resource_request()": Tested("test_every_hook_of_a_trainable_is_called"),
        },
        "Trainable.reset_config": {"new_config": Tested("test_each_trial_has_a_fresh_process_unless_they_are_reused")},
        "Trainable.save": {"checkpoint_dir": Tested("test_every_hook_of_a_trainable_is_called")},
        "flatten_dict": {
            "dt nested delimiter prevent_delimiter flatten_list": Tested(
                "test_nested_configurations_are_flattened_and_merged"
            )
        },
        "OptunaSearch.add_evaluated_point": {
            "error pruned intermediate_values": Tested("test_known_results_enter_a_study_and_are_saved")
        },
        "with_parameters": {
            "trainable": Tested("test_a_trainable_can_be_given_by_keyword_and_can_be_an_actor"),
            "**parameters": Tested("test_parameters_and_resources_can_be_given_in_any_order"),
        },
        "validate_save_restore": {"config num_gpus": Tested("test_validate_save_restore_asks_for_gpus")},
        "checkpoint_dir": {
            "step": Hint("It would only name the directory, and checkpoints are numbered in their order.")
        },
        "register_trainable": {"warn": Hint("It would only silence a warning.")},
        # Results.
        "ExperimentAnalysis": {"trials default_metric default_mode": _QUERIES},
        "ExperimentAnalysis.get_best_trial ResultGrid.get_best_result": {
            "metric mode scope filter_nan_and_inf": _QUERIES
        },
        "ExperimentAnalysis.get_best_config ExperimentAnalysis.get_best_logdir": {"metric mode scope": _QUERIES},
        "ExperimentAnalysis.get_best_checkpoint ExperimentAnalysis.dataframe": {"metric mode": _QUERIES},
        "ExperimentAnalysis.get_last_checkpoint": {"trial metric mode": _QUERIES},
        "ExperimentAnalysis.get_trial_checkpoints_paths ExperimentAnalysis.why_no_best": {"metric": _QUERIES},
        "ExperimentAnalysis.get_all_configs": {"prefix": _QUERIES},
        "ResultGrid.get_dataframe": {"filter_metric filter_mode": _QUERIES},
        "pretty_print": {"exclude": _QUERIES},
        # Reporters and callbacks.
        "CLIReporter": {
            (
                "metric_columns parameter_columns total_samples max_progress_rows max_error_rows max_column_length"
            ): _REPORTER,
            "max_report_frequency infer_limit print_intermediate_tables metric mode sort_by_metric": _REPORTER,
        },
        "CLIReporter.setup": {"metric mode": _REPORTER, "start_time total_samples": _TOLD},
        "CLIReporter.add_metric_column CLIReporter.add_parameter_column": {"representation": _REPORTER},
        "CLIReporter.should_report ProgressReporter.should_report": {"done": _REPORTER},
        "ProgressReporter.should_report": {"trials": _TOLD},
        "JupyterNotebookReporter": {"overwrite": _REPORTER},
        "ProgressReporter": {"setup() report()": _HOOKS},
        "Callback": {
            (
                "setup() on_step_begin() on_step_end() on_trial_start() on_trial_restore() on_trial_result() "
                "on_trial_save()"
            ): _HOOKS,
            "on_checkpoint() on_trial_complete() on_trial_recover() on_trial_error() on_experiment_end()": _HOOKS,
            "get_state() set_state()": Tested("test_random_search_draws_what_it_would_have_drawn"),
        },
        "LoggerCallback": {
            "log_trial_start() log_trial_restore() log_trial_save() log_trial_result() log_trial_end()": _HOOKS
        },
        "lightgbm.TuneReportCheckpointCallback": {
            "metrics filename frequency checkpoint_at_end results_postprocessing_fn": _BOOSTING
        },
        "lightgbm.TuneReportCheckpointCallback.get_model xgboost.TuneReportCheckpointCallback.get_model": {
            "filename": _BOOSTING
        },
        "pytorch_lightning.TuneReportCheckpointCallback": {"metrics filename save_checkpoints on": _LIGHTNING},
        "pytorch_lightning.TuneReportCallback": {"metrics on": _LIGHTNING},
        "keras.TuneReportCallback": {"metrics on": _KERAS},
        "keras.TuneReportCheckpointCallback": {"checkpoint_on report_metrics_on metrics": _KERAS},
        "MLflowLoggerCallback": {
            (
                "tracking_uri registry_uri experiment_name tags tracking_token save_artifact log_params_on_trial_end"
            ): _MLFLOW
        },
        "MLflowLoggerCallback.setup": {"stop num_samples total_num_samples **info": _TOLD},
        "MLflowLoggerCallback.log_trial_end": {"failed": _MLFLOW},
        "setup_mlflow": {
            "config tracking_uri registry_uri experiment_id experiment_name tracking_token": Tested(
                "test_setup_mlflow_starts_a_run_on_rank_zero"
            ),
            "artifact_location run_name create_experiment_if_not_exists tags rank_zero_only": Tested(
                "test_setup_mlflow_starts_a_run_on_rank_zero"
            ),
        },
        "WandbLoggerCallback": {
            "project group api_key_file api_key excludes log_config upload_checkpoints **options": _WANDB
        },
        "WandbLoggerCallback.log_trial_end": {"failed": _WANDB},
        "setup_wandb": {
            "config api_key api_key_file rank_zero_only **options": Tested(
                "test_the_options_of_setup_wandb_reach_wandb"
            )
        },
        "wait_for_gpu": {
            "gpu_id target_util": Tested("test_wait_for_gpu_returns_when_enough_memory_is_free"),
            "retry delay_s": Tested("test_wait_for_gpu_gives_up"),
        },
        # Schedulers and stoppers.
        "create_scheduler create_searcher": {
            "**options": Tested("test_schedulers_and_searchers_are_created_with_their_options")
        },
        "TrialScheduler": {
            "on_trial_add() on_trial_result() on_trial_complete() on_trial_error() on_trial_remove()": _HOOKS
        },
        "Controller": {
            "get_trials() get_live_trials() stop_trial() request_checkpoint() clone()": _HOOKS,
            "**kwargs": Hint("It belongs to the constructor that Python gives a protocol, which cannot be called."),
        },
        "TrialScheduler.set_search_properties ASHAScheduler.set_search_properties": {"**spec": _TOLD},
        "ASHAScheduler HyperBandScheduler MedianStoppingRule PopulationBasedTraining": {
            "time_attr metric mode reward_attr": Tested("test_each_scheduler_ranks_by_its_own_goal_and_time"),
        },
        "ASHAScheduler HyperBandScheduler": {
            "max_t stop_last_trials": Tested("test_stop_last_trials_decides_what_happens_at_max_t")
        },
        "ASHAScheduler": {
            "grace_period reduction_factor brackets": Tested("test_asha_compares_with_those_that_came_before")
        },
        "HyperBandScheduler": {"reduction_factor": Tested("test_each_scheduler_ranks_by_its_own_goal_and_time")},
        "MedianStoppingRule": {
            "grace_period min_samples_required min_time_slice hard_stop": Tested("test_the_median_rule_stops_or_pauses")
        },
        "PopulationBasedTraining": {
            "perturbation_interval burn_in_period hyperparam_mutations quantile_fraction resample_probability "
            "perturbation_factors "
            "custom_explore_fn log_config require_attrs synch": Tested(
                "test_the_options_of_pbt_decide_who_is_changed_and_how"
            ),
        },
        "ExperimentPlateauStopper": {"std top mode patience": Tested("test_plateau_stoppers_take_their_parameters")},
        "TrialPlateauStopper": {
            "std num_results grace_period metric_threshold mode": Tested("test_plateau_stoppers_take_their_parameters")
        },
        # Searchers and search spaces.
        "Searcher": {
            "metric mode": Tested("test_a_searcher_is_told_the_goal_and_the_space_through_its_wrappers"),
            "suggest() on_trial_result() on_trial_complete()": _HOOKS,
            "_renew_space()": Hint("It is private, and only Mobula's own searchers override it."),
        },
        "Searcher.set_search_properties": {"config **spec": _TOLD},
        (
            "BayesOptSearch.set_search_properties HyperOptSearch.set_search_properties "
            "OptunaSearch.set_search_properties AxSearch.set_search_properties"
        ): {"**spec": _TOLD},
        "NevergradSearch.set_search_properties": {
            "**spec": Tested("test_nevergrad_takes_its_own_spaces_and_instances")
        },
        "ConcurrencyLimiter.set_search_properties": {
            "**spec": Tested("test_a_searcher_is_told_the_goal_and_the_space_through_its_wrappers")
        },
        "ConcurrencyLimiter": {"batch": Tested("test_a_repeater_tells_the_mean_and_a_limiter_waits_for_its_batch")},
        "Repeater": {
            "repeat set_index": Tested(
                "test_a_repetition_that_diverges_fails_its_suggestion_and_one_that_fails_is_left_out"
            )
        },
        "BasicVariantGenerator": {
            "points_to_evaluate constant_grid_search": Tested(
                "test_given_points_come_first_and_random_values_can_be_held_over_a_grid"
            ),
            "max_concurrent": _SETTINGS,
            "random_state": Tested("test_random_search_draws_what_it_would_have_drawn"),
        },
        "BayesOptSearch": {
            "space metric mode points_to_evaluate utility_kwargs random_state random_search_steps verbose patience "
            "skip_duplicate "
            "repeat_float_precision": Tested("test_the_options_of_bayesopt_change_its_suggestions"),
            "analysis": Tested(
                "test_bayesopt_finds_an_optimum_on_a_logarithmic_scale_and_another_search_starts_from_that"
            ),
            "kappa_decay": Refused("$owner(utility_kwargs={'$option': 0.9})"),
        },
        "AxSearch": {
            "space metric mode points_to_evaluate parameter_constraints outcome_constraints ax_client": Tested(
                "test_ax_takes_its_own_space_constraints_and_client"
            ),
            "**ax_kwargs": _LEARNS,
        },
        "NevergradSearch": {
            "optimizer optimizer_kwargs space metric mode points_to_evaluate": Tested(
                "test_nevergrad_takes_its_own_spaces_and_instances"
            )
        },
        "TuneBOHB": {
            "space metric mode points_to_evaluate seed": Tested("test_bohb_takes_its_own_space_with_conditions"),
            "bohb_config": _LEARNS,
            "max_concurrent": Tested("test_bohb_fills_a_bracket_while_its_other_trials_are_paused"),
        },
        "HyperOptSearch": {
            "space metric mode points_to_evaluate n_initial_points random_state_seed gamma": Tested(
                "test_the_options_of_hyperopt_change_its_suggestions"
            ),
            "choice_indexes": Tested("test_an_integer_for_a_choice_of_hyperopt_is_an_index_on_request"),
        },
        "OptunaSearch": {
            "space metric mode sampler study_name storage seed": Tested("test_the_options_of_optuna_reach_its_study"),
            "points_to_evaluate evaluated_rewards": Tested(
                "test_optuna_takes_its_own_forms_of_a_space_and_several_objectives"
            ),
        },
        "lograndint loguniform qlograndint qloguniform LogUniform Float.loguniform": {
            "base": Hint("A log-uniform distribution is the same for every base."),
        },
        "randn Normal Float.normal": {"mean sd": _DOMAINS},
        "qrandint": {"q": _DOMAINS},
        "seed_from": {"random_state": _DOMAINS},
        "Sampler": {"draw()": _DOMAINS},
        "Domain.draw Function.draw": {"config": _DOMAINS},
        "Domain.sample": {"config size random_state": _DOMAINS},
    },
)
