"""Every setting has an effect. A change after the algorithm was built has the same effect, or is refused."""

import dataclasses
import logging
from typing import ClassVar

import gymnasium
import numpy as np
import pytest
from gymnasium import spaces
from rl_worlds import Count, Guess, Turns, small, weights

import mobula
from mobula import rl
from mobula.rl import _scopes
from mobula.rl._settings import ALIASES, FIXED

BRIDGE = "--libraries=ray"
TINY = {
    "PPO": {"train_batch_size": 60, "minibatch_size": 20, "num_epochs": 2},
    "A3C": {"train_batch_size": 40},
    "DQN": {
        "timesteps_per_iteration": 60,
        "learning_starts": 20,
        "train_batch_size": 8,
        "target_network_update_freq": 8,
        "lr": 0.1,
    },
    "ES": {"train_batch_size": 1, "episodes_per_batch": 6, "noise_size": 2000, "noise_stdev": 1.0, "horizon": 20},
}
PENDULUM = {"env": "Pendulum-v1"}

IMAGES = {
    "env": Guess,
    "env_config": {"space": spaces.Box(-1, 1, (3, 3, 1)), "signs": [np.ones((3, 3, 1)), -np.ones((3, 3, 1))]},
}
MASKED = {
    "env": Guess,
    "env_config": {"space": spaces.Dict(legal=spaces.MultiBinary(2)), "signs": [{"legal": [1, 0]}, {"legal": [0, 1]}]},
}

