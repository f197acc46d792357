"""Settings of every generation are honoured, or refused with a sentence."""

import importlib
import math
import re
import subprocess
import sys

import gymnasium
import pytest
from gymnasium import spaces
from rl_worlds import ALGORITHMS, Count, Guess, Turns, small

from mobula import rl
from mobula.ray import _library
from mobula.rl._rollouts import runner


@pytest.mark.parametrize("name", ALGORITHMS)
def test_settings_survive_being_a_dict(name):
    config = small(name)
    assert type(config).from_dict(config.to_dict()) == config


def test_old_names_are_the_same_settings():
    from mobula.ray.rllib.agents import ppo

    config = rl.PPOConfig.from_dict(
        ppo.DEFAULT_CONFIG | {"num_env_runners": 3, "num_sgd_iter": 5, "lambda_": 0.5, "vf_share_layers": True}
    )
    config.sgd_minibatch_size = 7
    assert (config.num_rollout_workers, config.num_epochs, config["lambda"], config.minibatch_size) == (3, 5, 0.5, 7)
    assert config.model["vf_share_layers"]


@pytest.mark.parametrize(
    ("settings", "cpus"),
    [
        ({}, 2),
        ({"num_workers": 0}, 1),
        ({"num_cpus_for_driver": 1, "evaluation_num_workers": 1}, 4),
        ({"gamma": "for the trial to refuse"}, 2),
    ],
)
def test_a_trial_holds_what_its_runners_need(settings, cpus):
    assert rl.PPO.default_resource_request(settings).required_resources == {"CPU": cpus}


def test_an_algorithm_has_its_own_copy():
    config = small(train_batch_size=1e2)
    algorithm = config.build()
    config.model["fcnet_hiddens"] = [1]
    assert (algorithm.config.model["fcnet_hiddens"], algorithm.train()["timesteps_total"]) == ([16], 100)


@pytest.mark.parametrize(
    ("settings", "said"),
    [
        ({"gama": 1}, "did you mean 'gamma'"),
        ({"gamma": 2}, "gamma must be a number from 0 to 1"),
        ({"lr": "1e-3"}, "lr must be a number"),
        ({"lr": [[9, 1], [0, 1]]}, "rising steps"),
        ({"num_workers": -1}, "whole number of at least 0"),
        ({"num_learners": 2}, "does not support num_learners=2"),
        ({"model": {"use_lstm": True}}, "does not support use_lstm=True"),
        ({"model": {"fcnet_hiddens": 64}}, "such as [64, 64]"),
        ({"model": {"custom_model": "nobody"}}, "no model was registered as 'nobody'"),
        ({"exploration_config": {"type": "Curiosity"}}, "exploration_config must be"),
        ({"callbacks": {"on_sample_end": print}}, "on_sample_end would never be called"),
        ({"env": "CartPol-v1"}, "was not given to register_env"),
        ({"env": None}, "observation_space of the policy 'default_policy' is not known"),
        ({"env": Count({})}, "class or function that makes an environment"),
        ({"env": lambda: None}, "which is not an environment"),
        ({"env": lambda: gymnasium.make_vec("CartPole-v1")}, "not a vector"),
        ({"env": Count, "env_config": {"pay": math.nan}}, "the reward nan at step 1"),
        ({"env": Guess, "env_config": {"signs": [7, 7]}}, "7 does not fit Discrete(2)"),
        ({"env": Turns, "policies": {"a", "b"}}, "policy_mapping_fn must say"),
        ({"policies": {"a": rl.PolicySpec(config={"explore": False})}}, "explore must be the same for all policies"),
        ({"policy_mapping_fn": lambda: "x"}, "policy_mapping_fn gave 'x'"),
        ({"name": "DQN", "env": "Pendulum-v1"}, "DQN needs actions of a Discrete space"),
        ({"name": "DQN", "buffer_size": 0}, "capacity must be"),
        ({"name": "ES", "noise_size": 10}, "noise_size is 10"),
        ({"name": "SAC"}, "has A3C, DQN, ES, PPO"),
    ],
)
def test_what_cannot_be_is_said(settings, said):
    with pytest.raises(ValueError, match=re.escape(said)):
        small(**settings).build().train()


def test_observations_that_are_not_finite_end_the_training():
    with pytest.raises(FloatingPointError, match="observations are not finite"):
        small(env=Guess, env_config={"space": spaces.Box(0, 1, (1,)), "signs": [[math.nan]] * 2}).build().train()


def test_an_endless_episode_is_not_waited_for(monkeypatch):
    monkeypatch.setattr(runner, "EPISODE_STEPS_MAX", 100)
    with pytest.raises(RuntimeError, match="set horizon"):
        small(env="rl_worlds.Count", env_config={"length": -1}).build().evaluate()


def test_every_name_of_rllib_leads_somewhere():
    for path in _library.modules("mobula.ray.rllib"):
        module = importlib.import_module(path)
        for name in module.__all__:
            getattr(module, name)


def test_nothing_large_is_imported_before_it_is_needed():
    program = """if True:
        import sys, mobula.ray.rllib
        from mobula import rl
        rl.register_env("x", print)
        assert "numpy" not in sys.modules
        rl.PPO({"num_workers": 0, "train_batch_size": 8}, "CartPole-v1").train()
        assert not {"torch", "pandas"} & set(sys.modules) and not mobula.is_initialized()
    """
    subprocess.run([sys.executable, "-c", program], check=True)


def test_an_algorithm_that_is_missing_leads_to_rays_libraries():
    with pytest.raises(AttributeError, match=r"mobula\.rl\.SACConfig.*--libraries=ray"):
        _ = rl.SACConfig
