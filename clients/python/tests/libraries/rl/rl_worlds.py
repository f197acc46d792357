"""Small environments whose best play is known, and small settings. checkpoint_format_2 refers to some by name."""

import random

import gymnasium
import numpy as np
from gymnasium import spaces

from mobula import rl

ALGORITHMS = ["PPO", "DQN", "A3C", "ES"]
_SMALL = {
    "PPO": {"train_batch_size": 200, "num_epochs": 4, "minibatch_size": 50},
    "DQN": {
        "hiddens": [],
        "learning_starts": 50,
        "timesteps_per_iteration": 200,
        "rollout_fragment_length": 4,
        "target_network_update_freq": 20,
    },
    "A3C": {"train_batch_size": 200, "min_time_s_per_iteration": 0},
    "ES": {"train_batch_size": 100, "episodes_per_batch": 8, "noise_size": 100_000, "noise_stdev": 0.1},
}


def small(name="PPO", env="CartPole-v1", **settings):
    config = rl.algorithm_class(name).get_default_config().environment(env)
    return config.training(seed=0, num_env_runners=0, lr=0.01, model={"fcnet_hiddens": [16]}, **_SMALL[name]).training(
        **settings
    )


def weights(algorithm, policy=None):
    return algorithm.get_policy(policy).network.weights.copy()


def train_until(algorithm, good, iterations=60):
    assert any(good(algorithm.train()) for _ in range(iterations)), f"not learnt in {iterations} iterations"


class Count(gymnasium.Env):
    """Observations and rewards count the steps, in one array that is used again."""

    observation_space = spaces.Box(0, np.inf, (1,))
    action_space = spaces.Discrete(2)

    def __init__(self, config):
        self.config = config
        self.state = np.zeros(1, np.float32)

    def reset(self, *, seed=None, options=None):
        self.state[0] = 0
        return self.state, {}

    def step(self, action):
        self.config.get("at_step", lambda env: None)(self)
        self.state += 1
        count = int(self.state[0])
        return (
            self.state,
            count * self.config.get("pay", 1),
            count == self.config.get("length", 5),
            False,
            {"count": count},
        )

    def close(self):
        self.config.get("at_close", lambda env: None)(self)


class Guess(gymnasium.Env):
    """Shows one of two signs, and pays for naming it."""

    action_space = spaces.Discrete(2)

    def __init__(self, config):
        self.observation_space = config.get("space", spaces.Discrete(2))
        self.signs = config.get("signs", [0, 1])

    def reset(self, *, seed=None, options=None):
        super().reset(seed=seed)
        self.shown = self.np_random.integers(2)
        return self.signs[self.shown], {}

    def step(self, action):
        return self.signs[0], float(action == self.shown), True, False, {}


def guesses(algorithm, signs=(0, 1)):
    return [algorithm.compute_single_action(sign, explore=False) for sign in signs] == [0, 1]


class Noisy(gymnasium.Env):
    """Episodes of random length that draw from the environment's generator and from the global ones."""

    observation_space = spaces.Box(-np.inf, np.inf, (4,))
    action_space = spaces.Discrete(2)

    def reset(self, *, seed=None, options=None):
        super().reset(seed=seed)
        return self.np_random.normal(size=4), {}

    def step(self, action):
        return (
            self.np_random.normal(size=4),
            action + random.random() * np.random.random(),
            self.np_random.random() < 0.3,
            False,
            {},
        )


def log_episode(episode, metrics_logger):
    metrics_logger.log_value("games", 1, reduce="lifetime_sum")
    metrics_logger.log_value("recent", episode.get_return(), window=50)


def log_iteration(metrics_logger):
    metrics_logger.log_value("results", 1, reduce="lifetime_sum")


class Turns(rl.MultiAgentEnv):
    """Two agents with different spaces act in turn.

    Both are paid at the end, without a last observation: "a" for 1, "b" for 2.
    """

    def __init__(self):
        self.observation_spaces = {"a": spaces.Discrete(1), "b": spaces.Discrete(2)}
        self.action_spaces = {"a": spaces.Discrete(2), "b": spaces.Discrete(3)}

    def reset(self, *, seed=None, options=None):
        return {"a": 0}, {}

    def step(self, actions):
        assert len(actions) == 1
        if "a" in actions:
            self.first = actions["a"]
            return {"b": self.first}, {}, {"__all__": False}, {}, {}
        return {}, {"a": float(self.first == 1), "b": float(actions["b"] == 2)}, {"__all__": True}, {}, {}
