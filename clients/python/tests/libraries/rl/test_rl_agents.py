"""Environments with several agents."""

import numpy as np
import pettingzoo
import pytest
from gymnasium import spaces
from pettingzoo.utils import parallel_to_aec
from rl_worlds import Count, Turns, small, train_until, weights

from mobula import rl

OWN_POLICIES = {"policies": {"a", "b"}, "policy_mapping_fn": lambda agent: agent}


@pytest.mark.quick_cases("PPO-7", "A3C-7")
@pytest.mark.parametrize(("name", "fragment"), [("PPO", 7), ("A3C", 7), ("DQN", 3)])
def test_agents_in_turns_learn_from_rewards_that_come_later(name, fragment):
    algorithm = small(
        name, Turns, rollout_fragment_length=fragment, evaluation_config={"explore": False}, **OWN_POLICIES
    ).build()
    train_until(algorithm, lambda result: min(result["policy_reward_mean"].values()) > 0.8)
    assert algorithm.evaluate()["env_runners"]["agent_episode_returns_mean"] == {"a": 1, "b": 1}


@pytest.mark.parametrize(
    "settings",
    [
        {"policies_to_train": ["a"]},
        {"algorithm_config_overrides_per_module": {"b": rl.PPOConfig.overrides(lr=0)}},
        {
            "multiagent": {
                "policies": {"a": rl.PolicySpec(), "b": (None, spaces.Discrete(2), spaces.Discrete(3), {"lr": 0})}
            }
        },
    ],
)
def test_a_policy_can_stay_as_it_is(settings):
    algorithm = small(env=Turns, **OWN_POLICIES).training(**settings).build()
    before = {name: weights(algorithm, name) for name in "ab"}
    algorithm.train()
    assert [np.array_equal(before[name], weights(algorithm, name)) for name in "ab"] == [False, True]


def test_agents_end_at_different_times():
    lengths = iter([2, 4])
    env = rl.make_multi_agent(lambda _: Count({"length": next(lengths)}))
    rollout = small(env=env, env_config={"num_agents": 2}).build().env_runner.play(1)
    assert [trajectory.rewards.tolist() for trajectory in rollout.trajectories] == [[1, 2], [1, 2, 3, 4]]
    assert (rollout.report.steps, rollout.report.agent_steps) == (4, 6)


class Zoo(pettingzoo.ParallelEnv):
    """In each of three rounds "a" is paid for 0 and "b" for 1."""

    def __init__(self):
        self.metadata = {}
        self.render_mode = None
        self.possible_agents = ["a", "b"]

    def observation_space(self, agent):
        return spaces.Discrete(2)

    action_space = observation_space

    def reset(self, seed=None, options=None):
        self.agents = ["a", "b"]
        self.round = 0
        return {"a": 0, "b": 1}, {"a": {}, "b": {}}

    def step(self, actions):
        self.round += 1
        self.agents = self.agents if self.round < 3 else []
        rewards = {"a": 1 - actions["a"], "b": actions["b"]}
        return (
            {"a": 0, "b": 1},
            rewards,
            dict.fromkeys("ab", not self.agents),
            dict.fromkeys("ab", False),
            {"a": {}, "b": {}},
        )


@pytest.mark.parametrize("name", ["PPO", "ES"])
@pytest.mark.parametrize(
    "env",
    [lambda: rl.ParallelPettingZooEnv(Zoo()), lambda: rl.PettingZooEnv(parallel_to_aec(Zoo()))],
    ids=["together", "in turns"],
)
def test_pettingzoo_with_a_shared_policy(name, env):
    algorithm = small(name, env, evaluation_config={"explore": False}).build()
    train_until(algorithm, lambda _: algorithm.evaluate()["episode_reward_mean"] == 6)


@pytest.mark.parametrize(
    "wrap", [rl.ParallelPettingZooEnv, lambda env: rl.PettingZooEnv(parallel_to_aec(env))], ids=["together", "in turns"]
)
def test_pettingzoo_gets_the_seed_and_the_options(wrap):
    given = []

    class Recording(Zoo):
        def reset(self, seed=None, options=None):
            given.append((seed, options))
            return super().reset()

    wrap(Recording()).reset(seed=3, options={"level": 1})
    assert given == [(3, {"level": 1})]
