"""Runs a simulator as an actor, which keeps its state between calls. A call runs one step or a whole episode.

Two simulators search for a linear policy with a high reward. Episodes differ in length, so an ActorPool gives the next
policy to the first simulator that is free.

Run it with `python examples/libraries/simulator.py`, which balances CartPole. It needs gymnasium and numpy.
With the package ale-py, `python examples/libraries/simulator.py --atari SpaceInvaders` plays that game from its screen.
"""

import argparse

import gymnasium
import numpy as np

import mobula
from mobula.util import ActorPool

STEPS_MAX = 500


def features(observation: np.ndarray) -> np.ndarray:
    """Returns what a policy sees: a vector as it is, and the brightness of every fourth pixel of a screen."""
    return observation[::4, ::4].mean(axis=2).ravel() if observation.ndim == 3 else observation


def choose(policy: np.ndarray, observation: np.ndarray) -> int:
    """Returns the action whose row of the policy has the highest score."""
    return int(np.argmax(policy @ features(observation)))


@mobula.remote
class Simulator:
    """An environment in a process of its own."""

    def __init__(self, name: str) -> None:
        self.env = gymnasium.make(name, max_episode_steps=STEPS_MAX)

    def policy_shape(self) -> tuple[int, int]:
        """Returns the numbers of actions and of features."""
        return int(self.env.action_space.n), len(features(self.reset()))

    def reset(self) -> np.ndarray:
        """Starts an episode, and returns the observation."""
        return self.env.reset(seed=0)[0]

    def step(self, action: int) -> tuple[np.ndarray, float, bool]:
        """Returns the next observation, the reward, and whether the episode is over."""
        observation, reward, terminated, truncated, _ = self.env.step(action)
        return observation, float(reward), terminated or truncated

    def play(self, policy: np.ndarray) -> float:
        """Returns the total reward of a policy's episode."""
        observation = self.reset()
        over = False
        total = 0.0
        while not over:
            observation, reward, over = self.step(choose(policy, observation))
            total += reward
        return total


def main() -> None:
    parser = argparse.ArgumentParser(description="Search for a linear policy with two simulators.")
    parser.add_argument("--atari", metavar="GAME", help="an Atari game to play instead of CartPole, such as Breakout")
    game = parser.parse_args().atari
    # The prefix makes Gymnasium import ale_py, which registers the games, in the actor's process.
    name, count = (f"ale_py:ALE/{game}-v5", 12) if game else ("CartPole-v1", 200)

    simulators = [Simulator.remote(name) for _ in range(2)]
    policies = np.random.default_rng(0).normal(size=(count, *mobula.get(simulators[0].policy_shape.remote())))
    totals = list(ActorPool(simulators).map(lambda simulator, policy: simulator.play.remote(policy), policies))
    best = policies[np.argmax(totals)]

    observation = mobula.get(simulators[0].reset.remote())
    over = False
    total = 0.0
    while not over:
        observation, reward, over = mobula.get(simulators[0].step.remote(choose(best, observation)))
        total += reward
    print(f"the best of {count} policies gets a reward of {total:g}")
    assert total == max(totals)
    assert game or total == STEPS_MAX


if __name__ == "__main__":
    main()
