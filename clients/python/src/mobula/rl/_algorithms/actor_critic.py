"""Generalized advantage estimation (Schulman et al., 2016), which PPO and A3C share."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np

from mobula.rl._config import AlgorithmConfig
from mobula.rl._models.policy import Policy
from mobula.rl._rollouts.trajectory import Trajectory
from mobula.rl._settings import check_schedule, number
from mobula.rl._types import Array, Schedule

_ROWS_MAX = 512
"""How many observations a network reads at once, which bounds its memory."""


@dataclass(kw_only=True)
class ActorCriticConfig(AlgorithmConfig):
    """The settings of algorithms that learn a distribution of actions and the value of observations."""

    use_gae: bool = True
    """Whether advantages use generalized advantage estimation. False is the same as a ``lambda_`` of 1."""
    lambda_: float = 1.0
    """The parameter of generalized advantage estimation, from 0 to 1. Lower values rely more on the value function."""
    vf_loss_coeff: float = 1.0
    """The weight of the value function's loss."""
    entropy_coeff: Schedule = 0.0
    """The weight of the entropy bonus, which encourages exploration. It may be a schedule."""
    entropy_coeff_schedule: Schedule | None = None
    """The older way to give a schedule. If it is set, it replaces ``entropy_coeff``."""

    def validate(self) -> None:
        """Raises ValueError for an invalid value."""
        super().validate()
        number("lambda", self.lambda_, most=1)
        number("vf_loss_coeff", self.vf_loss_coeff)
        check_schedule("entropy_coeff", self.entropy_coeff_schedule or self.entropy_coeff)


@dataclass(slots=True)
class Steps:
    """A training batch, with one step in each row."""

    observations: Array
    actions: Array
    outputs: Array
    advantages: Array
    targets: Array
    """The targets of the value function."""

    def __len__(self) -> int:
        return len(self.actions)

    def __getitem__(self, rows: Array) -> Steps:
        return Steps(
            self.observations[rows], self.actions[rows], self.outputs[rows], self.advantages[rows], self.targets[rows]
        )


def assess(trajectories: Sequence[Trajectory], policy: Policy, gamma: float, lambda_: float) -> Steps:
    """Returns the steps of trajectories with their advantages."""
    seen = np.concatenate([t.observations for t in trajectories])
    values = np.concatenate(
        [policy.forward(seen[start : start + _ROWS_MAX])[1] for start in range(0, len(seen), _ROWS_MAX)]
    )
    ends = np.cumsum([len(t.observations) for t in trajectories])
    pieces = zip(trajectories, np.split(values, ends[:-1]), strict=True)
    advantages = np.concatenate([advantages_of(trajectory, own, gamma, lambda_) for trajectory, own in pieces])
    return Steps(
        observations=np.delete(seen, ends - 1, axis=0),
        actions=np.concatenate([t.actions for t in trajectories]),
        outputs=np.concatenate([t.outputs for t in trajectories]),
        advantages=advantages,
        targets=advantages + np.delete(values, ends - 1),
    )


def advantages_of(trajectory: Trajectory, values: Array, gamma: float, lambda_: float) -> Array:
    """Returns the advantage of each step, given the value of each observation."""
    following = values[1:].copy()
    if trajectory.terminated:
        following[-1] = 0
    advantages = (trajectory.rewards + gamma * following - values[:-1]).tolist()
    for step in reversed(range(len(advantages) - 1)):
        advantages[step] += gamma * lambda_ * advantages[step + 1]
    return np.array(advantages, np.float32)
