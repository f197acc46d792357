"""Runs a simulator as an actor, which keeps its state between calls. A call runs one step or a whole episode.

Two simulators search for a linear policy that balances CartPole. Episodes differ in length, so an ActorPool gives the
next policy to the first simulator that is free.

Run it with `python examples/libraries/simulator.py`. It needs gymnasium and numpy.
"""

import gymnasium
import numpy as np

import mobula
from mobula.util import ActorPool


def choose(policy: np.ndarray, observation: np.ndarray) -> int:
    """Returns whether to push the cart to the right."""
    return int(policy @ observation > 0)


@mobula.remote
class Simulator:
    """An environment in a process of its own."""

    def __init__(self, name: str) -> None:
        self.env = gymnasium.make(name)

    def reset(self) -> np.ndarray:
        """Starts an episode, and returns the observation."""
        return self.env.reset(seed=0)[0]

    def step(self, action: int) -> tuple[np.ndarray, bool]:
        """Returns the next observation, and whether the episode is over."""
        observation, _, terminated, truncated, _ = self.env.step(action)
        return observation, terminated or truncated

    def play(self, policy: np.ndarray) -> int:
        """Returns for how many steps a policy keeps the pole up."""
        observation = self.reset()
        over = False
        steps = 0
        while not over:
            observation, over = self.step(choose(policy, observation))
            steps += 1
        return steps


def main() -> None:
    simulators = [Simulator.remote("CartPole-v1") for _ in range(2)]
    policies = np.random.default_rng(0).normal(size=(200, 4))
    lengths = list(ActorPool(simulators).map(lambda simulator, policy: simulator.play.remote(policy), policies))
    best = policies[np.argmax(lengths)]

    observation = mobula.get(simulators[0].reset.remote())
    over = False
    steps = 0
    while not over:
        observation, over = mobula.get(simulators[0].step.remote(choose(best, observation)))
        steps += 1
    print(f"the best of {len(policies)} policies keeps the pole up for {steps} steps")
    assert steps == max(lengths) == 500


if __name__ == "__main__":
    main()
