"""Applies gradients to the weights of a policy."""

from __future__ import annotations

import contextlib
import math
from typing import Generic, TypeVar

import numpy as np

from mobula.rl._config import AlgorithmConfig
from mobula.rl._models.policy import Policy
from mobula.rl._types import Array, Schedule, Settings, State

Config = TypeVar("Config", bound=AlgorithmConfig)

_DECAY = 0.9
_SQUARES_DECAY = 0.999
# The averages for a weight without gradient decay to subnormal floats, below 1e-38, with which processors are many
# times slower. What is above _TINY at one sweep stays clear of them until the next: 0.9^256 is 2e-12.
_TINY = 1e-24
_SWEEP_EVERY = 256


def scheduled(schedule: Schedule, steps: int) -> float:
    """Returns the value of a schedule at a number of sampled steps."""
    points = np.asarray(schedule, float)
    return float(np.interp(steps, points[:, 0], points[:, 1]) if points.ndim else points)


def limited_threads(count: int) -> contextlib.AbstractContextManager[object]:
    """Limits NumPy's threads for a while.

    On small matrices they gain nothing, and they spin on the CPUs of the runners.
    """
    try:
        from threadpoolctl import threadpool_limits
    except ModuleNotFoundError:
        return contextlib.nullcontext()
    limit: contextlib.AbstractContextManager[object] = threadpool_limits(count, user_api="blas")
    return limit


class Learner(Generic[Config]):
    """A policy with its own settings and its optimiser, which is Adam (Kingma and Ba, 2015)."""

    def __init__(self, policy: Policy, config: Config) -> None:
        self.policy = policy
        self.config = config
        self.figures: list[dict[str, float]] = []
        """The metrics of each update in this iteration, such as losses."""
        self._updates = 0
        self._mean, self._squares, self._scratch = (np.zeros_like(policy.network.weights) for _ in range(3))

    def reconfigure(self, changes: Settings, sampled: int) -> None:
        """Applies changed settings, given the number of sampled steps."""
        self.config.update_from_dict(changes).validate()

    def descend(self, gradient: Array, steps: int, figures: dict[str, float]) -> None:
        """Applies a gradient with the scheduled learning rate.

        Raises FloatingPointError if the gradient is not finite.
        """
        config = self.config
        scratch = self._scratch
        norm = float(np.linalg.norm(gradient))
        if not math.isfinite(norm):
            raise FloatingPointError(
                f"the gradient is {norm}: the observations are not finite, or the observations, "
                "the rewards or lr are too large"
            )
        if config.grad_clip and norm > config.grad_clip:
            gradient = (
                gradient.clip(-config.grad_clip, config.grad_clip)
                if config.grad_clip_by == "value"
                else gradient * (config.grad_clip / norm)
            )
        rate = scheduled(config.lr_schedule or config.lr, steps)
        self.figures.append({**figures, "grad_gnorm": norm, "cur_lr": rate, "default_optimizer_learning_rate": rate})
        self._updates += 1
        # In place: temporary vectors of this size would cost more than the arithmetic.
        self._mean *= _DECAY
        self._mean += np.multiply(gradient, 1 - _DECAY, out=scratch)
        self._squares *= _SQUARES_DECAY
        self._squares += np.multiply(np.square(gradient, out=scratch), 1 - _SQUARES_DECAY, out=scratch)
        correction = math.sqrt(1 - _SQUARES_DECAY**self._updates)
        np.sqrt(self._squares, out=scratch)
        scratch += config.adam_epsilon * correction
        np.divide(self._mean, scratch, out=scratch)
        scratch *= rate * correction / (1 - _DECAY**self._updates)
        network = self.policy.network
        for place in network.frozen():
            scratch[place] = 0
        np.subtract(network.weights, scratch, out=network.weights)
        if self._updates % _SWEEP_EVERY == 0:
            for average in (self._mean, self._squares):
                average[np.abs(average) < _TINY] = 0

    def get_state(self) -> State:
        """Returns the state that is needed to resume training, apart from the policy."""
        return {"updates": self._updates, "mean": self._mean.copy(), "squares": self._squares.copy()}

    def set_state(self, state: State) -> None:
        """Restores a state."""
        size = len(self._mean)  # in format 1 the buffers of floats follow the parameters
        self._updates = state["updates"]
        self._mean[:] = state["mean"][:size]
        self._squares[:] = state["squares"][:size]
