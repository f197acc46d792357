"""Looks up and creates the user's environments."""

from __future__ import annotations

import pkgutil
from collections.abc import Mapping
from typing import Any

import gymnasium

from mobula.rl._callbacks import tolerant
from mobula.rl._registry import registry
from mobula.rl._types import EnvCreator


class EnvContext(dict[str, Any]):
    """The ``env_config``, with the indices of the environment that is being created.

    Runners count from 1, and 0 is the algorithm's own runner.
    """

    def __init__(
        self,
        env_config: Mapping[str, object] | None,
        worker_index: int = 0,
        vector_index: int = 0,
        num_workers: int = 0,
    ) -> None:
        super().__init__(env_config or {})
        self.worker_index = worker_index
        self.vector_index = vector_index
        self.num_workers = num_workers


def creator_of(env: object) -> EnvCreator:
    """Returns a function that makes the environment of a setting in any process.

    Raises ValueError if the setting names none.
    """
    if env is None:
        return _missing
    if callable(env):
        return _from_callable(env)
    if not isinstance(env, str):
        raise ValueError(
            f'env must be a name such as "CartPole-v1", or a class or function that makes an environment, not {env!r}'
        )
    registered = registry.find("environment", env)
    if registered is not None:
        return _from_callable(registered)
    spec = gymnasium.registry.get(env)
    if spec is None and "." in env and all(part.isidentifier() for part in env.split(".")):
        return _from_callable(pkgutil.resolve_name(env))

    def make(context: EnvContext) -> object:
        try:
            # The spec is sent too, because other processes may not have registered the id.
            return gymnasium.make(spec or env, **context)
        except (gymnasium.error.UnregisteredEnv, gymnasium.error.DeprecatedEnv) as e:
            raise ValueError(
                f"the environment {env!r} was not given to register_env, and Gymnasium says: {e}"
            ) from None

    return make


def _missing(context: EnvContext) -> None:
    raise ValueError("an algorithm without env can compute actions, but not train or evaluate")


def _from_callable(make: EnvCreator) -> EnvCreator:
    return lambda context: tolerant(make)(context)