# An algorithm, a change of its settings, and the other settings that the change needs to matter.
EFFECTS = [
    ("PPO", {"lr": 0.02}, {}),
    ("PPO", {"lr_schedule": [[0, 0.1], [100, 0]]}, {}),
    ("PPO", {"adam_epsilon": 0.1}, {}),
    ("PPO", {"grad_clip": 1e-3}, {}),
    ("PPO", {"grad_clip_by": "value"}, {"grad_clip": 1e-3}),
    ("PPO", {"gamma": 0.5}, {}),
    ("PPO", {"train_batch_size": 40}, {}),
    ("PPO", {"use_gae": False}, {"lambda_": 0.5}),
    ("PPO", {"lambda_": 0.5}, {}),
    ("PPO", {"vf_loss_coeff": 0}, {}),
    ("PPO", {"entropy_coeff": 1.0}, {}),
    ("PPO", {"entropy_coeff_schedule": [[0, 1.0], [1000, 0]]}, {}),
    ("PPO", {"minibatch_size": 30}, {}),
    ("PPO", {"num_epochs": 1}, {}),
    ("PPO", {"shuffle_batch_per_epoch": False}, {}),
    ("PPO", {"clip_param": 1e-4}, {}),
    ("PPO", {"vf_clip_param": 1e9}, {}),
    ("PPO", {"use_kl_loss": False}, {}),
    ("PPO", {"kl_coeff": 5.0}, {}),
    ("PPO", {"kl_target": 1e-9}, {}),
    ("PPO", {"explore": False}, {}),
    ("PPO", {"horizon": 3}, {}),
    ("PPO", {"clip_rewards": 0.1}, {}),
    ("PPO", {"batch_mode": "complete_episodes"}, {}),
    ("PPO", {"rollout_fragment_length": 7}, {}),
    ("PPO", {"min_sample_timesteps_per_iteration": 100}, {}),
    ("PPO", {"num_envs_per_env_runner": 2}, {}),
    ("PPO", {"observation_filter": "MeanStdFilter"}, {}),
    ("PPO", {"env_to_module_connector": rl.MeanStdFilter}, {}),
    ("PPO", {"seed": 1}, {}),
    ("PPO", {"env": "Acrobot-v1"}, {}),
    ("PPO", {"env_config": {"max_episode_steps": 3}}, {}),
    ("PPO", {"normalize_actions": False}, PENDULUM),
    ("PPO", {"action_mask_key": "legal"}, MASKED),
    ("PPO", {"model": {"fcnet_hiddens": [3]}}, {}),
    ("PPO", {"model": {"fcnet_activation": "relu"}}, {}),
    ("PPO", {"model": {"head_fcnet_hiddens": [3]}}, {}),
    ("PPO", {"model": {"head_fcnet_activation": "tanh"}}, {"model": {"head_fcnet_hiddens": [3]}}),
    ("PPO", {"model": {"post_fcnet_hiddens": [3]}}, {}),
    ("PPO", {"model": {"post_fcnet_activation": "tanh"}}, {"model": {"post_fcnet_hiddens": [3]}}),
    ("PPO", {"model": {"vf_share_layers": True}}, {}),
    ("PPO", {"model": {"free_log_std": True}}, PENDULUM),
    ("PPO", {"model": {"conv_filters": [[2, 2, 1]]}}, IMAGES),
    ("PPO", {"model": {"conv_activation": "tanh"}}, IMAGES | {"model": {"conv_filters": [[2, 2, 1]]}}),
    ("PPO", {"rl_module_spec": rl.RLModuleSpec(model_config=rl.DefaultModelConfig(fcnet_hiddens=[3]))}, {}),
    (
        "PPO",
        {
            "rl_module_spec": rl.MultiRLModuleSpec(
                rl_module_specs={"default_policy": rl.RLModuleSpec(model_config={"fcnet_hiddens": [3]})}
            )
        },
        {},
    ),
    ("PPO", {"algorithm_config_overrides_per_module": {"default_policy": {"lr": 0.5}}}, {}),
    ("PPO", {"policies": {"default_policy": rl.PolicySpec(config={"lr": 0.5})}}, {}),
    ("PPO", {"policies_to_train": []}, {}),
    ("A3C", {"lr": 0.02}, {}),
    ("A3C", {"use_gae": False}, {"lambda_": 0.5}),
    ("A3C", {"lambda_": 0.5}, {}),
    ("A3C", {"vf_loss_coeff": 0}, {}),
    ("A3C", {"entropy_coeff": 1.0}, {}),
    ("A3C", {"entropy_coeff_schedule": [[0, 1.0], [1000, 0]]}, {}),
    ("A3C", {"rollout_fragment_length": 5}, {}),
    ("A3C", {"train_batch_size": 20}, {}),
    ("A3C", {"gamma": 0.5}, {}),
    ("DQN", {"lr": 0.02}, {}),
    ("DQN", {"gamma": 0.5}, {}),
    ("DQN", {"epsilon": 0.0}, {}),
    ("DQN", {"train_batch_size": 4}, {}),
    ("DQN", {"num_steps_sampled_before_learning_starts": 40}, {}),
    ("DQN", {"training_intensity": 4}, {}),
    ("DQN", {"target_network_update_freq": 1000}, {}),
    ("DQN", {"tau": 0.1}, {}),
    ("DQN", {"double_q": False}, {}),
    ("DQN", {"dueling": False}, {}),
    ("DQN", {"hiddens": [3]}, {}),
    ("DQN", {"n_step": 3}, {}),
    ("DQN", {"td_error_loss_fn": "mse"}, {}),
    ("DQN", {"prioritized_replay": False}, {}),
    ("DQN", {"replay_buffer_config": {"type": "ReplayBuffer"}}, {}),
    ("DQN", {"replay_buffer_config": {"capacity": 10}}, {}),
    ("DQN", {"replay_buffer_config": {"alpha": 2.0}}, {}),
    ("DQN", {"replay_buffer_config": {"beta": 1.0}}, {}),
    ("DQN", {"replay_buffer_config": {"eps": 10.0}}, {}),
    ("DQN", {"buffer_size": 10}, {}),
    ("DQN", {"prioritized_replay_alpha": 2.0}, {}),
    ("DQN", {"prioritized_replay_beta": 1.0}, {}),
    ("DQN", {"prioritized_replay_eps": 10.0}, {}),
    ("DQN", {"exploration_config": {"initial_epsilon": 0.1}}, {"exploration_config": {"type": "EpsilonGreedy"}}),
    ("DQN", {"exploration_config": {"epsilon_timesteps": 10}}, {"exploration_config": {"type": "EpsilonGreedy"}}),
    ("DQN", {"exploration_config": {"final_epsilon": 1.0}}, {"exploration_config": {"epsilon_timesteps": 10}}),
    ("DQN", {"exploration_config": {"warmup_timesteps": 100}}, {"exploration_config": {"epsilon_timesteps": 10}}),
    ("ES", {"lr": 0.02}, {}),
    ("ES", {"episodes_per_batch": 10}, {}),
    ("ES", {"train_batch_size": 300}, {}),
    ("ES", {"noise_stdev": 1e-3}, {}),
    ("ES", {"noise_size": 3000}, {}),
    ("ES", {"action_noise_std": 5.0}, PENDULUM),
    ("ES", {"l2_coeff": 10.0}, {}),
    ("ES", {"eval_prob": 1.0}, {}),
]


