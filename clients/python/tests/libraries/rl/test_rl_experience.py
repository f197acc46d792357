"""What is played arrives whole at the learner, however it is cut."""

import numpy as np
import pytest
from gymnasium import spaces
from rl_worlds import ALGORITHMS, Count, Guess, guesses, small, train_until

from mobula import rl
from mobula.rl._algorithms.actor_critic import advantages_of
from mobula.rl._algorithms.es import centered_ranks
from mobula.rl._algorithms.replay import Replay, Transitions
from mobula.rl._models.observations import Moments


@pytest.mark.parametrize("fragment", [1, 2, 10])
@pytest.mark.parametrize("n_step", [1, 3, 7])
def test_each_step_becomes_one_transition(fragment, n_step):
    runner = small(env=Count).build().env_runner
    parts = [
        Transitions.of(t, 0.5, n_step)
        for _ in range(10 // fragment)
        for t in runner.sample(fragment, n_step - 1).trajectories
    ]
    got = [
        (seen[0], reward, discount, later[0])
        for part in parts
        for seen, _, reward, discount, later in zip(*part, strict=True)
    ]
    spans = [(start, min(start + n_step, 5)) for start in range(5)]
    assert got == 2 * [
        (a, sum((i + 1) * 0.5 ** (i - a) for i in range(a, b)), 0.5**n_step * (b < 5), b) for a, b in spans
    ]


@pytest.mark.parametrize(
    ("settings", "expected"), [({"env_config": {"length": 2}}, [-3.5, -18]), ({"horizon": 2}, [0.25, -3])]
)
def test_the_last_observation_has_a_value_only_if_the_episode_was_truncated(settings, expected):
    (trajectory,) = small(env=Count, **settings).build().env_runner.play(1).trajectories
    assert advantages_of(trajectory, np.array([10.0, 20.0, 30.0]), gamma=0.5, lambda_=0.5).tolist() == expected


@pytest.mark.parametrize(("clip", "expected"), [(True, [1] * 5), (2.5, [1, 2, 2.5, 2.5, 2.5])])
def test_rewards_are_clipped_for_learning_only(clip, expected):
    rollout = small(env=Count, clip_rewards=clip).build().env_runner.play(1)
    assert (rollout.trajectories[0].rewards.tolist(), rollout.report.outcomes[0].total) == (expected, 15)


def test_complete_episodes_are_not_cut():
    runner = small(env=Count, batch_mode="complete_episodes", num_envs_per_env_runner=2).build().env_runner
    assert [len(trajectory.rewards) for trajectory in runner.sample(7).trajectories] == [5] * 4


def test_replay_draws_the_newest_by_priority():
    replay, restored = (Replay(capacity=5, alpha=1, beta=1, eps=0) for _ in range(2))
    for numbers in (np.arange(10, 17), np.arange(20, 22), np.arange(1, 6)):
        replay.rate(replay.add(Transitions(*[numbers] * 5)), numbers[-5:])
    restored.set_state(replay.get_state())
    for memory in (replay, restored):
        batch, _, importance = memory.sample(30_000, np.random.default_rng(0))
        np.testing.assert_allclose(np.bincount(batch.actions) / 30_000, np.arange(6) / 15, atol=0.01)
        np.testing.assert_allclose(importance, 1 / batch.actions)


def test_moments_add_up():
    rows = np.random.default_rng(0).normal(1000, 3, (50, 2))
    total = Moments() + Moments.of(rows[:1]) + Moments() + Moments.of(rows[1:])
    np.testing.assert_allclose(total.normalize(rows), (rows - rows.mean(0)) / rows.std(0), atol=1e-6)


def test_ties_have_equal_ranks():
    assert centered_ranks(np.array([[7, 7], [100, 1]])).tolist() == [[0, 0], [0.5, -0.5]]


@pytest.mark.parametrize("name", ALGORITHMS)
def test_the_filter_makes_far_off_observations_learnable(name):
    world = {"space": spaces.Box(0, 1e4, (1,)), "signs": [[5000.0], [5001.0]]}
    algorithm = small(
        name,
        Guess,
        env_config=world,
        env_to_module_connector=lambda env: [rl.FlattenObservations(), rl.MeanStdFilter()],
    ).build()
    train_until(algorithm, lambda _: guesses(algorithm, world["signs"]))


@pytest.mark.parametrize("name", ["PPO", "A3C", "ES"])
def test_any_nesting_of_spaces_is_played(name):
    boxes = spaces.Tuple([spaces.Box(3, 4, (2, 2)), spaces.Box(-np.inf, np.inf, ()), spaces.Box(0, 9, (2,), int)])
    space = spaces.Dict(
        a=spaces.Discrete(3, start=-1), b=spaces.MultiBinary(2), c=spaces.MultiDiscrete([2, 4]), d=boxes
    )

    class Echo:  # with the methods that Gym had at first
        observation_space = action_space = space

        def reset(self):
            return space.sample()

        def step(self, action):
            assert action in space
            return action, np.ones(1), False, {}

    algorithm = small(name, Echo, horizon=4, train_batch_size=20).build()
    assert algorithm.train()["episode_reward_mean"] == 4
    assert algorithm.compute_actions({"x": space.sample()})["x"] in space


@pytest.mark.parametrize("name", ALGORITHMS)
def test_masked_actions_are_never_taken(name):
    world = {
        "space": spaces.Dict(action_mask=spaces.MultiBinary(2)),
        "signs": [{"action_mask": [1, 0]}, {"action_mask": [0, 1]}],
    }
    assert small(name, Guess, env_config=world).build().train()["episode_reward_min"] == 1


def test_evaluation_has_its_own_settings_and_counts():
    evaluation = {
        "evaluation_interval": 2,
        "evaluation_duration": 7,
        "evaluation_config": {"env_config": {"length": 2}},
    }
    algorithm = small(env=Count, num_envs_per_env_runner=4, **evaluation).build()
    assert "evaluation" not in algorithm.train()
    result = algorithm.train()
    assert result["evaluation"]["hist_stats"]["episode_reward"] == [3] * 7
    assert (result["timesteps_total"], result["episodes_total"], result["env_runners"]["episode_return_mean"]) == (
        400,
        80,
        15,
    )
    assert (
        small(env=Count, evaluation_duration_unit="timesteps", evaluation_duration=12)
        .build()
        .evaluate()["episodes_this_iter"]
        == 2
    )


@pytest.mark.parametrize(("intensity", "updates"), [(None, 50), (2, 25)])
def test_dqn_updates_as_often_as_it_is_told(intensity, updates):
    exploration = {"type": "EpsilonGreedy", "final_epsilon": 0, "epsilon_timesteps": 800}
    algorithm = small(
        "DQN", learning_starts=0, train_batch_size=16, training_intensity=intensity, exploration_config=exploration
    ).build()
    algorithm.train()
    assert (algorithm.get_state()["learners"]["default_policy"]["updates"], algorithm.get_policy().noise) == (
        updates,
        0.75,
    )
