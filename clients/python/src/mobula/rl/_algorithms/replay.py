"""A prioritized replay buffer (Schaul et al., 2016)."""

from __future__ import annotations

import math
from typing import NamedTuple

import numpy as np

from mobula.rl._rollouts.trajectory import Trajectory
from mobula.rl._types import Array, State


class Transitions(NamedTuple):
    """One transition in each row.

    The target of an action is its reward plus the discounted value of a later observation.
    """

    observations: Array
    actions: Array
    rewards: Array
    discounts: Array
    later: Array

    @classmethod
    def of(cls, trajectory: Trajectory, gamma: float, n_step: int) -> Transitions:
        """Returns transitions over ``n_step`` steps, or to the agent's end.

        Unless it has ended, the last steps are left to the next trajectory.
        """
        length = len(trajectory.rewards)
        starts = np.arange(length if trajectory.ended else length - n_step + 1)
        stops = np.minimum(starts + n_step, length)
        rewards = np.correlate(np.concatenate([trajectory.rewards, np.zeros(n_step - 1)]), gamma ** np.arange(n_step))[
            starts
        ]
        discounts = np.where((stops == length) & trajectory.terminated, 0.0, gamma ** (stops - starts))
        return cls(
            trajectory.observations[starts],
            trajectory.actions[starts, 0].astype(int),
            rewards,
            discounts,
            trajectory.observations[stops],
        )


class Replay:
    """The last ``capacity`` transitions. With ``alpha`` 0 all are equally likely."""

    def __init__(self, capacity: int, alpha: float, beta: float, eps: float) -> None:
        self._capacity = capacity
        self._alpha = alpha
        self._beta = beta
        self._eps = eps
        self._columns: list[Array] = []
        self._added = 0
        self._highest = 1.0
        # The priorities form a square matrix with row sums. Sampling then needs fewer vector operations than with a sum
        # tree.
        self._side = math.isqrt(capacity - 1) + 1
        self._priorities, self._sums = np.zeros((self._side, self._side)), np.zeros(self._side)

    def __len__(self) -> int:
        return min(self._added, self._capacity)

    def add(self, transitions: Transitions) -> Array:
        """Overwrites the oldest transitions, and returns the indices of the new ones.

        The new ones get the highest priority so far.
        """
        if not self._columns:
            self._columns = [np.zeros((self._capacity, *column.shape[1:]), column.dtype) for column in transitions]
        places: Array = (self._added + np.arange(min(len(transitions.actions), self._capacity))) % self._capacity
        for stored, column in zip(self._columns, transitions, strict=True):
            stored[places] = column[-self._capacity :]
        self._added += len(places)
        self._prioritize(places, self._highest)
        return places

    def sample(self, count: int, rng: np.random.Generator) -> tuple[Transitions, Array, Array]:
        """Returns sampled transitions, their indices, and their importance weights."""
        rows = _draw(self._sums[None], count, rng)
        places = rows * self._side + _draw(self._priorities[rows], count, rng)
        weights: Array = self._priorities.take(places) ** -self._beta
        return Transitions(*(column[places] for column in self._columns)), places, weights / weights.max()

    def rate(self, places: Array, errors: Array) -> None:
        """Sets the priorities of transitions by their errors."""
        self._prioritize(places, (np.abs(errors) + self._eps) ** self._alpha)

    def _prioritize(self, places: Array, priorities: Array | float) -> None:
        self._priorities.put(places, priorities)
        self._highest = max(self._highest, float(np.max(priorities)))
        rows = np.unique(places // self._side)
        self._sums[rows] = self._priorities[rows].sum(1)

    def get_state(self) -> State:
        """Returns the contents, the oldest first."""
        places: Array = np.arange(self._added - len(self), self._added) % self._capacity
        columns = [column[places] for column in self._columns]
        return {
            "columns": columns,
            "priorities": self._priorities.take(places),
            "added": self._added,
            "highest": self._highest,
        }

    def set_state(self, state: State) -> None:
        """Replaces the contents."""
        count = len(state["priorities"])
        self._priorities[:], self._sums[:], self._highest = 0, 0, state.get("highest", 1.0)
        # In a full buffer of the same capacity each transition returns to its place, so that the same random numbers
        # draw it.
        self._added = state.get("added", count) - count if count == self._capacity else 0
        if count:
            self._prioritize(self.add(Transitions(*state["columns"])), state["priorities"][-self._capacity :])


def _draw(weights: Array, count: int, rng: np.random.Generator) -> Array:
    """Draws columns in proportion to their weights, from one row for all draws or one for each.

    A column of weight 0 is never drawn.
    """
    bounds = weights.cumsum(1)
    return (bounds >= (1 - rng.random((count, 1))) * bounds[:, -1:]).argmax(1)