def tiny(name="PPO", **settings):
    return small(name, **TINY[name]).training(**settings)


def learnt(algorithm):
    for _ in range(2):
        algorithm.train()
    return weights(algorithm).tobytes()


# Gymnasium's Acrobot calls NumPy in a way whose result will change.
@pytest.mark.filterwarnings("ignore:np.append converted:FutureWarning:gymnasium.envs.classic_control.acrobot")
@pytest.mark.quick_cases(
    "PPO lr", "PPO lr_schedule", "A3C lr", "A3C use_gae", "DQN lr", "DQN gamma", "ES lr", "ES episodes_per_batch"
)
@pytest.mark.parametrize(
    ("name", "change", "others"), EFFECTS, ids=[f"{name} {next(iter(change))}" for name, change, _ in EFFECTS]
)
def test_a_setting_changes_what_is_learnt_also_when_it_is_set_later(name, change, others):
    expected = learnt(tiny(name, **others).training(**change).build())
    assert learnt(tiny(name, **others).build()) != expected
    algorithm = tiny(name, **others).build()
    (setting,) = _scopes.differing(algorithm.config.copy(), algorithm.config.training(**change))
    if setting in _scopes.CHANGEABLE:
        assert learnt(algorithm) == expected
    else:
        with pytest.raises(ValueError, match=f"a change of {setting} after the algorithm was built.*{BRIDGE}"):
            algorithm.train()


def test_a_changed_rate_reaches_the_policies_that_have_none_of_their_own():
    overrides = {"algorithm_config_overrides_per_module": {"b": rl.PPOConfig.overrides(lr=0.5)}}
    algorithm = tiny(env=Turns, policies={"a", "b"}, policy_mapping_fn=lambda agent: agent, **overrides).build()
    algorithm.train()
    algorithm.config = algorithm.config.copy(copy_frozen=False).training(lr=0.0)
    before = weights(algorithm, "a")
    assert {name: figures["cur_lr"] for name, figures in algorithm.train()["learners"].items()} == {"a": 0, "b": 0.5}
    np.testing.assert_equal(weights(algorithm, "a"), before)


def test_a_refused_change_does_not_spoil_the_checkpoint(tmp_path):
    algorithm = tiny().build()
    algorithm.config.model["fcnet_hiddens"] = [3]
    with pytest.raises(ValueError, match="a change of model"):
        algorithm.train()
    assert rl.Algorithm.from_checkpoint(algorithm.save(tmp_path)).config.model["fcnet_hiddens"] == [16]


def test_an_environment_may_change_the_objects_in_its_config():
    def at_step(env):
        env.config["seen"]["steps"] += 1

    algorithm = tiny(
        env=Count, env_config={"seen": {"steps": 0}, "table": np.zeros(3), "at_step": at_step}, evaluation_interval=1
    ).build()
    assert [algorithm.train()["training_iteration"] for _ in range(2)] == [1, 2]


@pytest.mark.parametrize("runners", [0, 1])
@pytest.mark.parametrize("through", ["algorithm", "runners"])
def test_a_new_policy_mapping_holds_for_later_episodes(node, runners, through):
    config = tiny(
        env=rl.make_multi_agent(Count), env_config={"num_agents": 2}, num_env_runners=runners, report_length=1
    )
    algorithm = config.multi_agent(
        policies={"main", "weak", "strong"}, policy_mapping_fn=lambda agent: ["main", "weak"][agent]
    ).build()

    def change(holder):
        holder.config.multi_agent(policy_mapping_fn=lambda agent: ["main", "strong"][agent])

    try:
        assert set(algorithm.train()["policy_reward_mean"]) == {"main", "weak"}
        change(algorithm) if through == "algorithm" else algorithm.env_runner_group.foreach_env_runner(change)
        assert (
            set(algorithm.train()["policy_reward_mean"])
            == set(algorithm.evaluate()["policy_reward_mean"])
            == {"main", "strong"}
        )
        for actor in algorithm.env_runner_group._actors:
            mobula.kill(actor, no_restart=False)
        assert set(algorithm.train()["policy_reward_mean"]) == {"main", "strong"}
    finally:
        algorithm.stop()


