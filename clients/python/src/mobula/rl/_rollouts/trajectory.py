"""The steps of one agent, as learners get them."""

from __future__ import annotations

from dataclasses import dataclass, field

import numpy as np

from mobula.rl._types import Array, PolicyID


@dataclass(frozen=True, slots=True)
class Trajectory:
    """Consecutive steps of an agent in an episode. The observations include the one after the last step."""

    policy: PolicyID
    observations: Array
    actions: Array
    outputs: Array
    """The network's outputs from which the actions were chosen."""
    rewards: Array
    ended: bool
    """Whether the agent takes no more steps."""
    terminated: bool
    """Whether the agent has reached a terminal state. Otherwise the last observation still has a value."""


@dataclass(slots=True)
class Track:
    """An unfinished trajectory.

    A step is complete when the agent has its next observation, and includes all rewards until then.
    """

    policy: PolicyID
    observations: list[Array] = field(default_factory=list)
    actions: list[Array] = field(default_factory=list)
    outputs: list[Array] = field(default_factory=list)
    rewards: list[float] = field(default_factory=list)

    @property
    def must_act(self) -> bool:
        """Whether the last observation has no action yet."""
        return len(self.observations) > len(self.actions)

    def act(self, action: Array, outputs: Array) -> None:
        """Begins a step."""
        self.actions.append(action)
        self.outputs.append(outputs)
        self.rewards.append(0.0)

    def cut(self, overlap: int) -> list[Trajectory]:
        """Removes and returns the complete steps, if there are more than ``overlap``.

        The last ``overlap`` steps also begin the next trajectory.
        """
        leaving = len(self.observations) - 1 - overlap
        if leaving <= 0:
            return []
        trajectory = self._complete(ended=False, terminated=False)
        del self.observations[:leaving], self.actions[:leaving], self.outputs[:leaving], self.rewards[:leaving]
        return [trajectory]

    def end(self, terminated: bool) -> list[Trajectory]:
        """Returns all steps, if there are any."""
        if not self.must_act:  # the episode has ended in another agent's turn
            self.observations.append(self.observations[-1])
        return [self._complete(ended=True, terminated=terminated)] if self.actions else []

    def _complete(self, ended: bool, terminated: bool) -> Trajectory:
        steps = len(self.observations) - 1
        actions, outputs, rewards = (
            np.array(column[:steps], np.float32) for column in (self.actions, self.outputs, self.rewards)
        )
        return Trajectory(self.policy, np.array(self.observations), actions, outputs, rewards, ended, terminated)
