"""Many models in one deployment: each replica keeps the few that it was last asked for."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
import gc
import inspect
import weakref
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar, cast, overload

from mobula.serve import _context, _logs

F = TypeVar("F", bound=Callable[..., Coroutine[Any, Any, object]])

_IN_USE_S = 60
"""How long an eviction waits for the requests that use the model.

One of them might itself be waiting for the request that needs the room.
"""


class _Entry:
    """A model from the first request for it until it is evicted."""

    def __init__(self, load: Callable[[_Entry], Coroutine[Any, Any, None]]) -> None:
        self.model: object = None
        self.users: set[asyncio.Task[Any]] = set()  # the tasks of the requests that have asked for the model
        self.unused = asyncio.Event()
        self.unused.set()
        self.loading = asyncio.create_task(load(self), context=contextvars.Context())

    def acquire(self, task: asyncio.Task[Any]) -> None:
        """Marks the model as in use until the task finishes or releases it."""
        self.users.add(task)
        self.unused.clear()
        task.add_done_callback(self.release)

    def release(self, task: asyncio.Task[Any]) -> None:
        task.remove_done_callback(self.release)
        self.users.discard(task)
        if not self.users:
            self.unused.set()

    async def unload(self) -> None:
        """Drops the model when it has loaded and its requests have finished."""
        await asyncio.wait([self.loading])
        try:
            await asyncio.wait_for(self.unused.wait(), _IN_USE_S)
        except TimeoutError:
            _logs.logger.warning(
                "An evicted model is still in use after %d s. Loading the next model exceeds the limit.", _IN_USE_S
            )
        # Python would not await it.
        if inspect.iscoroutinefunction(destructor := getattr(self.model, "__del__", None)):
            try:
                await destructor()
            except Exception:
                _logs.logger.exception("unloading a model failed")
        del destructor
        remaining = None
        with contextlib.suppress(TypeError):  # Some types have no weak references.
            remaining = weakref.ref(self.model)
        self.model = None
        if remaining is not None and remaining() is not None:  # It may be part of a reference cycle.
            gc.collect()


class _Cache:
    """The models of one loading function."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._entries: dict[object, _Entry] = {}  # the most recently used last
        self._resident: set[_Entry] = set()  # the entries that are loading, loaded or being evicted
        self._admission = asyncio.Lock()  # lets one entry at a time make room, in the order of arrival

    async def get(self, key: object, load: Callable[[], Coroutine[Any, Any, object]]) -> object:
        """Returns a model, and loads it if necessary."""
        entry = self._entries.pop(key, None) or _Entry(functools.partial(self._load, key, load))
        self._entries[key] = entry
        task = asyncio.current_task()
        assert task is not None
        for earlier in self._resident:  # A task that waits holds no other model, so two requests cannot deadlock.
            earlier.release(task)
        entry.acquire(task)
        try:
            await asyncio.shield(entry.loading)  # Other requests may wait for it too.
            return entry.model
        finally:
            if not any(_context.request.get()):  # Outside a request the task may never finish.
                entry.release(task)

    async def _load(self, key: object, load: Callable[[], Coroutine[Any, Any, object]], entry: _Entry) -> None:
        try:
            async with self._admission:
                if len(self._resident) == self._limit:
                    await self._evict()
                self._resident.add(entry)
            entry.model = await load()
        except BaseException:
            self._resident.discard(entry)
            if self._entries.get(key) is entry:
                del self._entries[key]
            raise

    async def _evict(self) -> None:
        """Evicts the least recently used model. It prefers a model that no request uses."""
        candidates = [key for key, entry in self._entries.items() if entry in self._resident]
        entry = self._entries.pop(min(candidates, key=lambda key: bool(self._entries[key].users)))
        await entry.unload()
        self._resident.discard(entry)


@overload
def multiplexed(func: F, max_num_models_per_replica: int = 3) -> F: ...


@overload
def multiplexed(*, max_num_models_per_replica: int = 3) -> Callable[[F], F]: ...


def multiplexed(func: F | None = None, max_num_models_per_replica: int = 3) -> F | Callable[[F], F]:
    """Caches the models that an ``async`` function or method loads by id.

    At the limit, the least recently used model is evicted. Requests for the same model go to the same replica while
    that replica has capacity.

    Models that are loading, or that a request still uses, count towards the limit. A request for another model may
    therefore have to wait.

    A running request uses only the model that it asked for last. An eviction waits for its model to finish loading, and
    then for up to a minute while requests still use it.

    Args:
        func: an ``async`` function or method that takes a model's id, and returns the model. Without it, the result is
            a decorator.
        max_num_models_per_replica: how many models each replica keeps, or -1 for no limit. The default is 3.

    Raises:
        TypeError: the function is not ``async``.
        ValueError: the limit is neither a whole number above 0 nor -1.

    Examples:
        >>> from mobula import serve
        >>> @serve.deployment
        ... class Models:
        ...     @serve.multiplexed(max_num_models_per_replica=2)
        ...     async def load(self, model_id):
        ...         print("loading", model_id)
        ...         return {"upper": str.upper, "title": str.title}[model_id]
        ...
        ...     async def __call__(self, text):
        ...         model = await self.load(serve.get_multiplexed_model_id())
        ...         return model(text)
        >>> handle = serve.run(Models.bind(), _local_testing_mode=True)
        >>> upper = handle.options(multiplexed_model_id="upper")
        >>> upper.remote("first").result()
        loading upper
        'FIRST'
        >>> upper.remote("second").result()
        'SECOND'
    """
    if not isinstance(max_num_models_per_replica, int) or (
        max_num_models_per_replica < 1 and max_num_models_per_replica != -1
    ):
        raise ValueError(
            f"max_num_models_per_replica must be a whole number above 0, or -1, not {max_num_models_per_replica!r}"
        )

    def decorate(load: F) -> F:
        if not inspect.iscoroutinefunction(load):
            raise TypeError(f"@serve.multiplexed is for an async def, not for {load!r}")
        cache = _Cache(max_num_models_per_replica)

        @functools.wraps(load)
        async def get(*args: Any, **kwargs: Any) -> object:
            *owner, model_id = (*args, *kwargs.values())
            if not isinstance(model_id, str) or not model_id:
                raise ValueError(
                    f"the id of a model must be text, not {model_id!r}: "
                    "does the request have the header serve_multiplexed_model_id?"
                )
            return await cache.get((*map(id, owner), model_id), functools.partial(load, *args, **kwargs))

        return cast("F", get)

    return decorate if func is None else decorate(func)
