"""Runs the plain methods of a deployment in threads, if RAY_SERVE_RUN_SYNC_IN_THREADPOOL is 1."""

from __future__ import annotations

import asyncio
import contextvars
import functools
import inspect
import os
from collections.abc import AsyncIterator, Callable, Generator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

_THREADS_MAX = 1024
"""Threads start on demand, so ``max_ongoing_requests`` usually limits them first. Beyond this number, calls wait."""
_END = object()


class MethodThreads:
    """The threads of one replica."""

    def __init__(self) -> None:
        enabled = os.environ.get("RAY_SERVE_RUN_SYNC_IN_THREADPOOL") == "1"
        self._pool = ThreadPoolExecutor(_THREADS_MAX, "serve-method") if enabled else None

    def adapt(self, method: Callable[..., Any]) -> Callable[..., Any]:
        """Returns what the event loop calls in place of a method."""
        if self._pool is None or inspect.iscoroutinefunction(method) or inspect.isasyncgenfunction(method):
            return method

        async def call(*args: Any, **kwargs: Any) -> Any:
            context = contextvars.copy_context()
            result = await self._run(context, functools.partial(method, *args, **kwargs))
            if inspect.iscoroutine(result):
                return await result
            return self._items(context, result) if inspect.isgenerator(result) else result

        return call

    async def _items(self, context: contextvars.Context, items: Generator[Any, Any, Any]) -> AsyncIterator[Any]:
        while (item := await self._run(context, lambda: next(items, _END))) is not _END:
            yield item

    async def _run(self, context: contextvars.Context, function: Callable[[], Any]) -> Any:
        running = asyncio.get_running_loop().run_in_executor(self._pool, lambda: context.run(_call, function))
        try:
            return await asyncio.shield(running)
        except asyncio.CancelledError:
            # A thread cannot be interrupted, so the request counts as ongoing until the method returns.
            await asyncio.wait([running])
            raise


def _call(function: Callable[[], Any]) -> Any:
    try:
        return function()
    except StopIteration as e:  # A future rejects this exception, and would never finish.
        raise RuntimeError("the method raised StopIteration") from e