@pytest.mark.parametrize(
    ("settings", "said"),
    [
        (
            {"policies": {"default_policy": rl.PolicySpec(config={"train_batch_size": 7})}},
            "train_batch_size must be the same for all",
        ),
        (
            {"algorithm_config_overrides_per_module": {"default_policy": {"env_config": {"g": 1}}}},
            "env_config must be the same for all",
        ),
        ({"algorithm_config_overrides_per_module": {"misspelt": {"lr": 0}}}, "for 'misspelt', which is not a policy"),
        (
            {"rl_module_spec": rl.MultiRLModuleSpec(rl_module_specs={"misspelt": rl.RLModuleSpec()})},
            "for 'misspelt', which is not a policy",
        ),
        (
            {"evaluation_interval": 1, "evaluation_config": {"observation_filter": "MeanStdFilter"}},
            "observation_filter in evaluation_config",
        ),
        (
            {"name": "DQN", "evaluation_interval": 1, "evaluation_config": {"epsilon": 0}},
            "epsilon in evaluation_config",
        ),
        (
            {"name": "DQN", "hiddens": [3], "model": {"post_fcnet_hiddens": [4]}},
            "hiddens together with other head_fcnet_hiddens",
        ),
        ({"name": "ES", "gamma": 0.9}, "gamma=0.9 with ES"),
        ({"name": "SAC"}, "the algorithm 'SAC'"),
        ({"num_gpus": 2}, "num_gpus=2"),
        ({"policies_to_train": lambda name: True}, "a function as policies_to_train"),
        ({"env_to_module_connector": lambda: [object()]}, "env_to_module_connector object"),
        ({"exploration_config": {"type": "Curiosity"}}, "Curiosity"),
        ({"rl_module_spec": rl.RLModuleSpec(dict)}, "must be a subclass of TorchRLModule"),
        ({"lrs": 1}, "did you mean 'lr'"),
    ],
)
def test_what_would_be_ignored_is_refused(settings, said):
    with pytest.raises(ValueError, match=f"{said}.*{BRIDGE}"):
        small(**settings).build().train()


@pytest.mark.parametrize(
    "code",
    [
        "from mobula.ray.rllib.algorithms.sac import SACConfig",
        "from mobula.ray.rllib.connectors.connector_v2 import ConnectorV2",
        "from mobula.ray.rllib.connectors.env_to_module import PrevActionsPrevRewards",
        "import mobula.ray.rllib.offline",
        "algorithm.add_module",
        "algorithm.learner_group",
        "algorithm.config.get_rollout_fragment_length()",
        "algorithm.env_runner_group.sync_env_runner_states()",
    ],
)
def test_what_only_rllib_has_leads_to_the_bridge(code):
    with pytest.raises((ImportError, AttributeError), match=BRIDGE):
        exec(code, {"algorithm": tiny().build()})


@pytest.mark.parametrize(
    "name", [*FIXED, "num_learner_workers", "vf_share_layers", "buffer_size", "prioritized_replay_alpha"]
)
def test_an_accepted_setting_can_be_read(name):
    choices = FIXED.get(ALIASES.get(name, name), (rl.DQNConfig()[name], 0))
    assert getattr(rl.DQNConfig(), name) == choices[0]
    config = rl.DQNConfig().training(**{name: choices[-1]})
    assert (
        getattr(config, name)
        == config[name]
        == config.get(name)
        == rl.DQNConfig.from_dict(config.to_dict())[name]
        == choices[-1]
    )


OTHER_NAMES = {
    "lambda_": "lambda",
    "framework_str": "framework",
    "callbacks_class": "callbacks",
    "model": "model_config model_config_dict",
    "num_env_runners": "num_workers num_rollout_workers",
    "num_envs_per_env_runner": "num_envs_per_worker",
    "num_cpus_per_env_runner": "num_cpus_per_worker",
    "num_gpus_per_env_runner": "num_gpus_per_worker",
    "custom_resources_per_env_runner": "custom_resources_per_worker",
    "num_cpus_for_main_process": "num_cpus_for_driver num_cpus_for_local_worker num_cpus_per_learner",
    "num_gpus": "num_gpus_per_learner",
    "num_learners": "num_learner_workers",
    "rollout_fragment_length": "sample_batch_size",
    "train_batch_size": "train_batch_size_per_learner timesteps_per_batch",
    "num_epochs": "num_sgd_iter",
    "minibatch_size": "sgd_minibatch_size sgd_batchsize",
    "lr": "sgd_stepsize stepsize",
    "shuffle_batch_per_epoch": "shuffle_sequences",
    "num_steps_sampled_before_learning_starts": "learning_starts",
    "evaluation_num_env_runners": "evaluation_num_workers",
    "evaluation_duration": "evaluation_num_episodes",
    "min_sample_timesteps_per_iteration": "timesteps_per_iteration",
    "min_time_s_per_iteration": "min_iter_time_s",
    "metrics_num_episodes_for_smoothing": "metrics_smoothing_episodes report_length",
    "restart_failed_env_runners": "recreate_failed_workers recreate_failed_env_runners",
    "ignore_env_runner_failures": "ignore_worker_failures",
    "max_num_env_runner_restarts": "max_num_worker_restarts",
}


