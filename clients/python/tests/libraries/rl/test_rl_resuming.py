"""A seeded run that is saved and restored equals one that was not, if no episode is under way."""

import sys
import threading
from dataclasses import dataclass
from pathlib import Path

import numpy as np
import pytest
from rl_modules import Counting, Stateful
from rl_worlds import ALGORITHMS, Noisy, log_episode, log_iteration, small

from mobula import rl


def configure(name, **settings):
    own = {"train_batch_size": 30}
    if name == "DQN":  # the buffer wraps around, and is smaller than the warm-up
        own = {
            "timesteps_per_iteration": 40,
            "learning_starts": 60,
            "buffer_size": 37,
            "store_buffer_in_checkpoints": True,
            "training_intensity": 5,
        }
    config = small(
        name,
        Noisy,
        batch_mode="complete_episodes",
        num_envs_per_env_runner=2,
        observation_filter="MeanStdFilter",
        **own,
    )
    config.evaluation(evaluation_interval=2, evaluation_duration=3, evaluation_config={"explore": True})
    return config.callbacks(on_episode_end=log_episode, on_train_result=log_iteration).training(**settings)


def observe(algorithm, iterations):
    """Trains, and returns the results without times, and the state that follows."""
    keys = (
        "training_iteration",
        "timesteps_total",
        "episodes_total",
        "results",
        "env_runners",
        "learners",
        "evaluation",
    )
    try:
        results = [{key: result.get(key) for key in keys} for result in (algorithm.train() for _ in range(iterations))]
        return results, algorithm.get_weights(), algorithm.get_state()["learners"]
    finally:
        algorithm.stop()


def assert_resumes(config, saved_after, directory):
    expected, *expected_state = observe(config.build(), saved_after + 2)
    first = config.build()
    for _ in range(saved_after):
        first.train()
    first.save(directory / "first")
    first.stop()
    # saved again before any runner has started
    rl.Algorithm.from_checkpoint(directory / "first").save(directory / "second")
    results, *state = observe(rl.Algorithm.from_checkpoint(directory / "second"), 2)
    np.testing.assert_equal(results, expected[saved_after:])
    np.testing.assert_equal(state, expected_state)


@pytest.mark.quick_cases("PPO-None-0", "DQN-None-1", "A3C-Stateful-2", "ES-None-0")
@pytest.mark.parametrize(("module", "saved_after"), [(None, 0), (None, 1), (Stateful, 2)])
@pytest.mark.parametrize("name", ALGORITHMS)
def test_a_restored_run_equals_an_uninterrupted_one(name, module, saved_after, tmp_path):
    assert_resumes(configure(name, rl_module_spec=rl.RLModuleSpec(module)), saved_after, tmp_path)


@pytest.mark.quick_cases("A3C-settings1")
@pytest.mark.parametrize(
    ("name", "settings"),
    [
        ("PPO", {"num_env_runners": 2, "evaluation_num_env_runners": 1}),
        ("A3C", {"num_env_runners": 1}),
        pytest.param(
            "DQN",
            {"num_env_runners": 1, "rl_module_spec": rl.RLModuleSpec(Stateful)},
            marks=pytest.mark.long,
        ),
    ],
)
def test_a_restored_run_with_runners_in_actors_equals_an_uninterrupted_one(node, name, settings, tmp_path):
    assert_resumes(configure(name, **settings), 2, tmp_path)


def test_an_algorithm_that_has_trained_on_returns_to_its_checkpoint(tmp_path):
    algorithm = configure("PPO").build()
    algorithm.train()
    algorithm.save(tmp_path)
    expected = observe(algorithm, 2)
    algorithm.restore(tmp_path)
    np.testing.assert_equal(observe(algorithm, 2), expected)


@pytest.mark.parametrize("opener", [rl.Algorithm, rl.PPO, Counting])
def test_a_subclass_and_its_configuration_come_back(opener, tmp_path):
    @dataclass(kw_only=True)
    class Config(rl.PPOConfig):
        bonus: int = 0

    class Local(Counting):
        pass

    algorithm = Local(Config.from_dict(configure("PPO").to_dict()).training(bonus=3))
    algorithm.train()
    restored = opener.from_checkpoint(algorithm.save(tmp_path))
    assert (type(restored), type(restored.config), restored.config.bonus, restored.steps_done) == (Local, Config, 3, 1)


@pytest.mark.parametrize("why", ["not importable", "not picklable"])
def test_a_checkpoint_whose_class_is_unavailable_says_so_and_can_still_be_restored(why, tmp_path, monkeypatch):
    algorithm = (
        Counting
        if why == "not importable"
        else type("Counting", (Counting,), {"lock": threading.Lock(), "__qualname__": "x.Counting"})
    )(small())
    algorithm.save(tmp_path)
    monkeypatch.setitem(sys.modules, "rl_modules", None)
    with pytest.raises(ImportError, match=r"needs the class .*Counting"):
        rl.Algorithm.from_checkpoint(tmp_path)
    plain = small(seed=1).build()
    plain.restore(tmp_path)
    np.testing.assert_equal(plain.get_weights(), algorithm.get_weights())


def test_a_checkpoint_of_the_second_format_restores_everything():
    algorithm = rl.Algorithm.from_checkpoint(Path(__file__).parent / "checkpoint_format_2")
    assert (type(algorithm), algorithm.steps_done, algorithm.get_policy().get_weights()["calls"]) == (
        Counting,
        2,
        2**40 + 10,
    )
    np.testing.assert_allclose(
        algorithm.compute_single_action(np.ones(4), full_fetch=True)[2]["action_dist_inputs"],
        [-0.45268, -0.12787],
        atol=1e-5,
    )
    result = algorithm.train()
    assert (result["training_iteration"], result["results"], result["env_runners"]["games"]) == (
        3,
        3,
        result["episodes_total"],
    )
    assert result["evaluation"]["env_runners"]["games"] == 3
