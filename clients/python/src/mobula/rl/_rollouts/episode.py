"""An episode, as callbacks see it."""

from __future__ import annotations

import copy
from collections import defaultdict
from typing import Any, TypeAlias

from mobula.rl._metrics import Outcome
from mobula.rl._rollouts.trajectory import Track
from mobula.rl._types import DEFAULT_AGENT_ID, Action, AgentID, MultiAgentDict, Observation, PolicyID, Settings

Indices: TypeAlias = int | slice | list[int] | None


class Episode:
    """An episode from its start until now. With several agents the getters return dicts by agent."""

    def __init__(self, episode_id: int) -> None:
        self.episode_id = episode_id
        self.id_ = f"{episode_id:016x}"
        self.length = 0
        self.is_terminated = self.is_truncated = False
        self.custom_data: Settings = {}
        """Storage for the callbacks' own data."""
        self.user_data = self.custom_data
        self.custom_metrics: dict[str, float] = {}
        """Numbers whose mean, minimum and maximum over episodes appear in the result."""
        self.hist_data: dict[str, list[float]] = {}
        """Lists that appear in the result's "hist_stats"."""
        self.returns: dict[AgentID, float] = defaultdict(float)
        self.policies: dict[AgentID, PolicyID] = {}
        self.tracks: dict[AgentID, Track] = {}
        """The unfinished trajectories of the active agents."""
        self._history: dict[str, dict[AgentID, list[Any]]] = defaultdict(dict)

    def __len__(self) -> int:
        return self.length

    @property
    def is_done(self) -> bool:
        """Whether it was terminated or truncated."""
        return self.is_terminated or self.is_truncated

    def get_return(self) -> float:
        """Returns the sum of all rewards."""
        return sum(self.returns.values())

    total_reward = property(get_return)

    def get_observations(self, indices: Indices = None) -> Observation:
        """Returns some observations, or all; -1 is the last."""
        return self._recall("observations", indices)

    def get_actions(self, indices: Indices = None) -> Action:
        """Returns some actions, or all."""
        return self._recall("actions", indices)

    def get_rewards(self, indices: Indices = None) -> Any:
        """Returns some rewards, or all."""
        return self._recall("rewards", indices)

    def get_infos(self, indices: Indices = None) -> Any:
        """Returns some infos, or all."""
        return self._recall("infos", indices)

    def last_observation_for(self, agent_id: AgentID = DEFAULT_AGENT_ID) -> Observation:
        """Returns an agent's last observation, or None."""
        return self._history["observations"].get(agent_id, [None])[-1]

    last_raw_obs_for = last_observation_for

    def last_info_for(self, agent_id: AgentID = DEFAULT_AGENT_ID) -> Settings | None:
        """Returns an agent's last info, or None."""
        info: Settings | None = self._history["infos"].get(agent_id, [None])[-1]
        return info

    def policy_for(self, agent_id: AgentID = DEFAULT_AGENT_ID) -> PolicyID:
        """Returns the policy that an agent uses."""
        return self.policies[agent_id]

    module_for = policy_for

    def remember(self, **columns: MultiAgentDict) -> None:
        """Keeps a step for the getters. A runner does so only when it has callbacks."""
        for name, by_agent in columns.items():
            for agent, value in by_agent.items():
                self._history[name].setdefault(agent, []).append(copy.copy(value))

    def outcome(self) -> Outcome:
        """Returns the episode's summary, from which results are computed."""
        return Outcome(self.length, dict(self.returns), self.policies, self.custom_metrics, self.hist_data)

    def _recall(self, name: str, indices: Indices) -> Any:
        def pick(values: list[Any]) -> Any:
            return (
                [values[i] for i in indices]
                if isinstance(indices, list)
                else values[slice(None) if indices is None else indices]
            )

        if DEFAULT_AGENT_ID in self.policies:
            return pick(self._history[name].get(DEFAULT_AGENT_ID, []))
        return {agent: pick(values) for agent, values in self._history[name].items()}