def test_another_name_sets_the_same_setting():
    for setting, names in OTHER_NAMES.items():
        for name in names.split():
            config = rl.PPOConfig() if setting in rl.PPOConfig() else rl.DQNConfig()
            value = 1 if setting == "num_learners" else object()
            assert vars(config.training(**{name: value}))[setting] is value


def test_evaluation_has_its_own_runners(node):
    algorithm = tiny(
        env=Count, evaluation_num_env_runners=1, env_config={"at_step": lambda env: 1 / env.config.worker_index}
    ).build()
    try:
        assert algorithm.evaluate()["episode_reward_mean"] == 15
        for local, expected in ((True, [0, 1]), (False, [1])):
            assert (
                algorithm.eval_env_runner_group.foreach_env_runner(
                    lambda runner: runner.worker_index, local_env_runner=local
                )
                == expected
            )
    finally:
        algorithm.stop()


def test_the_methods_of_a_configuration_set_their_arguments():
    config = (
        rl.PPOConfig().environment(env="Acrobot-v1", horizon=3).framework(framework="tf2", lr=0.5).training(gamma=0.1)
    )
    assert (config.env, config.horizon, config.framework_str, config.lr, config.get("absent", default=7)) == (
        "Acrobot-v1",
        3,
        "tf2",
        0.5,
        7,
    )
    assert config.gamma == 0.1
    for algorithm in (tiny().build_algo(env="Acrobot-v1"), rl.PPO(config=tiny(), env="Acrobot-v1")):
        assert (algorithm.get_policy().action_space, algorithm.config.lr) == (spaces.Discrete(3), 0.01)


@pytest.mark.parametrize(
    "state",
    [
        lambda **given: given,
        lambda **given: {"policies": {"p": rl.PolicySpec(**given)}},
        lambda **given: {"rl_module_spec": rl.RLModuleSpec(**given)},
    ],
)
def test_stated_spaces_replace_those_of_the_environment(state):
    policy = tiny(**state(observation_space=spaces.Discrete(7), action_space=spaces.Discrete(5))).build().get_policy()
    assert (policy.observation_space, policy.action_space) == (spaces.Discrete(7), spaces.Discrete(5))


def test_actions_are_clipped_on_request():
    box = {
        "env": None,
        "observation_space": spaces.Discrete(1),
        "action_space": spaces.Box(-0.01, 0.01),
        "normalize_actions": False,
    }
    largest = [
        np.abs(tiny(**box, clip_actions=clip).build().get_policy().compute_actions([0] * 50)[0]).max()
        for clip in (False, True)
    ]
    assert largest[0] > 0.5 and largest[1] == pytest.approx(0.01)


def test_actions_are_computed_by_the_named_policy_with_or_without_exploration():
    algorithm = tiny(env=Turns, policies={"a", "b"}, policy_mapping_fn=lambda agent: agent).build()
    policy = algorithm.get_policy(policy_id="b")
    assert algorithm.get_module(module_id="b").policy is algorithm.env_runner.get_policy(policy_id="b") is policy
    assert list(algorithm.get_weights(policies=["b"])) == ["b"]
    assert len(algorithm.compute_single_action(1, policy_id="b", full_fetch=True)[2]["action_dist_inputs"]) == 3
    for explore, count in ((True, 3), (False, 1)):
        algorithm.config.explore = not explore
        assert len({algorithm.compute_single_action(1, policy_id="b", explore=explore) for _ in range(60)}) == count
        assert len({algorithm.compute_single_action(1, policy_id="b") for _ in range(60)}) == 4 - count
        assert (
            len(set(algorithm.compute_actions(dict.fromkeys(range(60), 1), policy_id="b", explore=explore).values()))
            == count
        )
        assert len({policy.compute_single_action(1, explore=explore)[0] for _ in range(60)}) == count
        assert len(set(policy.compute_actions([1] * 60, explore=explore)[0])) == count


