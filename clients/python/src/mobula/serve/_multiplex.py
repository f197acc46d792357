"""Many models in one deployment: each replica keeps the few that it was last asked for."""

from __future__ import annotations

import asyncio
import contextvars
import functools
import inspect
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar, cast, overload

F = TypeVar("F", bound=Callable[..., Coroutine[Any, Any, object]])


@overload
def multiplexed(func: F, max_num_models_per_replica: int = 3) -> F: ...


@overload
def multiplexed(*, max_num_models_per_replica: int = 3) -> Callable[[F], F]: ...


def multiplexed(func: F | None = None, max_num_models_per_replica: int = 3) -> F | Callable[[F], F]:
    """Caches what an ``async`` function or method loads for a model's id. Beyond the limit (-1: none) the least recently used model is dropped.

    Requests for one model go to one replica while that has room.
    """
    if not isinstance(max_num_models_per_replica, int) or (max_num_models_per_replica < 1 and max_num_models_per_replica != -1):
        raise ValueError(f"max_num_models_per_replica must be a whole number above 0, or -1, not {max_num_models_per_replica!r}")

    def decorate(load: F) -> F:
        if not inspect.iscoroutinefunction(load):
            raise TypeError(f"@serve.multiplexed is for an async def, not for {load!r}")
        models: dict[tuple[object, ...], asyncio.Task[object]] = {}  # the most recently used last

        @functools.wraps(load)
        async def get(*args: Any, **kwargs: Any) -> object:
            *owner, model_id = (*args, *kwargs.values())
            if not isinstance(model_id, str) or not model_id:
                raise ValueError(f"the id of a model must be text, not {model_id!r}: does the request have the header serve_multiplexed_model_id?")
            key = (*map(id, owner), model_id)
            loading = models.pop(key, None)
            if loading is None or (loading.done() and (loading.cancelled() or loading.exception())):
                if len(models) == max_num_models_per_replica:
                    del models[next(iter(models))]
                loading = asyncio.create_task(load(*args, **kwargs), context=contextvars.Context())
            models[key] = loading
            return await asyncio.shield(loading)  # others may wait for it too

        return cast("F", get)

    return decorate if func is None else decorate(func)
