"""A runner in an actor.

Every call includes the function to run and the current weights, so the actor has no state that training depends on. If
its process or its node is lost, the runtime restarts the actor and retries the call.
"""

from __future__ import annotations

import functools
import logging
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Generic, NamedTuple, TypeAlias, TypeVar

import numpy as np

import mobula
from mobula.rl._config import AlgorithmConfig
from mobula.rl._models.blueprint import Blueprint
from mobula.rl._models.policy import Policy, Snapshot
from mobula.rl._rollouts.generators import seed_globals
from mobula.rl._rollouts.runner import EnvRunner, make_envs
from mobula.rl._types import EnvCreator, PolicyID, State

S = TypeVar("S")
T = TypeVar("T")
Handle: TypeAlias = "mobula.ActorHandle[RunnerActor]"

PROBES = "probes"
"""The concurrency group whose thread answers probes. Only runners that may be left out have it."""


class Update(NamedTuple):
    """What has changed in the algorithm since it created its runners."""

    snapshots: Mapping[PolicyID, Snapshot]
    settings: Mapping[str, tuple[int, object]]
    """The version and the value of each setting that has changed."""


@dataclass(frozen=True, slots=True)
class TreeCall(Generic[S, T]):
    """A call of a tree of runners.

    Each runner forwards the call to its children, and combines their results with its own.
    """

    work: Callable[[EnvRunner, S], T]
    combine: Callable[[list[T]], T]
    fan_out: int
    update: mobula.ObjectRef[Update]

    def send(self, shares: Sequence[tuple[Handle, S]]) -> list[mobula.ObjectRef[T]]:
        """Divides runners into branches, and calls the first of each with the rest of it.

        Results keep the order of the shares.
        """
        size = max(1, -(-len(shares) // self.fan_out))
        branches = [shares[start : start + size] for start in range(0, len(shares), size)]
        return [head.branch.remote(self, share, below) for (head, share), *below in branches]


class RunnerActor:
    """The class of the actors."""

    def __init__(
        self,
        config: AlgorithmConfig,
        creator: EnvCreator,
        blueprints: Mapping[PolicyID, Blueprint],
        index: int,
        seed: int,
    ) -> None:
        self._config = config
        self._creator = creator
        self._blueprints = blueprints
        self._index = index
        self._seed = seed
        self._versions: dict[str, int] = {}
        logging.getLogger("mobula.rl").setLevel(config.log_level)

    @functools.cached_property
    def _runner(self) -> EnvRunner:
        # Not made by the constructor, so that an environment's exception reaches the caller as itself and not as the
        # death of an actor.
        again = mobula.get_runtime_context().was_current_actor_reconstructed
        rng = np.random.default_rng(None if again else self._seed)  # the same seed could lead to the same crash
        seed_globals(rng)
        policies = {name: Policy(blueprint, rng) for name, blueprint in self._blueprints.items()}
        envs = make_envs(self._config, self._creator, self._index, self._config.num_envs_per_env_runner)
        return EnvRunner(self._config, envs, policies, self._index, rng)

    def ready(self) -> None:
        """Returns when the actor has its resources and its process."""

    def probe(self) -> None:
        """Shows that the process answers."""

    def call(self, update: Update, work: Callable[..., T], *args: Any) -> T:
        """Returns ``work(runner, *args)``."""
        for setting, (version, value) in update.settings.items():
            # only once, so that a later change of this runner's own settings stays
            if self._versions.get(setting) != version:
                self._config[setting] = value
                self._versions[setting] = version
        for name, snapshot in update.snapshots.items():
            self._runner.policies[name].adopt(snapshot)
        return work(self._runner, *args)

    def branch(self, tree: TreeCall[S, T], share: S, below: Sequence[tuple[Handle, S]]) -> T:
        """Returns the combined results of this runner and those below it."""
        others = tree.send(below)
        return tree.combine([self.call(mobula.get(tree.update), tree.work, share), *mobula.get(others)])

    def get_generators(self) -> State | None:
        """Returns the states of the runner's generators, or None before its first call."""
        return self._runner.get_generators() if "_runner" in vars(self) else None

    def close(self) -> None:
        """Closes the environments."""
        if "_runner" in vars(self):
            self._runner.env.close()