def test_a_policy_draws_its_weights_from_its_generator():
    blueprint = tiny().build().get_policy().blueprint
    first, again, other = (
        rl.Policy(blueprint, rng=np.random.default_rng(seed)).network.weights.tolist() for seed in (1, 1, 2)
    )
    assert first == again != other


def test_a_gpu_is_asked_of_torch(monkeypatch):
    monkeypatch.setattr("torch.cuda.is_available", lambda: False)
    for build in (tiny(num_gpus=1).build, lambda: rl.Policy(tiny().build().get_policy().blueprint, on_gpu=True)):
        with pytest.raises(ValueError, match="torch finds none"):
            build()


def test_resources_and_placement_reach_the_trial():
    settings = {
        "num_env_runners": 1,
        "num_cpus_per_env_runner": 2,
        "num_gpus_per_env_runner": 0.5,
        "custom_resources_per_env_runner": {"x": 3},
    }
    request = rl.PPO.default_resource_request(
        settings | {"num_cpus_for_main_process": 4, "placement_strategy": "SPREAD"}
    )
    assert (request.bundles, request.strategy) == ([{"CPU": 4}, {"CPU": 2, "GPU": 0.5, "x": 3}], "SPREAD")


def test_an_iteration_lasts_its_minimum_of_seconds(monkeypatch):
    algorithm = tiny(min_time_s_per_iteration=150).build()
    monkeypatch.setattr(
        "mobula.rl._algorithm.time", type("Clock", (), {"monotonic": lambda: algorithm._aggregator.steps})
    )
    assert algorithm.train()["timesteps_total"] == 180


def test_the_environment_is_rendered_and_the_log_level_is_set(request):
    class Shown(Count):
        frames: ClassVar[list] = []

        def render(self):
            self.frames.append(self.state[0])

    logger = logging.getLogger("mobula.rl")
    request.addfinalizer(lambda level=logger.level: logger.setLevel(level))
    for render_env in (False, True):
        tiny(env=Shown, render_env=render_env, log_level="ERROR").build().train()
    assert (len(Shown.frames), logger.level) == (60, logging.ERROR)


@pytest.mark.parametrize("settings", [{"restart_failed_env_runners": False}, {"max_num_env_runner_restarts": 0}])
def test_a_runner_stays_dead_if_restarts_are_off(node, settings):
    algorithm = tiny(num_env_runners=1, **settings).build()
    try:
        assert algorithm.env_runner_group.foreach_env_runner(
            lambda runner: runner.worker_index, local_env_runner=False
        ) == [1]
        mobula.kill(algorithm.env_runner_group._actors[0], no_restart=False)
        with pytest.raises(mobula.exceptions.RayActorError):
            for _ in range(1000):  # the kill is asynchronous
                algorithm.train()
        assert algorithm.get_state()["generators"]["training"]["runners"] == []
    finally:
        algorithm.stop()


def test_a_group_uses_the_environments_that_it_is_given():
    algorithm = tiny(env=Count).build()
    envs = algorithm.env_runner.env
    group = rl.EnvRunnerGroup(
        algorithm.config, algorithm.env_creator, algorithm.env_runner.policies, np.random.default_rng(), envs=envs
    )
    assert group.local_env_runner.env is envs
    steps = [
        len(trajectory.rewards)
        for _ in range(2)
        for trajectory in group.local_env_runner.sample(2, overlap=1).trajectories
    ]
    assert steps == [2, 3]
    context = rl.EnvContext({"a": 1}, worker_index=2, vector_index=3, num_workers=4)
    assert (context, context.worker_index, context.vector_index, context.num_workers) == ({"a": 1}, 2, 3, 4)


def test_every_callback_is_called_in_order(tmp_path):
    events = []
    hooks = (
        "on_environment_created on_algorithm_init on_episode_start on_episode_step on_episode_end on_evaluate_start "
        "on_evaluate_end"
    )
    hooks = [*hooks.split(), "on_train_result", "on_checkpoint_loaded"]
    recorder = type(
        "Recorder", (rl.RLlibCallback,), {hook: lambda self, hook=hook: events.append(hook) for hook in hooks}
    )
    modes = []
    config = tiny(env=Count, evaluation_interval=1, evaluation_duration=2, train_batch_size=5)
    config.callbacks(
        callbacks_class=recorder, on_episode_end=lambda env_runner: modes.append(env_runner.config.in_evaluation)
    )
    assert list(config.callback_functions) == ["on_episode_end"]
    algorithm = config.build()
    algorithm.train()
    algorithm.restore(algorithm.save_to_path(path=tmp_path))
    assert (list(dict.fromkeys(events)), modes) == (hooks, [False, True, True])
    assert (tmp_path / "algorithm.pkl").exists()


