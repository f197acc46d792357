"""A runner samples episodes. For each step, it calls each network once for all its environments."""

from __future__ import annotations

import copy
import logging
import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import TypeVar

import numpy as np

from mobula.rl._callbacks import Hooks, tolerant
from mobula.rl._config import AlgorithmConfig
from mobula.rl._metrics import Report
from mobula.rl._models.module import RLModule
from mobula.rl._models.policy import Policy
from mobula.rl._rollouts.envs import EnvContext
from mobula.rl._rollouts.episode import Episode
from mobula.rl._rollouts.generators import get_globals, set_globals
from mobula.rl._rollouts.trajectory import Track, Trajectory
from mobula.rl._rollouts.vector import VectorEnv
from mobula.rl._types import DEFAULT_POLICY_ID, AgentID, Array, Env, EnvCreator, MultiAgentDict, PolicyID, State

T = TypeVar("T")

EPISODE_STEPS_MAX = 1_000_000  # limits.md: episodeSteps
"""Without a horizon, an episode that must finish counts as endless after this many steps."""
FAILURES_MAX = 100
"""The limit on consecutive restarts of environments without a finished episode."""

_logger = logging.getLogger("mobula.rl")


@dataclass(frozen=True, slots=True)
class Rollout:
    """The data that a runner has sampled."""

    trajectories: list[Trajectory]
    report: Report


def make_envs(config: AlgorithmConfig, creator: EnvCreator, runner: int, count: int) -> VectorEnv:
    """Returns new environments for a runner."""
    return VectorEnv(lambda index: creator(EnvContext(config.env_config, runner, index, config.num_env_runners)), count)


