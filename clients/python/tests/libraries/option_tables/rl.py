"""The options of RL."""

from __future__ import annotations

from collections.abc import Iterable

from option_tables import Hint, Refused, Table, Tested


def _config_keys() -> dict[str, Iterable[str]]:
    from mobula.rl import _algorithm, _settings, _specs, torch
    from mobula.rl._algorithms import dqn

    return {
        "AlgorithmConfig": [
            *_settings.FIXED,
            *_settings.ALIASES,
            "multiagent",
            "vf_share_layers",
            *_hooks(_algorithm._UNCALLED_OF_CONFIG),
        ],
        "DQNConfig": dqn._REPLAY_ALIASES,
        "model": [*_specs.MODEL_FIXED, *_specs._MODEL_ALIASES],
        "replay_buffer_config": [*dqn._REPLAY, *dqn._REPLAY_FIXED],
        "exploration_config": ["type", *dqn._EXPLORATION],
        "Algorithm": _hooks(_algorithm._UNCALLED),
        "TorchRLModule": _hooks(torch.TorchRLModule._mobula_uncalled),
        "TorchModelV2": _hooks(torch.TorchModelV2._mobula_uncalled),
    }


def _hooks(names: Iterable[str]) -> list[str]:
    return [f"{name}()" for name in names]


def _training(settings: str, algorithm: str = "PPO") -> Refused:
    return Refused(f"{algorithm}(dict(env='CartPole-v1', num_env_runners=0, {settings})).train()")


# Each trains a network that has the method, or the attribute, "$option".
_MODULE_MEMBER = _training(
    """rl_module_spec=RLModuleSpec(type("Mine", (TorchRLModule,), {
        "_forward": lambda self, batch: {"action_dist_inputs": batch["obs"][:, :2]},
        "$option": lambda self: "other"}))"""
)
_MODEL_MEMBER = _training(
    """model={"custom_model": type("Mine", (FullyConnectedNetwork,), {"$option": lambda self: "other"})}"""
)

_CHANGES_LEARNING = Tested("test_a_setting_changes_what_is_learnt_also_when_it_is_set_later")
_COMPUTES_ACTIONS = Tested("test_actions_are_computed_by_the_named_policy_with_or_without_exploration")
_SETS_ARGUMENTS = Tested("test_the_methods_of_a_configuration_set_their_arguments")
_STATES_SPACES = Tested("test_stated_spaces_replace_those_of_the_environment")
_CALLBACKS = Tested("test_every_callback_is_called_in_order")
_OTHER_NAME = Tested("test_another_name_sets_the_same_setting")
_GROUP = Tested("test_a_group_uses_the_environments_that_it_is_given")
_EPISODE = Tested("test_an_episode_returns_the_steps_of_the_named_agent")
_SUBCLASSES = Tested("test_methods_of_subclasses_are_called")
_OTHER_SETTING = Refused("PPOConfig().training($option='other')")
_IMPLEMENTATION = Hint("It chooses between implementations of the same thing in RLlib, and Mobula has one.")