def test_methods_of_subclasses_are_called():
    calls = []

    class Config(rl.PPOConfig):
        def validate(self):
            calls.append("validate")
            super().validate()

    class Mine(rl.PPO):
        def training_step(self):
            calls.append("training_step")
            super().training_step()

        def evaluate(self):
            return super().evaluate() | {"mine": 1}

    assert Mine(Config.from_dict(tiny(evaluation_interval=1).to_dict())).train()["evaluation"]["mine"] == 1
    assert set(calls) == {"validate", "training_step"}


def test_an_episode_returns_the_steps_of_the_named_agent():
    episode = rl.Episode(0)
    episode.policies.update(a="first", b="second")
    for step in range(3):
        episode.remember(
            **{
                column: {"a": f"{column} {step}", "b": step}
                for column in ("observations", "actions", "rewards", "infos")
            }
        )
    getters = {
        "observations": episode.get_observations,
        "actions": episode.get_actions,
        "rewards": episode.get_rewards,
        "infos": episode.get_infos,
    }
    for column, get in getters.items():
        assert get(indices=1) == {"a": f"{column} 1", "b": 1}
    assert (
        episode.last_observation_for(agent_id="b"),
        episode.last_info_for(agent_id="a"),
        episode.policy_for(agent_id="b"),
    ) == (
        2,
        "infos 2",
        "second",
    )


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({}, [2, 4]),
        ({"reduce": "sum"}, [6, 4]),
        ({"reduce": "sum", "window": 2}, [5, 7]),
        ({"reduce": "sum", "window": 2, "clear_on_reduce": True}, [5, 4]),
        ({"reduce": "lifetime_sum", "window": 2}, [6, 10]),
    ],
)
def test_logged_values_are_reduced(options, expected):
    logger = rl.MetricsLogger()
    results = [{}, {}]
    for values, result in zip([[1, 2, 3], [4]], results, strict=True):
        for value in values:
            logger.log_value("x", value, **options)
            if "clear_on_reduce" not in options:
                logger.log_dict({"x": value}, key="below", **options)
        logger.reduce(result)
    assert [result["x"] for result in results] == [result.get("below", result)["x"] for result in results] == expected


def test_returns_are_smoothed_over_recent_episodes():
    algorithm = tiny(env=Count, metrics_num_episodes_for_smoothing=20).build()
    assert [len(algorithm.train()["hist_stats"]["episode_reward"]) for _ in range(2)] == [12, 20]


def test_a_result_has_the_latest_evaluation():
    def count(metrics_logger):
        metrics_logger.log_value("games", 1, reduce="lifetime_sum")

    algorithm = tiny(env=Count, evaluation_interval=2, evaluation_duration=3).callbacks(on_episode_end=count).build()
    games = [algorithm.train().get("evaluation", {}).get("env_runners", {}).get("games") for _ in range(5)]
    assert games == [None, 3, 3, 6, 6]


def test_the_return_of_a_module_is_that_of_all_its_agents():
    result = tiny(env=rl.make_multi_agent(Count), env_config={"num_agents": 3}).build().train()
    assert result["env_runners"]["module_episode_returns_mean"] == {"default_policy": 45}
    assert result["policy_reward_mean"] == {"default_policy": 15}


class Market(gymnasium.Env):
    """Seeds itself, and pays a random price."""

    observation_space = action_space = spaces.Discrete(2)

    def __init__(self):
        self.np_random = np.random.default_rng(7)

    def reset(self, *, seed=None, options=None):
        super().reset(seed=seed)
        return 0, {}

    def step(self, action):
        return 0, self.np_random.random(), True, False, {}


class OldMarket:
    """The same with the methods that Gym had at first."""

    observation_space = action_space = spaces.Discrete(2)

    def __init__(self):
        self.seed(7)

    def seed(self, seed):
        self.rng = np.random.default_rng(seed)

    def reset(self):
        return 0

    def step(self, action):
        return 0, self.rng.random(), True, {}


@pytest.mark.parametrize("env", [Market, OldMarket])
def test_an_environment_keeps_its_own_seed_unless_the_algorithm_has_one(env):
    own, first, again = (
        tiny(env=env, seed=seed).build().train()["hist_stats"]["episode_reward"] for seed in (None, 1, 1)
    )
    assert own == np.random.default_rng(7).random(60).tolist() != first == again


