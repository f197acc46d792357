"""A restored algorithm is the one that was saved."""

import pickle
from pathlib import Path

import numpy as np
import pytest
from pyarrow import fs
from rl_worlds import ALGORITHMS, small, weights

from mobula import rl
from mobula.air import Checkpoint

STATES = np.random.default_rng(0).normal(0, 0.1, (50, 4)).astype(np.float32)


def outputs(policy):
    return policy.compute_actions(STATES)[2]["action_dist_inputs"]


@pytest.mark.parametrize("name", ALGORITHMS)
def test_it_plays_and_counts_on_as_before(name, tmp_path):
    algorithm = small(name, observation_filter="MeanStdFilter").build()
    first = algorithm.train()
    restored = rl.Algorithm.from_checkpoint(algorithm.save(tmp_path))
    for policy in (
        restored.get_policy(),
        rl.Policy.from_checkpoint(tmp_path)["default_policy"],
        rl.Policy.from_checkpoint(tmp_path / "policies/default_policy"),
        rl.RLModule.from_checkpoint(tmp_path / "learner_group/learner/rl_module")["default_policy"].policy,
        pickle.loads(pickle.dumps(algorithm.get_policy())),
    ):
        np.testing.assert_allclose(outputs(policy), outputs(algorithm.get_policy()), atol=1e-5)
    np.testing.assert_equal(restored.get_state()["learners"], algorithm.get_state()["learners"])
    second = restored.train()
    assert (second["training_iteration"], second["timesteps_total"]) == (
        2,
        first["timesteps_total"] + second["timesteps_this_iter"],
    )


def test_a_checkpoint_may_be_in_a_file_system_of_pyarrow(tmp_path):
    checkpoint = Checkpoint("saved", filesystem=fs.SubTreeFileSystem(str(tmp_path), fs.LocalFileSystem()))
    algorithm = small().build()
    assert algorithm.save_to_path(checkpoint) == "saved" and (tmp_path / "saved" / "algorithm.pkl").exists()
    for policy in (
        rl.Algorithm.from_checkpoint(checkpoint).get_policy(),
        rl.Policy.from_checkpoint(checkpoint)["default_policy"],
    ):
        np.testing.assert_equal(policy.get_weights(), algorithm.get_policy().get_weights())


def test_restoring_keeps_the_new_settings(tmp_path):
    other = small(lr=0.5).build()
    other.restore_from_path(small().build().save_to_path(tmp_path))
    assert other.train()["learners"]["default_policy"]["cur_lr"] == 0.5


@pytest.mark.parametrize("stored", [False, True])
def test_dqn_fills_its_buffer_again_unless_that_was_stored(stored, tmp_path):
    algorithm = small("DQN", learning_starts=300, store_buffer_in_checkpoints=stored).build()
    for _ in range(2):
        algorithm.train()
    restored = rl.DQN.from_checkpoint(algorithm.save(tmp_path))
    restored.train()
    assert np.array_equal(weights(restored), weights(algorithm)) != stored


def test_a_checkpoint_of_the_first_format_opens():
    algorithm = rl.Algorithm.from_checkpoint(Path(__file__).parent / "checkpoint_format_1")
    assert algorithm.evaluate()["episode_reward_mean"] > 100
    assert algorithm.train()["training_iteration"] == 21


def test_a_checkpoint_of_the_first_format_with_a_users_module_restores_everything():
    directory = Path(__file__).parent / "checkpoint_format_1_module"
    stored = pickle.loads((directory / "algorithm.pkl").read_bytes())
    algorithm = rl.Algorithm.from_checkpoint(directory)
    state = algorithm.get_state()
    assert type(algorithm) is rl.DQN
    assert state["counts"] == {"steps": 100, "agent_steps": 200, "episodes": 100}
    # The Q-values that the version that wrote the checkpoint computed.
    for name, expected in {
        "a": [[0.97588, 0.05882], [-0.00312, 1.02133]],
        "b": [[1.00953, -0.00457], [0.03965, 1.01659]],
    }.items():
        for policy in (algorithm.get_policy(name), rl.Policy.from_checkpoint(directory)[name]):
            np.testing.assert_allclose(
                policy.compute_actions([{"sign": 0}, {"sign": 1}])[2]["q_values"], expected, atol=1e-5
            )
        for part, value in stored["policies"][name]["weights"].items():
            np.testing.assert_equal(state["policies"][name]["weights"][part], value)
        learner = state["learners"][name]
        stored_learner = stored["learners"][name]
        assert (learner["updates"], learner["target_at"]) == (81, stored_learner["target_at"])
        for key in ("mean", "squares"):  # that format also had entries for the 8 numbers in the buffers of "a"
            np.testing.assert_equal(learner[key], stored_learner[key][: -8 if name == "a" else None])
        np.testing.assert_equal(learner["replay"]["columns"], stored_learner["replay"]["columns"])
    result = algorithm.train()
    assert (result["training_iteration"], result["timesteps_total"], result["learners"]["b"]["cur_lr"]) == (
        3,
        150,
        pytest.approx(0.02),
    )
    assert algorithm.get_state()["learners"]["a"]["updates"] == 81 + 50
    assert algorithm.evaluate()["episode_reward_mean"] == 2


def test_what_does_not_fit_is_said(tmp_path):
    with pytest.raises(FileNotFoundError, match="is not a checkpoint"):
        rl.Algorithm.from_checkpoint(tmp_path)
    small().build().save(tmp_path)
    with pytest.raises(ValueError, match="DQN cannot resume from a checkpoint of PPO"):
        small("DQN").build().restore(tmp_path)
    with pytest.raises(ValueError, match="belong to another network"):
        small(model={"fcnet_hiddens": [3]}).build().restore(tmp_path)
    file = tmp_path / "algorithm.pkl"
    for content, said in ((file.read_bytes()[:-100], "truncated"), (pickle.dumps({"format": 3}), "has format 3")):
        file.write_bytes(content)
        with pytest.raises(ValueError, match=said):
            rl.Algorithm.from_checkpoint(tmp_path)
