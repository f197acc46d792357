"""The environments of one runner, behind one interface: that of several agents."""

from __future__ import annotations

import contextlib
from collections.abc import Callable

import gymnasium

from mobula.rl._callbacks import tolerant
from mobula.rl._rollouts.multi_agent import MultiAgentEnv
from mobula.rl._types import DEFAULT_AGENT_ID, AgentID, Env, MultiAgentDict, MultiAgentStep, Space


class VectorEnv:
    """Copies of an environment, by index. They may have Gymnasium's methods or the older ones, whose ``step`` returns four values."""

    def __init__(self, make: Callable[[int], Env], count: int) -> None:
        self._make = make
        self.envs = [make(index) for index in range(count)]
        first = self.envs[0]
        if isinstance(first, gymnasium.vector.VectorEnv):
            raise ValueError("env must make one environment, not a vector of them: num_envs_per_env_runner says how many a runner has")
        if not (hasattr(first, "reset") and hasattr(first, "step")):
            raise ValueError(f"env has made {first!r}, which is no environment: it has no reset() or no step()")
        self._inner = getattr(first, "unwrapped", first)
        self.is_multi_agent = isinstance(self._inner, MultiAgentEnv)
        self._resets = [tolerant(env.reset) for env in self.envs]

    @property
    def unwrapped(self) -> VectorEnv:
        """Itself."""
        return self

    def get_sub_environments(self) -> list[Env]:
        """Returns the environments."""
        return self.envs

    def spaces(self) -> dict[AgentID, tuple[Space, Space]]:
        """Returns the spaces of each agent's observations and actions; None for those that the environment does not declare."""
        if not self.is_multi_agent:
            return {DEFAULT_AGENT_ID: (getattr(self.envs[0], "observation_space", None), getattr(self.envs[0], "action_space", None))}
        agents = self._inner.get_agent_ids() or self.reset(0, None)[0]
        return {agent: (self._inner.get_observation_space(agent), self._inner.get_action_space(agent)) for agent in sorted(agents, key=str)}

    def reset(self, index: int, seed: int | None) -> tuple[MultiAgentDict, MultiAgentDict]:
        """Starts an episode, and returns observations and infos."""
        result = self._resets[index](seed=seed, options=None)
        observation, info = result if _has_info(result) else (result, {})
        return (observation, info) if self.is_multi_agent else ({DEFAULT_AGENT_ID: observation}, {DEFAULT_AGENT_ID: info})

    def step(self, index: int, actions: MultiAgentDict) -> MultiAgentStep:
        """Takes a step."""
        result: Env = self.envs[index].step(actions if self.is_multi_agent else actions[DEFAULT_AGENT_ID])
        if not isinstance(result, tuple | list) or len(result) not in (4, 5):
            raise ValueError(f"step() must return (observation, reward, terminated, truncated, info), not {result!r}")
        observation, reward, terminated, info = result[0], result[1], result[2], result[-1]
        truncated = result[3] if len(result) == 5 else {}
        if self.is_multi_agent:
            return observation, reward, terminated, truncated, info
        return {DEFAULT_AGENT_ID: observation}, {DEFAULT_AGENT_ID: reward}, {"__all__": terminated}, {"__all__": truncated}, {DEFAULT_AGENT_ID: info}

    def replace(self, index: int) -> None:
        """Makes an environment anew."""
        with contextlib.suppress(Exception):  # it has failed already
            self.envs[index].close()
        self.envs[index] = self._make(index)
        self._resets[index] = tolerant(self.envs[index].reset)

    def close(self) -> None:
        """Closes the environments."""
        for env in self.envs:
            if hasattr(env, "close"):
                env.close()


def _has_info(result: object) -> bool:
    """Reports whether ``reset`` has returned an observation and an info. The older one returns the observation alone."""
    return isinstance(result, tuple) and len(result) == 2 and isinstance(result[1], dict)