class EnvRunner:
    """Environments and the policies that act in them. Episodes continue from one ``sample`` to the next."""

    def __init__(
        self,
        config: AlgorithmConfig,
        env: VectorEnv,
        policies: Mapping[PolicyID, Policy],
        index: int,
        rng: np.random.Generator,
    ) -> None:
        self.config = config
        self.env = env
        self.policies = policies
        self.worker_index = index
        self.kept: Array | None = None
        """A large array that the algorithm uses here at every call."""
        self._hooks = Hooks(config.callbacks_class, config.callback_functions)
        self._remembers = any(f"on_episode_{event}" in self._hooks for event in ("start", "step", "end"))
        self._read_mapping()
        self._episodes: dict[int, Episode] = {}  # the unfinished episodes, by environment
        self._played = Rollout([], Report())
        self._failures = 0
        self._rng = rng
        self._unseeded: set[int] = set()  # the environments whose next reset gets a seed from _rng
        self._restart_seeds: dict[int, int] = {}  # for the environments whose generators could not be restored
        if config.seed is not None:  # otherwise an environment keeps the seed that it gave itself
            self.seed(rng)
        context = EnvContext(config.env_config, index, 0, config.num_env_runners)
        self._hooks.call(
            "on_environment_created",
            env_runner=self,
            env=env,
            env_context=context,
            metrics_logger=self._played.report.logged,
        )

    def seed(self, rng: np.random.Generator) -> None:
        """Makes the next episode of each environment start with a seed from this generator."""
        self._rng, self._unseeded = rng, set(range(len(self.env.envs)))

    def get_generators(self) -> State:
        """Returns the states of the random generators for later episodes.

        Runner 0 shares its generators with the algorithm, except its environments'.
        """
        envs = [self.env.get_generator(index) for index in range(len(self.env.envs))]
        own = {"rng": self._rng.bit_generator.state, "globals": get_globals()} if self.worker_index else {}
        return {"envs": envs, "unseeded": sorted(self._unseeded), **own}

    def set_generators(self, state: State | None) -> None:
        """Drops unfinished episodes and continues from these states.

        It ignores states that come from a runner with other settings.
        """
        if state is None or len(state["envs"]) != len(self.env.envs) or ("rng" in state) != bool(self.worker_index):
            return
        self.forget()
        if self.worker_index:
            self._rng.bit_generator.state = state["rng"]
            set_globals(state["globals"])
        seeds = copy.deepcopy(self._rng).integers(1 << 31, size=len(self.env.envs)).tolist()
        self._restart_seeds = {
            index: seeds[index] for index, env in enumerate(state["envs"]) if not self.env.set_generator(index, env)
        }
        self._unseeded = set(state["unseeded"])

    def sample(self, steps: int, overlap: int = 0) -> Rollout:
        """Samples ``steps`` steps in each environment, or at least that many with "complete_episodes".

        See ``Track.cut`` for ``overlap``.
        """
        for _ in range(steps):
            self._step(range(len(self.env.envs)))
        while self.config.batch_mode == "complete_episodes" and self._episodes:
            self._step_to_end(list(self._episodes))
        for episode in self._episodes.values():
            for track in episode.tracks.values():
                self._played.trajectories.extend(track.cut(overlap))
        return self._hand_over()

    def play(self, episodes: int) -> Rollout:
        """Runs this many new episodes.

        Every started episode is finished, because keeping only the first to finish would favour short ones.
        """
        self.forget()
        while (missing := episodes - self._played.report.episodes) > 0:
            idle = [index for index in range(len(self.env.envs)) if index not in self._episodes]
            self._step_to_end([*self._episodes, *idle][:missing])
        return self._hand_over()

    def forget(self) -> None:
        """Drops unfinished episodes, and the steps that have not been returned."""
        self._episodes.clear()
        self._played = Rollout([], Report(logged=self._played.report.logged))

    def foreach_env(self, func: Callable[[Env], T]) -> list[T]:
        """Returns the result of a function for each environment."""
        return [func(env) for env in self.env.envs]

    def get_policy(self, policy_id: PolicyID = DEFAULT_POLICY_ID) -> Policy:
        """Returns a policy."""
        return self.policies[policy_id]

    @property
    def module(self) -> RLModule | dict[PolicyID, RLModule]:
        """The policy as a module; with several agents, all of them by name."""
        modules = {name: RLModule(policy) for name, policy in self.policies.items()}
        return modules if self.env.is_multi_agent else next(iter(modules.values()))

    def _hand_over(self) -> Rollout:
        played, self._played = self._played, Rollout([], Report())
        return played

    def _step_to_end(self, indices: Sequence[int]) -> None:
        self._step(indices)
        if not self.config.horizon and any(episode.length >= EPISODE_STEPS_MAX for episode in self._episodes.values()):
            raise RuntimeError(
                f"an episode has not ended after {EPISODE_STEPS_MAX:,} steps: set horizon, "
                "or have the environment truncate it"
            )

    def _step(self, indices: Sequence[int]) -> None:
        try:
            for index in indices:
                while index not in self._episodes:
                    self._begin(index)
            for index, actions in self._decide(indices).items():
                self._advance(index, actions)
        except BaseException:  # This includes Ctrl-C, because an episode cannot continue after a partial step.
            self.forget()
            raise

    def _begin(self, index: int) -> None:
        restart_seed = self._restart_seeds.pop(index, None)
        try:
            observations, infos = self.env.reset(
                index, int(self._rng.integers(1 << 31)) if index in self._unseeded else restart_seed
            )
        except Exception as error:
            self._recover(index, error)
            return
        self._unseeded.discard(index)
        episode = self._episodes[index] = Episode(int(self._rng.integers(1 << 63)))
        self._observe(episode, observations)
        if self._remembers:
            episode.remember(observations=observations, infos=infos)
            self._announce("on_episode_start", index)

    def _decide(self, indices: Sequence[int]) -> dict[int, MultiAgentDict]:
        """Returns the actions for each environment."""
        waiting: dict[PolicyID, list[tuple[int, AgentID, Track]]] = {}
        for index in indices:
            for agent, track in self._episodes[index].tracks.items():
                if track.must_act:
                    waiting.setdefault(track.policy, []).append((index, agent, track))
        decided: dict[int, MultiAgentDict] = {index: {} for index in indices}
        for name, agents in waiting.items():
            policy = self.policies[name]
            actions, outputs = policy.act(
                np.array([track.observations[-1] for _, _, track in agents]), self.config.explore
            )
            for row, (index, agent, track) in enumerate(agents):
                track.act(actions[row], outputs[row])
                decided[index][agent] = policy.distribution.decode(actions[row])
        return decided

    def _advance(self, index: int, actions: MultiAgentDict) -> None:
        try:
            observations, rewards, terminated, truncated, infos = self.env.step(index, actions)
        except Exception as error:
            self._recover(index, error)
            return
        if self.config.render_env:
            self.env.envs[index].render()
        episode = self._episodes[index]
        report = self._played.report
        episode.length += 1
        report.steps += 1
        report.agent_steps += len(actions)
        episode.is_terminated = bool(terminated.get("__all__"))
        episode.is_truncated = bool(truncated.get("__all__")) or episode.length == self.config.horizon
        self._reward(episode, rewards)
        self._observe(episode, observations)
        for agent in list(episode.tracks):
            if episode.is_done or terminated.get(agent) or truncated.get(agent):
                final = bool(terminated.get(agent)) or (episode.is_terminated and not truncated.get(agent))
                self._played.trajectories.extend(episode.tracks.pop(agent).end(final))
        if self._remembers:
            episode.remember(observations=observations, actions=actions, rewards=rewards, infos=infos)
            self._announce("on_episode_step", index)
        if episode.is_done:
            self._announce("on_episode_end", index)
            report.episodes += 1
            report.outcomes.append(self._episodes.pop(index).outcome())
            self._failures = 0

    def _reward(self, episode: Episode, rewards: MultiAgentDict) -> None:
        clip = self.config.clip_rewards
        for agent, given in rewards.items():
            reward = float(given.item() if isinstance(given, np.ndarray) else given)
            if not math.isfinite(reward):
                raise ValueError(f"the environment gave the reward {reward} at step {episode.length} of an episode")
            episode.returns[agent] += reward
            if clip:
                reward = float(np.sign(reward)) if clip is True else max(-clip, min(clip, reward))
            track = episode.tracks.get(agent)
            if track is not None and track.rewards:
                track.rewards[-1] += reward

    def _observe(self, episode: Episode, observations: MultiAgentDict) -> None:
        for agent, observation in observations.items():
            if agent not in episode.policies:
                if self._mapping is not self.config.policy_mapping_fn:
                    self._read_mapping()
                name = episode.policies[agent] = self._choose_policy(agent, episode, worker=self)
                if name not in self.policies:
                    raise ValueError(
                        f"policy_mapping_fn gave {name!r} for the agent {agent!r}, "
                        f"and the policies are {list(self.policies)}"
                    )
                episode.tracks[agent] = Track(name)
            if (track := episode.tracks.get(agent)) is not None:
                track.observations.append(self.policies[track.policy].encoder.encode(observation))

    def _read_mapping(self) -> None:
        self._mapping = self.config.policy_mapping_fn
        self._choose_policy = tolerant(self._mapping or (lambda: next(iter(self.policies))))

    def _recover(self, index: int, error: Exception) -> None:
        """Replaces an environment that has raised, or else raises its error."""
        self._failures += 1
        if not self.config.restart_failed_sub_environments or self._failures > FAILURES_MAX:
            raise error
        _logger.warning("environment %d of runner %d is created again after %r", index, self.worker_index, error)
        self._episodes.pop(index, None)
        if self.config.seed is not None:
            self._unseeded.add(index)
        self.env.replace(index)

    def _announce(self, event: str, index: int) -> None:
        if event in self._hooks:
            today = {
                "env_runner": self,
                "env": self.env,
                "rl_module": self.module,
                "metrics_logger": self._played.report.logged,
            }
            self._hooks.call(
                event,
                episode=self._episodes[index],
                env_index=index,
                worker=self,
                base_env=self.env,
                policies=self.policies,
                **today,
            )
