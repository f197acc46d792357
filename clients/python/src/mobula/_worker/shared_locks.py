"""Lets the concurrency groups of an async actor share asyncio's locks, events, conditions, semaphores and queues.

Each group has its own event loop and thread, but those objects expect one loop on one thread. In the process of such an
actor, `install` therefore makes two changes to their classes:

* An object is not bound to one group's loop. Each waiter gets a future of its own loop, which any group can complete.
* Their methods hold one mutex, except while they are suspended. They are then as atomic as they are within one loop.
"""

from __future__ import annotations

import asyncio
import asyncio.mixins
import functools
import inspect
import os
import threading
import types
from collections.abc import Callable, Coroutine, Generator
from typing import Any

_METHODS: dict[type, tuple[str, ...]] = {
    asyncio.Lock: ("acquire", "release"),
    asyncio.Event: ("wait", "set", "clear"),
    asyncio.Condition: ("wait", "notify", "notify_all"),
    asyncio.Semaphore: ("acquire", "release", "locked"),
    asyncio.BoundedSemaphore: ("release",),
    asyncio.Queue: ("put", "put_nowait", "get", "get_nowait", "task_done", "join", "shutdown"),
}

_mutex = threading.RLock()


class _Waiter(asyncio.Future[Any]):
    """A future that is not cancelled between another group's check that it is pending and that group's result."""

    def cancel(self, msg: Any = None) -> bool:
        with _mutex:
            return super().cancel(msg)


class SharingLoop:
    """The base of the event loops that share these objects."""

    def create_future(self: Any) -> asyncio.Future[Any]:
        return _Waiter(loop=self)


@functools.cache
def install() -> None:
    """Changes asyncio's classes in this process. Call it before the actor creates any of their instances."""
    mixin: Any = asyncio.mixins._LoopBoundMixin
    bound_loop = mixin._get_loop

    def get_loop(self: object) -> Any:
        loop = asyncio._get_running_loop()
        return loop if issubclass(type(loop), SharingLoop) else bound_loop(self)

    mixin._get_loop = get_loop
    for cls, names in _METHODS.items():
        for name in names:
            if hasattr(cls, name):  # Queue.shutdown needs Python 3.13.
                setattr(cls, name, _atomic(getattr(cls, name)))
    os.register_at_fork(after_in_child=_renew_mutex)


def _renew_mutex() -> None:
    """Replaces the mutex in a forked child, where the thread that may have held it does not exist."""
    global _mutex
    _mutex = threading.RLock()


def _atomic(method: Callable[..., Any]) -> Callable[..., Any]:
    def plain(*args: Any, **kwargs: Any) -> Any:
        with _mutex:
            return method(*args, **kwargs)

    async def suspending(*args: Any, **kwargs: Any) -> Any:
        return await _steps(method(*args, **kwargs))

    return functools.wraps(method)(suspending if inspect.iscoroutinefunction(method) else plain)


@types.coroutine
def _steps(coroutine: Coroutine[Any, Any, Any]) -> Generator[Any, Any, Any]:
    """Awaits a coroutine, and holds the mutex whenever that coroutine runs."""
    resume = functools.partial(coroutine.send, None)
    while True:
        try:
            with _mutex:
                awaited = resume()
        except StopIteration as stop:
            return stop.value
        try:
            resume = functools.partial(coroutine.send, (yield awaited))
        except BaseException as e:  # such as a cancellation, which the coroutine must handle
            resume = functools.partial(coroutine.throw, e)
