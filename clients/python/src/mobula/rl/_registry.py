"""Algorithms, environments and models by name.

The driver also stores its registrations in an actor of the job. Trials and tasks ask that actor for unknown names.
"""

from __future__ import annotations

import pickle
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Literal, TypeAlias

import mobula
from mobula._library_api import pickling
from mobula._library_api.ray_options import unsupported
from mobula._library_api.runtime import process
from mobula.rl._types import EnvCreator

if TYPE_CHECKING:
    from mobula.rl._algorithm import Algorithm

ALGORITHMS = ("A3C", "DQN", "ES", "PPO")

_Kind: TypeAlias = Literal["environment", "model"]
_Key: TypeAlias = tuple[_Kind, str]


def algorithm_class(name: str) -> type[Algorithm]:
    """Returns the algorithm called "PPO", "DQN", "A3C" or "ES". Raises ValueError for any other name."""
    from mobula import rl

    if name not in ALGORITHMS:
        raise unsupported(f"the algorithm {name!r}", f"mobula.rl has {', '.join(ALGORITHMS)}")
    found: type[Algorithm] = getattr(rl, name)
    return found


def register_env(name: str, env_creator: EnvCreator) -> None:
    """Registers a function that creates an environment from its ``env_config``.

    A name that the driver registers, before or after ``init``, is available to all tasks and trials of its job.

    Examples:
        >>> import gymnasium
        >>> from mobula import rl
        >>> rl.register_env("short", lambda config: gymnasium.make("CartPole-v1", max_episode_steps=config["steps"]))
        >>> algorithm = rl.PPOConfig(env="short", env_config={"steps": 5}, num_env_runners=0).build_algo()
        >>> algorithm.evaluate()["env_runners"]["episode_len_mean"]
        5.0
    """
    registry.add("environment", name, env_creator)


def register_model(model_name: str, model_class: type) -> None:
    """Registers a class for the setting ``model={"custom_model": name}``, as ``register_env`` does for environments."""
    registry.add("model", model_name, model_class)


class _RegistryActor:
    """Stores the registrations of a job. Entries stay pickled, so that the actor imports nothing."""

    def __init__(self) -> None:
        self._entries: dict[_Key, bytes] = {}

    def put(self, entries: dict[_Key, bytes]) -> None:
        self._entries.update(entries)

    def get(self, key: _Key) -> bytes | None:
        return self._entries.get(key)


_Shelf = _RegistryActor  # Earlier versions pickled the class under this name.


class _Registry:
    """The registrations of this process."""

    def __init__(self) -> None:
        self._makers: dict[_Key, Callable[..., Any]] = {}
        self._pickled: dict[_Key, bytes] = {}
        self._actor: Any = None  # the handle keeps the actor alive
        process.on_open.append(lambda: self._share(self._pickled))

    def add(self, kind: _Kind, name: str, maker: Callable[..., Any]) -> None:
        if not callable(maker):
            raise TypeError(
                f"the {kind} {name!r} must be registered as a function or a class that makes it, not as {maker!r}"
            )
        pickled = self._pickled[kind, name] = pickling.dumps(maker)
        self._makers[kind, name] = maker
        if mobula.is_initialized() and process.worker is None:  # an actor that a trial made would end with that trial
            self._share({(kind, name): pickled})

    def find(self, kind: _Kind, name: str) -> Callable[..., Any] | None:
        if (kind, name) in self._makers or not mobula.is_initialized():
            return self._makers.get((kind, name))
        try:
            actor = mobula.get_actor(mobula.get_runtime_context().get_job_id(), namespace=__name__)
        except ValueError:  # the job has registered nothing
            return None
        pickled = mobula.get(actor.get.remote((kind, name)))
        return None if pickled is None else pickle.loads(pickled)

    def _share(self, entries: dict[_Key, bytes]) -> None:
        if not entries:
            return
        from mobula._library_api.capacity import node_for_helpers
        from mobula.util.scheduling_strategies import NodeAffinitySchedulingStrategy

        context = mobula.get_runtime_context()
        there = NodeAffinitySchedulingStrategy(node_for_helpers(), soft=False)
        actor_class = mobula.remote(_RegistryActor).options(
            name=context.get_job_id(), namespace=__name__, get_if_exists=True, num_cpus=0, scheduling_strategy=there
        )
        self._actor = actor_class.remote()
        mobula.get(self._actor.put.remote(entries))


registry = _Registry()
