"""Environments with several agents."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Any

import gymnasium

from mobula.rl._rollouts.envs import EnvContext, creator_of
from mobula.rl._types import AgentID, Env, EnvCreator, MultiAgentDict, MultiAgentStep, Settings, Space


class MultiAgentEnv(gymnasium.Env):
    """An environment whose observations, actions, rewards and flags are dicts by agent.

    The agents that got an observation act next, so agents may act together or in turns. Any agent may be rewarded at
    any step. The flag "__all__" ends the episode. A subclass sets
    ``possible_agents`` and either ``observation_spaces`` and ``action_spaces``, or one
    ``observation_space`` and ``action_space`` for all.
    """

    agents: Sequence[AgentID] = ()
    possible_agents: Sequence[AgentID] = ()
    observation_spaces: Mapping[Any, Space] | None = None
    action_spaces: Mapping[Any, Space] | None = None
    observation_space: Space = None
    action_space: Space = None
    _agent_ids: Collection[AgentID] = ()  # where older environments name their agents

    def get_agent_ids(self) -> set[AgentID]:
        """Returns the agents that the environment has declared."""
        return set(self.possible_agents or self.agents or self.observation_spaces or self._agent_ids)

    def get_observation_space(self, agent_id: AgentID) -> Space:
        """Returns the space of an agent's observations."""
        return _space_of(agent_id, self.observation_spaces or self.observation_space)

    def get_action_space(self, agent_id: AgentID) -> Space:
        """Returns the space of an agent's actions."""
        return _space_of(agent_id, self.action_spaces or self.action_space)


def _space_of(agent: AgentID, declared: Space) -> Space:
    by_agent: Any = declared.spaces if isinstance(declared, gymnasium.spaces.Dict) else declared
    return by_agent.get(agent, declared) if isinstance(by_agent, Mapping) else declared


def make_multi_agent(env_name_or_creator: str | EnvCreator) -> type[MultiAgentEnv]:
    """Returns a multi-agent environment class in which each agent has its own copy of a single-agent environment.

    The agents are numbered from 0. Their number is the key ``num_agents`` of the ``env_config``.
    """

    class Copies(_Copies):
        def __init__(self, config: Settings | None = None) -> None:
            context = EnvContext(config, **getattr(config, "__dict__", {}))
            count = context.pop("num_agents", 1)
            make = creator_of(env_name_or_creator)
            super().__init__([make(context) for _ in range(count)])

    return Copies


class _Copies(MultiAgentEnv):
    def __init__(self, envs: list[Env]) -> None:
        self.envs = envs
        self.agents = self.possible_agents = list(range(len(envs)))
        self.observation_space = envs[0].observation_space
        self.action_space = envs[0].action_space

    def reset(
        self, *, seed: int | None = None, options: Settings | None = None
    ) -> tuple[MultiAgentDict, MultiAgentDict]:
        self.agents = list(self.possible_agents)
        results = [
            env.reset(seed=None if seed is None else seed + i, options=options) for i, env in enumerate(self.envs)
        ]
        return {i: result[0] for i, result in enumerate(results)}, {i: result[1] for i, result in enumerate(results)}

    def step(self, action_dict: MultiAgentDict) -> MultiAgentStep:
        results = {agent: self.envs[agent].step(action) for agent, action in action_dict.items()}
        observations, rewards, terminated, truncated, infos = (
            {agent: result[i] for agent, result in results.items()} for i in range(5)
        )
        self.agents = [agent for agent in self.agents if not (terminated.get(agent) or truncated.get(agent))]
        return observations, rewards, *_with_all(terminated, truncated, over=not self.agents), infos

    def close(self) -> None:
        for env in self.envs:
            env.close()


def _with_all(
    terminated: MultiAgentDict, truncated: MultiAgentDict, over: bool
) -> tuple[MultiAgentDict, MultiAgentDict]:
    cut = over and any(truncated.values())
    return {**terminated, "__all__": over and not cut}, {**truncated, "__all__": cut}


class _PettingZoo(MultiAgentEnv):
    def __init__(self, env: Env) -> None:
        self.env = env
        self.agents = self.possible_agents = list(env.possible_agents)
        self.observation_space = gymnasium.spaces.Dict(
            {agent: env.observation_space(agent) for agent in env.possible_agents}
        )
        self.action_space = gymnasium.spaces.Dict({agent: env.action_space(agent) for agent in env.possible_agents})

    def render(self) -> object:
        return self.env.render()

    def close(self) -> None:
        self.env.close()


class ParallelPettingZooEnv(_PettingZoo):
    """A PettingZoo environment whose agents act together."""

    def reset(
        self, *, seed: int | None = None, options: Settings | None = None
    ) -> tuple[MultiAgentDict, MultiAgentDict]:
        """Starts an episode."""
        observations, infos = self.env.reset(seed=seed, options=options)
        return observations, infos

    def step(self, action_dict: MultiAgentDict) -> MultiAgentStep:
        """Takes the actions of all agents."""
        observations, rewards, terminated, truncated, infos = self.env.step(action_dict)
        return observations, rewards, *_with_all(terminated, truncated, over=not self.env.agents), infos


class PettingZooEnv(_PettingZoo):
    """A PettingZoo environment whose agents act in turns."""

    def reset(
        self, *, seed: int | None = None, options: Settings | None = None
    ) -> tuple[MultiAgentDict, MultiAgentDict]:
        """Starts an episode."""
        self.env.reset(seed=seed, options=options)
        return {self.env.agent_selection: self.env.observe(self.env.agent_selection)}, {}

    def step(self, action_dict: MultiAgentDict) -> MultiAgentStep:
        """Takes the action of the agent whose turn it is."""
        self.env.step(action_dict[self.env.agent_selection])
        observations = {}
        rewards = {}
        terminated = {}
        truncated = {}
        infos = {}
        for agent in self.env.agent_iter():
            observations[agent], rewards[agent], terminated[agent], truncated[agent], infos[agent] = self.env.last()
            if not (terminated[agent] or truncated[agent]):
                break
            self.env.step(None)  # an agent that is done leaves by an empty turn
        return observations, rewards, *_with_all(terminated, truncated, over=not self.env.agents), infos
