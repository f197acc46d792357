"""Gathers single calls into one call with lists."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
import inspect
from collections import deque
from collections.abc import AsyncIterator, Callable, Mapping
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, field, replace
from typing import Any, overload

from mobula._library_api.runtime import process
from mobula._library_api.signatures import read_signature
from mobula.serve import _context
from mobula.serve.config import check_numbers
from mobula.serve.exceptions import RayServeException

_BATCHER = "__serve_batcher__"
_END = object()


@dataclass(frozen=True)
class _Options:
    max_batch_size: int
    batch_wait_timeout_s: float
    max_concurrent_batches: int
    batch_size_fn: Callable[[list[Any]], float] | None

    def __post_init__(self) -> None:
        check_numbers(self, "max_batch_size max_concurrent_batches", least=1, whole=True)
        check_numbers(self, "batch_wait_timeout_s", least=0)


@dataclass(slots=True, eq=False)
class _Caller:
    """One call. Its results are a chain: each future gives a result and the next future."""

    args: tuple[Any, ...]
    kwargs: dict[str, Any]
    arrived: float
    next: asyncio.Future[Any]
    trace: object  # None while tracing is off

    def give(self, result: object) -> None:
        if not self.next.done():
            given = self.next
            if result is not _END:
                self.next = given.get_loop().create_future()
            given.set_result((result, self.next))

    def fail(self, error: BaseException) -> None:
        if not self.next.done():
            self.next.set_exception(error)


@dataclass
class _Line:
    """The calls that may share a batch: those of one instance, for one model, with arguments of one shape."""

    owner: tuple[object, ...]  # self, or nothing for a function
    waiting: deque[_Caller] = field(default_factory=deque)
    news: asyncio.Event = field(default_factory=asyncio.Event)
    workers: set[asyncio.Task[Any] | None] = field(default_factory=set)


@functools.lru_cache(maxsize=256)
def _is_method(function: Callable[..., Any], cls: type) -> bool:
    """Reports whether a batched function is a method or a class method of a class.

    The name of its first parameter does not matter.
    """
    # It identifies a method that another decorator hides.
    place = getattr(function, "__qualname__", "").split(".")[-2:]
    for base in cls.__mro__:
        for name, member in vars(base).items():
            inner = member.__func__ if isinstance(member, classmethod) else member
            if [base.__name__, name] == place or (
                inspect.isfunction(inner) and inspect.unwrap(inner) is inspect.unwrap(function)
            ):
                return not isinstance(member, staticmethod)
    return False


class _Batcher:
    def __init__(self, function: Callable[..., Any], options: _Options) -> None:
        self.options = options
        self._function = function
        self._takes_self = next(iter(read_signature(function).parameters), "") == "self"
        self._lines: dict[object, _Line] = {}  # only while they have calls, so that this can be pickled

    def set_max_batch_size(self, size: int) -> None:
        self.options = replace(self.options, max_batch_size=size)

    def set_batch_wait_timeout_s(self, seconds: float) -> None:
        self.options = replace(self.options, batch_wait_timeout_s=seconds)

    def join(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> _Caller:
        loop = asyncio.get_running_loop()
        model = _context.request.get().model_id
        owned = bool(args) and (
            self._takes_self or _is_method(self._function, args[0] if isinstance(args[0], type) else type(args[0]))
        )
        owner, args = args[:owned], args[owned:]
        key = (loop, *map(id, owner), model, len(args), *sorted(kwargs))
        line = self._lines.get(key) or self._lines.setdefault(key, _Line(owner))
        caller = _Caller(args, kwargs, loop.time(), loop.create_future(), process.tracer and process.tracer.current())
        line.waiting.append(caller)
        if self.options.batch_size_fn or len(line.waiting) >= self.options.max_batch_size:
            line.news.set()
        if len(line.workers) < self.options.max_concurrent_batches:
            # In no request's context: what a batch calls must not be cancelled with one of its callers.
            line.workers.add(loop.create_task(self._work(key, line, model), context=contextvars.Context()))
        return caller

    async def stream(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> AsyncIterator[Any]:
        caller = self.join(args, kwargs)
        try:
            result, following = await caller.next
            while result is not _END:
                yield result
                result, following = await following
        finally:
            caller.next.cancel()

    async def _work(self, key: object, line: _Line, model: str) -> None:
        _context.request.set(_context.Request(model_id=model))
        try:
            while callers := await self._gather(line):
                span = process.tracer.batch([caller.trace for caller in callers]) if process.tracer else None
                error = None
                try:
                    await self._run(line.owner, callers)
                except (Exception, asyncio.CancelledError) as e:
                    error = e
                    for caller in callers:
                        caller.fail(e)
                if span is not None:
                    span.end(error)
                await asyncio.sleep(0)  # the answers leave before a function that never waits begins the next batch
        finally:
            line.workers.discard(asyncio.current_task())
            if not line.workers:
                del self._lines[key]

    async def _gather(self, line: _Line) -> list[_Caller]:
        """Returns a batch when it is full or its first call has waited long enough; none when nobody waits."""
        loop = asyncio.get_running_loop()
        while line.waiting:
            deadline = line.waiting[0].arrived + self.options.batch_wait_timeout_s
            callers, full = self._take(line.waiting)
            if full or not callers or loop.time() >= deadline:
                return callers
            line.waiting.extendleft(reversed(callers))
            line.news.clear()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout_at(deadline):
                    await line.news.wait()
        return []

    def _take(self, waiting: deque[_Caller]) -> tuple[list[_Caller], bool]:
        """Takes the calls that fit into a batch, and reports whether that is full."""
        limit = self.options.max_batch_size
        measure = self.options.batch_size_fn
        callers: list[_Caller] = []
        size = 0.0
        while waiting and size < limit:
            caller = waiting.popleft()
            if caller.next.done():  # cancelled
                continue
            try:
                grown = measure([(*c.args, *c.kwargs.values())[0] for c in (*callers, caller)]) if measure else size + 1
                if grown > limit and not callers:
                    raise RayServeException(
                        f"batch_size_fn gives {grown} for a single call, and max_batch_size is {limit}"
                    )
            except Exception as e:
                caller.fail(e)
                continue
            size = grown
            (waiting.appendleft if size > limit else callers.append)(caller)
        return callers, size >= limit

    async def _run(self, owner: tuple[object, ...], callers: list[_Caller]) -> None:
        args = map(list, zip(*(caller.args for caller in callers), strict=True))
        running = self._function(
            *owner, *args, **{name: [caller.kwargs[name] for caller in callers] for name in callers[0].kwargs}
        )
        if not inspect.isasyncgen(running):
            self._share(await running, callers)
            return
        async with contextlib.aclosing(running):
            async for results in running:
                self._share(results, callers)
                await asyncio.sleep(0)
                if all(caller.next.done() for caller in callers):
                    return
        for caller in callers:
            caller.give(_END)

    def _share(self, results: Any, callers: list[_Caller]) -> None:
        # A loop over a dict or a table gives its keys or its columns, and a set has no order.
        is_sequence = hasattr(results, "__len__") and not (
            isinstance(results, Mapping | AbstractSet) or hasattr(results, "columns")
        )
        count = len(results) if is_sequence else f"a {type(results).__name__}"
        if count != len(callers):
            raise RayServeException(
                f"{self._function.__name__} must give a list of {len(callers)} results for its batch, and gave {count}"
            )
        for caller, result in zip(callers, results, strict=True):
            caller.give(_END if result is StopIteration or result is StopAsyncIteration else result)


@overload
def batch(function: Callable[..., Any], /) -> Callable[..., Any]: ...


@overload
def batch(
    *,
    max_batch_size: int = 10,
    batch_wait_timeout_s: float = 0.01,
    max_concurrent_batches: int = 1,
    batch_size_fn: Callable[[list[Any]], float] | None = None,
) -> Callable[[Callable[..., Any]], Callable[..., Any]]: ...


def batch(
    function: Callable[..., Any] | None = None,
    /,
    *,
    max_batch_size: int = 10,
    batch_wait_timeout_s: float = 0.01,
    max_concurrent_batches: int = 1,
    batch_size_fn: Callable[[list[Any]], float] | None = None,
) -> Callable[..., Any]:
    """Gathers concurrent calls with single values into one call with lists.

    The decorated function gets a list for each parameter, and returns a list with one result for each call. A batch
    runs when it is full, or when its first call has waited for ``batch_wait_timeout_s``.

    If the function yields lists, each caller gets a stream of single values. ``StopIteration`` in such a list ends the
    stream of that caller.

    The decorated function has the methods ``set_max_batch_size`` and ``set_batch_wait_timeout_s``, which change those
    options while it serves.

    Args:
        function: an ``async`` function or method. Without it, the result is a decorator.
        max_batch_size: the size of a full batch. The default is 10.
        batch_wait_timeout_s: how long the first call of a batch waits for further calls. The default is 0.01 seconds.
        max_concurrent_batches: how many batches may run at a time. The default is 1.
        batch_size_fn: a function that gets the first arguments of some calls, and returns the size of their batch,
            such as its number of tokens. By default, the size is the number of calls.

    Raises:
        TypeError: the function is not ``async``.

    Examples:
        Three concurrent calls fill one batch, and start a second one:

        >>> import asyncio
        >>> from mobula import serve
        >>> @serve.batch(max_batch_size=2)
        ... async def length(words):
        ...     print("batch:", words)
        ...     return [len(word) for word in words]
        >>> async def main():
        ...     return await asyncio.gather(length("so"), length("it"), length("goes"))
        >>> asyncio.run(main())
        batch: ['so', 'it']
        batch: ['goes']
        [2, 2, 4]
    """
    options = _Options(max_batch_size, batch_wait_timeout_s, max_concurrent_batches, batch_size_fn)

    def decorate(function: Callable[..., Any]) -> Callable[..., Any]:
        yields = inspect.isasyncgenfunction(function)
        if not yields and not inspect.iscoroutinefunction(function):
            raise TypeError(f"@serve.batch is for an async def, not for {function!r}")
        batcher = _Batcher(function, options)

        async def call(*args: Any, **kwargs: Any) -> Any:
            return (await batcher.join(args, kwargs).next)[0]

        def stream(*args: Any, **kwargs: Any) -> Any:
            return batcher.stream(args, kwargs)

        wrapper = functools.wraps(function)(stream if yields else call)
        vars(wrapper).update(
            {
                _BATCHER: batcher,
                "set_max_batch_size": batcher.set_max_batch_size,
                "set_batch_wait_timeout_s": batcher.set_batch_wait_timeout_s,
            }
        )
        return wrapper

    return decorate if function is None else decorate(function)


def capacity(served: object) -> int:
    """Returns how many calls the batches of a function, or of any method of a class, hold at a time."""
    members = (
        [member for cls in served.__mro__ for member in vars(cls).values()] if inspect.isclass(served) else [served]
    )
    options = [
        vars(member)[_BATCHER].options for member in members if inspect.isfunction(member) and _BATCHER in vars(member)
    ]
    return max((o.max_batch_size * o.max_concurrent_batches for o in options), default=0)
