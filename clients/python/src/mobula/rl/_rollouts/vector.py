"""Gives all environments of a runner the multi-agent interface."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Mapping

import gymnasium
import numpy as np

from mobula._library_api.signatures import read_signature
from mobula.rl._callbacks import tolerant
from mobula.rl._rollouts.multi_agent import MultiAgentEnv
from mobula.rl._types import DEFAULT_AGENT_ID, AgentID, Env, MultiAgentDict, MultiAgentStep, Space, State

_TIME_LIMIT = "TimeLimit.truncated"


class VectorEnv:
    """Copies of an environment, by index.

    They may have Gymnasium's methods or the older ones, whose ``step`` returns four values.
    """

    def __init__(self, make: Callable[[int], Env], count: int) -> None:
        self._make = make
        self.envs = [make(index) for index in range(count)]
        first = self.envs[0]
        if isinstance(first, gymnasium.vector.VectorEnv):
            raise ValueError(
                "env must make one environment, not a vector of them: "
                "num_envs_per_env_runner says how many a runner has"
            )
        if not (hasattr(first, "reset") and hasattr(first, "step")):
            raise ValueError(f"env has created {first!r}, which is not an environment: it has no reset() or no step()")
        self._inner = getattr(first, "unwrapped", first)
        self.is_multi_agent = isinstance(self._inner, MultiAgentEnv)
        self._resets = [tolerant(env.reset) for env in self.envs]

    @property
    def unwrapped(self) -> VectorEnv:
        """The same object, because it has no wrapper."""
        return self

    def get_sub_environments(self) -> list[Env]:
        """Returns the environments."""
        return self.envs

    def spaces(self) -> dict[AgentID, tuple[Space, Space]]:
        """Returns the spaces of each agent's observations and actions.

        It returns None for those that the environment does not declare.
        """
        if not self.is_multi_agent:
            return {
                DEFAULT_AGENT_ID: (
                    getattr(self.envs[0], "observation_space", None),
                    getattr(self.envs[0], "action_space", None),
                )
            }
        agents = self._inner.get_agent_ids() or self.reset(0, None)[0]
        return {
            agent: (self._inner.get_observation_space(agent), self._inner.get_action_space(agent))
            for agent in sorted(agents, key=str)
        }

    def reset(self, index: int, seed: int | None) -> tuple[MultiAgentDict, MultiAgentDict]:
        """Starts an episode, and returns observations and infos."""
        env = self.envs[index]
        if (
            seed is not None
            and callable(getattr(env, "seed", None))
            and "seed" not in read_signature(env.reset).parameters
        ):
            env.seed(seed)  # the older form
        result = self._resets[index](seed=seed, options=None)
        observation, info = result if _has_info(result) else (result, {})
        return (
            (observation, info) if self.is_multi_agent else ({DEFAULT_AGENT_ID: observation}, {DEFAULT_AGENT_ID: info})
        )

    def step(self, index: int, actions: MultiAgentDict) -> MultiAgentStep:
        """Takes a step."""
        result: Env = self.envs[index].step(actions if self.is_multi_agent else actions[DEFAULT_AGENT_ID])
        if not isinstance(result, tuple | list) or len(result) not in (4, 5):
            raise ValueError(f"step() must return (observation, reward, terminated, truncated, info), not {result!r}")
        if len(result) == 4:
            split = _split_dones if self.is_multi_agent else _split_done
            result = (result[0], result[1], *split(result[2], result[3]), result[3])
        observation, reward, terminated, truncated, info = result
        if self.is_multi_agent:
            return observation, reward, terminated, truncated, info
        return (
            {DEFAULT_AGENT_ID: observation},
            {DEFAULT_AGENT_ID: reward},
            {"__all__": terminated},
            {"__all__": truncated},
            {DEFAULT_AGENT_ID: info},
        )

    def get_generator(self, index: int) -> State | None:
        """Returns the state of an environment's ``np_random``, or None if it has not used one."""
        env = self.envs[index]
        generator = getattr(getattr(env, "unwrapped", env), "_np_random", None)
        return dict(generator.bit_generator.state) if isinstance(generator, np.random.Generator) else None

    def set_generator(self, index: int, state: State | None) -> bool:
        """Sets the state of an environment's ``np_random``, and reports whether it could."""
        generator = state and getattr(self.envs[index], "np_random", None)
        if not (
            state
            and isinstance(generator, np.random.Generator)
            and type(generator.bit_generator).__name__ == state["bit_generator"]
        ):
            return False
        generator.bit_generator.state = state
        return True

    def replace(self, index: int) -> None:
        """Replaces an environment with a new instance."""
        with contextlib.suppress(Exception):  # it has failed already
            self.envs[index].close()
        self.envs[index] = self._make(index)
        self._resets[index] = tolerant(self.envs[index].reset)

    def close(self) -> None:
        """Closes the environments."""
        for env in self.envs:
            if hasattr(env, "close"):
                env.close()


def _split_done(done: object, info: object) -> tuple[bool, bool]:
    """Returns "terminated" and "truncated" for the ``done`` of the older ``step``.

    The info says whether a time limit was the reason.
    """
    truncated = bool(done) and isinstance(info, Mapping) and bool(info.get(_TIME_LIMIT))
    return bool(done) and not truncated, truncated


def _split_dones(dones: MultiAgentDict, infos: MultiAgentDict) -> tuple[MultiAgentDict, MultiAgentDict]:
    """Does the same for several agents. The time limit may be noted for each agent, or once for all."""
    over = bool(dones.get("__all__"))
    infos = infos or {}
    terminated = {}
    truncated = {}
    for agent in {*dones, *infos} - {"__all__", _TIME_LIMIT}:
        own, truncated[agent] = _split_done(
            over or dones.get(agent), infos if infos.get(_TIME_LIMIT) else infos.get(agent)
        )
        terminated[agent] = own and bool(dones.get(agent))
    truncated["__all__"] = over and (any(truncated.values()) or bool(infos.get(_TIME_LIMIT)))
    terminated["__all__"] = over and not truncated["__all__"]
    return terminated, truncated


def _has_info(result: object) -> bool:
    """Reports whether ``reset`` has returned an observation and an info.

    The older one returns the observation alone.
    """
    return isinstance(result, tuple) and len(result) == 2 and isinstance(result[1], dict)