def test_evaluation_can_have_its_own_seed():
    first, second = (
        tiny(env=Market, seed=seed, evaluation_config={"seed": 5}).build().evaluate()["hist_stats"] for seed in (1, 2)
    )
    assert first == second


@pytest.mark.parametrize(
    ("info", "terminated"), [({}, True), ({"TimeLimit.truncated": False}, True), ({"TimeLimit.truncated": True}, False)]
)
def test_the_time_limit_of_an_older_environment_truncates(info, terminated):
    class Single(OldMarket):
        def step(self, action):
            return 0, 0.0, True, info

    class Pair(rl.MultiAgentEnv):
        possible_agents = ("a", "b")
        observation_space = spaces.Discrete(2)
        action_space = spaces.Discrete(2)

        def __init__(self, config):
            self.config = config

        def reset(self):
            return {"a": 0, "b": 0}

        def step(self, actions):
            return self.reset(), {}, self.config["dones"], self.config["infos"]

    def ends(env, **env_config):
        return [
            trajectory.terminated
            for trajectory in tiny(env=env, env_config=env_config).build().env_runner.play(1).trajectories
        ]

    assert ends(Single) == [terminated]
    assert (
        ends(Pair, dones={"__all__": True}, infos=info)
        == ends(Pair, dones={"__all__": True}, infos={"a": info, "b": info})
        == [terminated] * 2
    )
    assert ends(Pair, dones={"a": True, "b": True, "__all__": True}, infos={"a": {}, "b": info}) == [True, terminated]


@pytest.mark.parametrize("dtype", [np.int8, np.uint8, np.int32, np.int64])
def test_a_discrete_action_has_the_type_of_its_space(dtype):
    space = spaces.Discrete(3, start=2, dtype=dtype)
    action = tiny(env=None, observation_space=space, action_space=space).build().compute_single_action(dtype(3))
    assert action.dtype == dtype and action in space


@pytest.mark.parametrize(
    "change",
    [
        lambda given: given["policies_to_train"].append("b"),
        lambda given: given["algorithm_config_overrides_per_module"]["a"].update(lr=0.0),
    ],
)
def test_a_change_within_a_setting_is_refused_unless_it_is_to_the_programs_own_object(change):
    given = {
        "policies": {"a": None, "b": None},
        "policies_to_train": ["a"],
        "algorithm_config_overrides_per_module": {"a": {"lr": 0.5}},
    }
    algorithm = tiny(env=Turns, policy_mapping_fn=lambda agent: agent, **given).build()
    change(given)
    given["policies"]["for the next algorithm"] = None
    assert algorithm.train()["learners"]["a"]["cur_lr"] == 0.5
    change(algorithm.config)
    with pytest.raises(ValueError, match="after the algorithm was built"):
        algorithm.train()


def test_a_setting_that_a_subclass_adds_may_change_and_differ_between_policies():
    @dataclasses.dataclass(kw_only=True)
    class Own(rl.PPOConfig):
        bonus: float = 1.0

    algorithm = Own.from_dict(
        tiny(algorithm_config_overrides_per_module={"default_policy": {"bonus": 3.0}}).to_dict()
    ).build()
    algorithm.config.bonus = 2.0
    assert algorithm.train()["config"]["bonus"] == algorithm.env_runner.config.bonus == 2.0


def test_a_subclass_of_a_configuration_may_need_arguments(tmp_path):
    class Preset(rl.PPOConfig):
        def __init__(self, lr):
            super().__init__()
            self.update_from_dict(tiny(lr=lr).to_dict())

    restored = rl.Algorithm.from_checkpoint(Preset(0.5).build().save(tmp_path))
    assert (type(restored.config).__name__, restored.train()["learners"]["default_policy"]["cur_lr"]) == ("Preset", 0.5)


def test_the_checkpoint_of_a_subclass_that_needs_arguments_opens_with_a_warning(tmp_path, caplog):
    class Shaped(rl.PPO):
        def __init__(self, config, bonus):
            super().__init__(config)

    restored = rl.Algorithm.from_checkpoint((algorithm := Shaped(tiny(), 1)).save(tmp_path))
    np.testing.assert_equal(weights(restored), weights(algorithm))
    assert "the constructor of Shaped needs more than a config" in caplog.text
