"""Names for the values that pass between environments, policies and learners."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Sequence
from typing import TYPE_CHECKING, Any, TypeAlias

if TYPE_CHECKING:
    from numpy.typing import NDArray

Array: TypeAlias = "NDArray[Any]"

# Their types are chosen by the user's environment.
Env: TypeAlias = Any
Space: TypeAlias = Any
Observation: TypeAlias = Any
Action: TypeAlias = Any

AgentID: TypeAlias = Hashable
PolicyID: TypeAlias = str
MultiAgentDict: TypeAlias = dict[Any, Any]
"""Observations, actions, rewards or flags, by agent."""
MultiAgentStep: TypeAlias = tuple[MultiAgentDict, MultiAgentDict, MultiAgentDict, MultiAgentDict, MultiAgentDict]
"""Observations, rewards, terminations, truncations and infos."""
EnvCreator: TypeAlias = Callable[[Any], Env]
Settings: TypeAlias = dict[str, Any]
ResultDict: TypeAlias = dict[str, Any]
State: TypeAlias = dict[str, Any]
"""The contents of a checkpoint."""
Schedule: TypeAlias = float | Sequence[Sequence[float]]
"""A number, or pairs of (steps sampled, number) between which it changes linearly."""

DEFAULT_POLICY_ID = "default_policy"
DEFAULT_AGENT_ID = "default_agent"