TABLE = Table(
    packages="mobula.rl",
    config_keys=_config_keys,
    entries={
        "AlgorithmConfig": {
            """env env_config horizon clip_rewards normalize_actions action_mask_key num_envs_per_env_runner
            rollout_fragment_length batch_mode
            observation_filter env_to_module_connector explore exploration_config gamma lr lr_schedule adam_epsilon
            grad_clip grad_clip_by
            train_batch_size model rl_module_spec policies policies_to_train algorithm_config_overrides_per_module seed
            min_sample_timesteps_per_iteration""": _CHANGES_LEARNING,
            "observation_space action_space": _STATES_SPACES,
            "clip_actions": Tested("test_actions_are_clipped_on_request"),
            "render_env log_level": Tested("test_the_environment_is_rendered_and_the_log_level_is_set"),
            "num_env_runners": Tested("test_all_runners_play_at_the_same_time"),
            """num_cpus_per_env_runner num_gpus_per_env_runner custom_resources_per_env_runner num_cpus_for_main_process
            placement_strategy""": Tested("test_resources_and_placement_reach_the_trial"),
            "num_gpus": Tested("test_a_gpu_is_asked_of_torch"),
            "policy_mapping_fn": Tested("test_a_new_policy_mapping_holds_for_later_episodes"),
            """evaluation_interval evaluation_duration evaluation_duration_unit
            evaluation_config""": Tested("test_evaluation_has_its_own_settings_and_counts"),
            "evaluation_num_env_runners": Tested("test_evaluation_has_its_own_runners"),
            "in_evaluation callbacks_class callback_functions": _CALLBACKS,
            "min_time_s_per_iteration": Tested("test_an_iteration_lasts_its_minimum_of_seconds"),
            "metrics_num_episodes_for_smoothing": Tested("test_returns_are_smoothed_over_recent_episodes"),
            "restart_failed_env_runners max_num_env_runner_restarts": Tested(
                "test_a_runner_stays_dead_if_restarts_are_off"
            ),
            "restart_failed_sub_environments": Tested("test_failing_environments_are_made_anew_but_not_for_ever"),
            "env_runner_health_probe_timeout_s": Tested("test_resources_that_are_missing_or_taken_are_said"),
            "ignore_env_runner_failures": Tested(
                "test_an_iteration_finishes_without_a_silent_runner_which_rejoins_later"
            ),
            "sample_timeout_s": Tested("test_an_environment_that_hangs_is_said"),
            "multiagent": Tested("test_a_policy_can_stay_as_it_is"),
            "vf_share_layers": Tested("test_old_names_are_the_same_settings"),
            "validate()": _SUBCLASSES,
            """lambda framework callbacks model_config model_config_dict num_workers num_rollout_workers
            num_envs_per_worker num_cpus_per_worker
            num_gpus_per_worker custom_resources_per_worker num_cpus_for_driver num_cpus_for_local_worker
            num_cpus_per_learner num_gpus_per_learner
            num_learner_workers sample_batch_size train_batch_size_per_learner timesteps_per_batch num_sgd_iter
            sgd_minibatch_size sgd_batchsize
            sgd_stepsize stepsize shuffle_sequences learning_starts evaluation_num_workers evaluation_num_episodes
            timesteps_per_iteration
            min_iter_time_s metrics_smoothing_episodes report_length recreate_failed_workers recreate_failed_env_runners
            ignore_worker_failures max_num_worker_restarts""": _OTHER_NAME,
            """enable_rl_module_and_learner enable_env_runner_and_connector_v2 _enable_new_api_stack
            _enable_rl_module_api _enable_learner_api
            enable_connectors simple_optimizer use_pytorch eager eager_tracing framework_str""": _IMPLEMENTATION,
            "create_env_on_driver create_env_on_local_worker": Hint(
                "The algorithm's process always has an environment."
            ),
            "disable_env_checking": Hint("It only turns off checks of the environment that Mobula does not run."),
            """num_learners compress_observations count_steps_by evaluation_parallel_to_training
            input log_sys_usage monitor no_done_at_end noisy num_atoms output remote_worker_envs sample_async
            soft_horizon use_critic
            learner_class learner_connector module_to_env_connector env_runner_cls
            custom_evaluation_function""": _OTHER_SETTING,
            """get_default_learner_class() get_default_rl_module_spec() get_rl_module_spec() get_multi_rl_module_spec()
            get_rollout_fragment_length()
            build_env_to_module_connector() build_module_to_env_connector() build_learner_connector() build_learner()
            build_learner_group()""": Refused("PPO(type('Mine', (PPOConfig,), {'$option': print})(), 'CartPole-v1')"),
        },
        # shared with PPO
        "A3CConfig": {"use_gae lambda_ vf_loss_coeff entropy_coeff entropy_coeff_schedule": _CHANGES_LEARNING},
        "PPOConfig": {
            (
                "minibatch_size num_epochs shuffle_batch_per_epoch clip_param vf_clip_param use_kl_loss "
                "kl_coeff kl_target"
            ): _CHANGES_LEARNING
        },
        "DQNConfig": {
            """epsilon num_steps_sampled_before_learning_starts training_intensity target_network_update_freq tau
            double_q dueling hiddens n_step
            td_error_loss_fn replay_buffer_config prioritized_replay""": _CHANGES_LEARNING,
            "store_buffer_in_checkpoints": Tested("test_dqn_fills_its_buffer_again_unless_that_was_stored"),
            "buffer_size prioritized_replay_alpha prioritized_replay_beta prioritized_replay_eps": _CHANGES_LEARNING,
        },
        "replay_buffer_config": {
            "type capacity alpha beta eps": _CHANGES_LEARNING,
            "replay_sequence_length storage_unit": _training("replay_buffer_config={'$option': 'other'}", "DQN"),
            "_enable_replay_buffer_api": _IMPLEMENTATION,
        },
        "exploration_config": {
            "initial_epsilon final_epsilon warmup_timesteps epsilon_timesteps": _CHANGES_LEARNING,
            "type": _training("exploration_config={'type': 'SoftQ'}", "DQN"),
        },
        "ESConfig": {
            "episodes_per_batch noise_stdev noise_size action_noise_std l2_coeff eval_prob": _CHANGES_LEARNING,
            "tree_fan_out": Tested("test_a_tree_of_runners_finds_what_one_process_finds"),
            "return_proc_mode": _training("return_proc_mode='other'", "ES"),
            "gamma": _training("gamma=0.5, noise_size=1_000_000", "ES"),
            "rollout_fragment_length batch_mode": Hint(
                "ES always plays whole episodes, so there is nothing to divide."
            ),
        },
        "AlgorithmConfig.training AlgorithmConfig.environment AlgorithmConfig.framework": {
            "**settings": _SETS_ARGUMENTS
        },
        "AlgorithmConfig.environment AlgorithmConfig.build_algo": {"env": _SETS_ARGUMENTS},
        "AlgorithmConfig.framework": {"framework": _SETS_ARGUMENTS},
        "AlgorithmConfig.get": {"default": _SETS_ARGUMENTS},
        "AlgorithmConfig.callbacks": {"callbacks_class **hooks": _CALLBACKS},
        "AlgorithmConfig.overrides": {
            "**settings": Tested("test_a_changed_rate_reaches_the_policies_that_have_none_of_their_own")
        },
        "AlgorithmConfig.copy": {
            "copy_frozen": Hint("No configuration is frozen: a change is applied or refused at the next iteration.")
        },
        # Networks.
        "DefaultModelConfig": {
            """fcnet_hiddens fcnet_activation conv_filters conv_activation head_fcnet_hiddens head_fcnet_activation
            vf_share_layers
            free_log_std""": _CHANGES_LEARNING,
            "custom_model custom_model_config": Tested("test_an_older_model_learns_with_a_runner_in_an_actor"),
            "use_lstm lstm_cell_size": _training("model=DefaultModelConfig($option=True)"),
        },
        "model": {
            "post_fcnet_hiddens post_fcnet_activation": _CHANGES_LEARNING,
            "use_lstm use_attention no_final_linear fcnet_use_layernorm custom_action_dist": _training(
                "model={'$option': True}"
            ),
        },
        "PolicySpec RLModuleSpec": {"observation_space action_space": _STATES_SPACES},
        "PolicySpec": {
            "config": _CHANGES_LEARNING,
            "policy_class": _training("policies={'p': PolicySpec(policy_class=object)}"),
        },
        "RLModuleSpec": {
            "module_class model_config": Tested("test_a_module_learns_and_is_restored"),
            "catalog_class load_state_path": Refused("RLModuleSpec($option='other')"),
        },
        "MultiRLModuleSpec": {"rl_module_specs": _CHANGES_LEARNING},
        "FlattenObservations MeanStdFilter": {
            "multi_agent": Hint("The connectors work the same for one agent and for several.")
        },
        "TorchRLModule": {
            "setup() compute_values()": Tested("test_a_module_learns_and_is_restored"),
            """_forward() _forward_inference() _forward_exploration() _forward_train() forward_inference()
            forward_exploration()
            forward_train()""": Tested("test_each_mode_runs_its_own_forward_method"),
            "inference_only learner_only": Hint(
                "They let a module leave out layers to save memory, and Mobula always asks for all layers."
            ),
            "catalog_class": Refused(
                "TorchRLModule(observation_space=None, action_space=None, model_config={}, catalog_class=object)"
            ),
            """action_dist_cls get_inference_action_dist_cls() get_exploration_action_dist_cls()
            get_train_action_dist_cls() get_initial_state()
            is_stateful() get_extra_state() get_state() set_state() compute_self_supervised_loss() compute_q_values()
            compute_advantage_distribution() forward_target()""": _MODULE_MEMBER,
        },
        "TorchModelV2": {
            "forward() value_function()": Tested("test_an_older_model_learns_with_a_runner_in_an_actor"),
            (
                "custom_loss() metrics() get_q_value_distributions() get_state_value() get_initial_state() "
                "get_extra_state()"
            ): _MODEL_MEMBER,
        },
        # Algorithms and policies.
        "Algorithm": {
            "config env": _SETS_ARGUMENTS,
            "**others logger_creator": Refused("PPO($option=print)"),
            "training_step() evaluate()": _SUBCLASSES,
            "get_state() set_state()": Tested("test_a_subclass_and_its_configuration_come_back"),
            (
                "get_default_policy_class() execution_plan() validate_config() validate_env() before_init() "
                "after_init() _init()"
            ): Refused("type('Mine', (PPO,), {'$option': print})(env='CartPole-v1')"),
        },
        "Algorithm.compute_single_action": {
            "full_fetch": _COMPUTES_ACTIONS,
            "prev_action prev_reward": Hint("Only recurrent networks read them, and those are refused."),
        },
        "Algorithm.compute_single_action Algorithm.compute_actions Algorithm.get_policy EnvRunner.get_policy": {
            "policy_id": _COMPUTES_ACTIONS
        },
        "Algorithm.compute_single_action Algorithm.compute_actions": {"explore": _COMPUTES_ACTIONS},
        "Policy.compute_single_action Policy.compute_actions": {"explore": _COMPUTES_ACTIONS},
        "Algorithm.get_module": {"module_id": _COMPUTES_ACTIONS},
        "Algorithm.get_weights": {"policies": _COMPUTES_ACTIONS},
        "Algorithm.save_to_path": {"path": _CALLBACKS},
        "Policy": {
            "rng": Tested("test_a_policy_draws_its_weights_from_its_generator"),
            "on_gpu": Tested("test_a_gpu_is_asked_of_torch"),
        },
        # Runners, environments and callbacks.
        "EnvRunnerGroup": {"envs": _GROUP, "sync_weights()": Hint("Runners receive the weights with every call.")},
        "EnvRunnerGroup.foreach_env_runner": {"local_env_runner": Tested("test_evaluation_has_its_own_runners")},
        "EnvRunner.sample": {"overlap": _GROUP},
        "EnvContext": {"worker_index vector_index num_workers": _GROUP},
        "ParallelPettingZooEnv.reset PettingZooEnv.reset": {
            "seed options": Tested("test_pettingzoo_gets_the_seed_and_the_options")
        },
        "Episode.get_observations Episode.get_actions Episode.get_rewards Episode.get_infos": {"indices": _EPISODE},
        "Episode.last_observation_for Episode.last_info_for Episode.policy_for": {"agent_id": _EPISODE},
        "Episode.remember": {"**columns": _EPISODE},
        "MetricsLogger.log_value": {"reduce window clear_on_reduce": Tested("test_logged_values_are_reduced")},
        "MetricsLogger.log_dict": {"key reduce window": Tested("test_logged_values_are_reduced")},
        "RLlibCallback": {
            """on_algorithm_init() on_train_result() on_evaluate_start() on_evaluate_end() on_checkpoint_loaded()
            on_environment_created()
            on_episode_start() on_episode_step() on_episode_end()""": _CALLBACKS,
            (
                "on_episode_created() on_sample_end() on_learn_on_batch() on_postprocess_trajectory() "
                "on_env_runners_recreated()"
            ): _training("callbacks=type('Mine', (RLlibCallback,), {'$option': print})"),
        },
    },
)
