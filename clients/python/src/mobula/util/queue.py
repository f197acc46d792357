"""A first-in, first-out queue that tasks, actors and drivers share.

No item is lost if a waiting reader is interrupted or dies. The queue's actor never sends an item to a waiting reader.
It notifies the reader, which then fetches the item, and it skips a reader that has not done so within a second. If a
reader is interrupted while an item is on its way, the item returns to its place.
"""

from __future__ import annotations

import asyncio
import os
import time
from bisect import insort
from collections import OrderedDict, deque
from collections.abc import Iterable
from operator import index, itemgetter
from queue import Empty as _Empty
from queue import Full as _Full
from typing import Any, TypeVar

import mobula

__all__ = ["Empty", "Full", "Queue"]

T = TypeVar("T")

_COME_S = 1.0
"""How long an item stays reserved for a reader that has been notified."""

_CALLS_MAX = 100_000
"""How many calls may wait at a queue at once."""


class Empty(_Empty):
    """The queue has too few items, and the call was non-blocking or timed out."""


class Full(_Full):
    """The queue has no room, and the call was non-blocking or timed out."""


class Queue:
    """A queue with the interfaces of ``asyncio.Queue`` and ``queue.Queue``. An actor stores its items.

    You can pass it to tasks and actors, and all copies refer to the same queue. Its actor stops when no copy is left,
    or at ``shutdown``.

    A ``get`` takes no item if it is abandoned by a timeout, a cancellation, Ctrl-C or the death of its process. An
    abandoned ``put`` adds no item, unless a reader has already taken that item.

    Args:
        maxsize: the maximum number of items. 0 or less means no limit. The default is 0.
        actor_options: the options of the actor, such as ``{"num_cpus": 1, "name": "jobs"}``.

    Examples:
        >>> import mobula
        >>> from mobula.util.queue import Queue
        >>> @mobula.remote
        ... def produce(queue):
        ...     for word in ("one", "two"):
        ...         queue.put(word)
        >>> queue = Queue(maxsize=10)
        >>> done = produce.remote(queue)
        >>> queue.get(), queue.get()
        ('one', 'two')
    """

    def __init__(self, maxsize: int = 0, actor_options: dict[str, Any] | None = None) -> None:
        self.maxsize = maxsize
        options: dict[str, Any] = {"max_concurrency": _CALLS_MAX, **(actor_options or {})}
        self.actor: Any = mobula.remote(_QueueActor).options(**options).remote(maxsize)

    @property
    def _open(self) -> Any:
        """The actor. Raises ActorDiedError when this queue was shut down."""
        if self.actor is None:
            raise mobula.exceptions.ActorDiedError("The queue was shut down: it no longer accepts or returns items.")
        return self.actor

    def __len__(self) -> int:
        return self.size()

    def size(self) -> int:
        """Returns the number of items."""
        size: int = mobula.get(self._open.qsize.remote())
        return size

    def qsize(self) -> int:
        """Returns the number of items."""
        return self.size()

    def empty(self) -> bool:
        """Reports whether there is no item."""
        empty: bool = mobula.get(self._open.empty.remote())
        return empty

    def full(self) -> bool:
        """Reports whether there is no room."""
        full: bool = mobula.get(self._open.full.remote())
        return full

    def put(self, item: Any, block: bool = True, timeout: float | None = None) -> None:
        """Adds an item.

        Args:
            item: the item.
            block: whether to wait for room. The default is True.
            timeout: the most seconds to wait. By default, there is no limit.

        Raises:
            Full: there is no room, and ``block`` is False or the timeout has passed.
        """
        with _Call(self._open) as call:
            call.add(item, _limit(block, timeout))
            call.wait()

    async def put_async(self, item: Any, block: bool = True, timeout: float | None = None) -> None:
        """Like ``put``, for coroutines."""
        with _Call(self._open) as call:
            await call.add(item, _limit(block, timeout))

    def get(self, block: bool = True, timeout: float | None = None) -> Any:
        """Takes the oldest item.

        Args:
            block: whether to wait for an item. The default is True.
            timeout: the most seconds to wait. By default, there is no limit.

        Raises:
            Empty: there is no item, and ``block`` is False or the timeout has passed.

        Examples:
            >>> from mobula.util.queue import Empty, Queue
            >>> try:
            ...     Queue().get(timeout=0.1)
            ... except Empty:
            ...     print("nothing arrived")
            nothing arrived
        """
        limit = _limit(block, timeout)
        with _Call(self._open) as call:
            call.take(limit)
            while (taken := call.wait()) is None:
                call.take(limit)
            return taken[1]

    async def get_async(self, block: bool = True, timeout: float | None = None) -> Any:
        """Like ``get``, for coroutines."""
        limit = _limit(block, timeout)
        with _Call(self._open) as call:
            while (taken := await call.take(limit)) is None:
                continue
            return taken[1]

    def put_nowait(self, item: Any) -> None:
        """Adds an item without waiting. Raises ``Full``."""
        self.put(item, block=False)

    def put_nowait_batch(self, items: Iterable[Any]) -> None:
        """Adds all items or none, without waiting.

        Raises ``Full`` if they do not fit, and ``TypeError`` if ``items`` is not iterable.
        """
        if not isinstance(items, Iterable):
            raise TypeError("Argument 'items' must be an Iterable")
        mobula.get(self._open.put_nowait_batch.remote(list(items)))

    def get_nowait(self) -> Any:
        """Takes the oldest item without waiting. Raises ``Empty``."""
        return self.get(block=False)

    def get_nowait_batch(self, num_items: int) -> list[Any]:
        """Takes the given number of items without waiting. If there are too few, takes none and raises ``Empty``."""
        if not isinstance(num_items, int):
            raise TypeError("Argument 'num_items' must be an int")
        if num_items < 0:
            raise ValueError("'num_items' must be nonnegative")
        with _Call(self._open) as call:
            call.take_many(num_items)
            return [item for _, item in call.wait()]

    def put_batch(self, items: Iterable[Any], block: bool = True, timeout: float | None = None) -> None:
        """Adds all items or none, waiting for room for all of them up to ``timeout`` seconds if ``block``.

        It takes one call of the actor, however many items there are. Raises ``Full``, or ``ValueError`` if there are
        more than ``maxsize`` items.
        """
        with _Call(self._open) as call:
            call.add_many(self._fitting(items), _limit(block, timeout))
            call.wait()

    async def put_batch_async(self, items: Iterable[Any], block: bool = True, timeout: float | None = None) -> None:
        """Like ``put_batch``, for coroutines."""
        with _Call(self._open) as call:
            await call.add_many(self._fitting(items), _limit(block, timeout))

    def _fitting(self, items: Iterable[Any]) -> list[Any]:
        batch = list(items)
        if 0 < self.maxsize < len(batch):
            raise ValueError(f"a batch of {len(batch)} items can never fit into a queue with maxsize {self.maxsize}")
        return batch

    def get_batch(self, max_items: int, block: bool = True, timeout: float | None = None) -> list[Any]:
        """Takes the oldest items, at least one and at most ``max_items``.

        It waits for the first item up to ``timeout`` seconds if ``block``, and never for further items. Raises
        ``Empty``.

        Examples:
            >>> from mobula.util.queue import Queue
            >>> queue = Queue()
            >>> queue.put_batch(range(5))
            >>> queue.get_batch(3), queue.get_batch(3)
            ([0, 1, 2], [3, 4])
        """
        limit, most = _limit(block, timeout), _count(max_items)
        with _Call(self._open) as call:
            call.take_some(most, limit)
            while (taken := call.wait()) is None:
                call.take_some(most, limit)
            return [item for _, item in taken]

    async def get_batch_async(self, max_items: int, block: bool = True, timeout: float | None = None) -> list[Any]:
        """Like ``get_batch``, for coroutines."""
        limit, most = _limit(block, timeout), _count(max_items)
        with _Call(self._open) as call:
            while (taken := await call.take_some(most, limit)) is None:
                continue
            return [item for _, item in taken]

    def shutdown(self, force: bool = False, grace_period_s: int = 5) -> None:
        """Stops the queue's actor.

        Pending calls get up to ``grace_period_s`` seconds to finish. With ``force``, the actor is killed immediately.
        """
        if self.actor is None:
            return
        if not force:
            done = self.actor.__ray_terminate__.remote()
            _, waiting = mobula.wait([done], timeout=grace_period_s)
            force = bool(waiting)
        if force:
            mobula.kill(self.actor, no_restart=True)
        self.actor = None


def _limit(block: bool, timeout: float | None) -> float | None:
    """Returns how many seconds a call may wait. Raises ValueError for a negative timeout."""
    if not block:
        return 0
    if timeout is not None and timeout < 0:
        raise ValueError("'timeout' must be a non-negative number")
    return timeout


def _count(max_items: int) -> int:
    """Returns the size of a batch. Raises TypeError or ValueError unless it is a positive whole number."""
    if index(max_items) < 1:
        raise ValueError(f"max_items must be at least 1, not {max_items}")
    return index(max_items)


class _Call:
    """A call of the queue's actor that is undone if the caller is interrupted.

    A coroutine is interrupted by an error that is not an Exception. In a thread, a signal handler may raise any error,
    so every error during the wait counts as an interruption.
    """

    def __init__(self, actor: Any) -> None:
        self._actor = actor
        self._name = os.urandom(8)  # identifies the call to the actor
        self._begun = time.monotonic()
        self._ref: Any = None
        self._waits = False

    def __enter__(self) -> _Call:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: object) -> None:
        if (
            self._ref is None
            or error is None
            or (isinstance(error, Exception) and not self._waits)
            or self._ref._session.closed
        ):
            return
        try:
            self._actor.give_up.remote(self._name, [self._ref])
        except Exception:  # This error must not hide the caller's interruption.
            return

    def add(self, item: Any, limit: float | None) -> Any:
        """Asks the actor to add an item, and returns the ref of its number."""
        self._ref = self._actor.add.remote(self._name, item, limit)
        return self._ref

    def add_many(self, items: list[Any], limit: float | None) -> Any:
        """Asks the actor to add items, and returns the ref of the range of their numbers."""
        self._ref = self._actor.add_many.remote(self._name, items, limit)
        return self._ref

    def take(self, limit: float | None) -> Any:
        """Requests an item, and returns a ref to its number and its value.

        If the ref resolves to None, the caller must ask again.
        """
        self._ref = self._actor.take.remote(self._name, self._left(limit))
        return self._ref

    def take_some(self, most: int, limit: float | None) -> Any:
        """Is like `take`, for a list of up to ``most`` items."""
        self._ref = self._actor.take_some.remote(self._name, most, self._left(limit))
        return self._ref

    def _left(self, limit: float | None) -> float | None:
        return None if limit is None else max(0.0, limit - (time.monotonic() - self._begun))

    def take_many(self, count: int) -> None:
        """Requests ``count`` items with their sequence numbers."""
        self._ref = self._actor.take_many.remote(count)

    def wait(self) -> Any:
        """Returns the answer."""
        self._waits = True
        self._ref._session.get_one(self._ref._id)  # This only waits, and is faster than `mobula.wait`.
        self._waits = False
        return mobula.get(self._ref)


_Item = tuple[int, Any]
"""An item and its sequence number, which restores its position if a reader returns it."""


class _QueueActor:
    """The actor that keeps the items."""

    def __init__(self, maxsize: int) -> None:
        self._maxsize = maxsize
        self._items: deque[_Item] = deque()
        self._last = 0
        self._takers: OrderedDict[bytes, asyncio.Future[None]] = OrderedDict()  # readers that wait for an item
        self._called: dict[bytes, asyncio.TimerHandle] = {}  # readers that have been notified of an item
        # Readers wait for these calls, which put items back in order.
        self._returning: set[asyncio.Task[Any] | None] = set()
        # writers that wait for room, with their items
        self._putters: OrderedDict[bytes, tuple[asyncio.Future[range], list[Any]]] = OrderedDict()

    async def qsize(self) -> int:
        return len(self._items)

    async def empty(self) -> bool:
        return not self._items

    async def full(self) -> bool:
        return not self._has_room()

    def _has_room(self, count: int = 1) -> bool:
        return self._maxsize <= 0 or len(self._items) + count <= self._maxsize

    def _extend(self, items: list[Any]) -> range:
        numbers = range(self._last + 1, self._last + 1 + len(items))
        self._last += len(items)
        self._items.extend(zip(numbers, items, strict=True))
        return numbers

    def _settle(self) -> None:
        """Adds the waiting items that fit, and notifies one reader for each available item."""
        while self._putters and self._has_room(len(next(iter(self._putters.values()))[1])):
            _, (putter, items) = self._putters.popitem(last=False)
            putter.set_result(self._extend(items))
        while self._takers and len(self._items) > len(self._called):
            name, taker = self._takers.popitem(last=False)
            self._called[name] = asyncio.get_running_loop().call_later(_COME_S, self._pass_over, name)
            taker.set_result(None)

    def _pass_over(self, name: bytes) -> None:
        del self._called[name]
        self._settle()

    async def add(self, name: bytes, item: Any, timeout: float | None) -> int:
        """Adds an item when there is room, and returns its number."""
        return (await self.add_many(name, [item], timeout)).start

    async def add_many(self, name: bytes, items: list[Any], timeout: float | None) -> range:
        """Adds items when there is room for all, and returns their numbers.

        It does not overtake a waiting writer, because single items could keep a batch waiting for ever.
        """
        if not items or (self._has_room(len(items)) and not self._putters):
            numbers = self._extend(items)
            self._settle()
            return numbers
        if timeout == 0:
            raise Full
        future: asyncio.Future[range] = asyncio.get_running_loop().create_future()
        self._putters[name] = future, items
        try:
            return await _outcome(future, self._putters, name, timeout, Full)
        finally:
            self._settle()  # If this writer has given up, the items of the next one may fit.

    async def take(self, name: bytes, timeout: float | None) -> _Item | None:
        """Takes an item. If it had to wait for one, it returns None instead, and the caller must ask again."""
        if self._returning:
            await self._all_back()
        called = self._called.pop(name, None)
        if called is not None:
            called.cancel()
        if self._items and (timeout == 0 or len(self._items) > len(self._called)):
            return self._pop()
        if timeout == 0:
            raise Empty
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._takers[name] = future
        if called is not None:  # A non-blocking reader has taken the item.
            self._takers.move_to_end(name, last=False)
        await _outcome(future, self._takers, name, timeout, Empty)
        return None

    async def take_some(self, name: bytes, most: int, timeout: float | None) -> list[_Item] | None:
        """Is like `take`, and also takes the following items that no notified reader is about to fetch."""
        if (first := await self.take(name, timeout)) is None:
            return None
        taken = [first, *(self._items.popleft() for _ in range(min(most - 1, len(self._items) - len(self._called))))]
        self._settle()
        return taken

    def _pop(self) -> _Item:
        item = self._items.popleft()
        self._settle()
        return item

    async def take_many(self, count: int) -> list[_Item]:
        """Takes ``count`` items. If there are fewer, it takes none and raises ``Empty``."""
        await self._all_back()
        size = len(self._items)
        if count > size:
            raise Empty(f"Cannot get {count} items from queue of size {size}.")
        taken = [self._items.popleft() for _ in range(count)]
        self._settle()
        return taken

    async def give_up(self, name: bytes, asked: list[Any]) -> None:
        """Undoes a call that its caller has given up; ``asked`` has the ref of its outcome."""
        called = self._called.pop(name, None)
        if called is not None:
            called.cancel()
        taker = self._takers.pop(name, None)
        if taker is not None:
            taker.set_result(None)
        putter = self._putters.pop(name, None)
        if putter is not None:
            putter[0].set_result(range(0))
        returning = asyncio.current_task()
        self._returning.add(returning)
        try:
            outcome = await asked[0]
        except Exception:  # it took nothing
            outcome = None
        finally:
            self._returning.discard(returning)
        if isinstance(outcome, int | range):
            added = (outcome,) if isinstance(outcome, int) else outcome
            self._items = deque(item for item in self._items if item[0] not in added)
        elif outcome is not None:
            for item in outcome if isinstance(outcome, list) else [outcome]:
                insort(self._items, item, key=itemgetter(0))
        self._settle()

    async def _all_back(self) -> None:
        """Waits for the items that are being put back.

        It ignores calls that are abandoned later, which may include this call.
        """
        returning = [task for task in self._returning if task is not None]
        if returning:
            await asyncio.wait(returning)

    async def waiting(self) -> int:
        """Returns the number of waiting readers and writers."""
        return len(self._takers) + len(self._putters)

    # These methods are for programs that call the actor directly.

    async def put(self, item: Any, timeout: float | None = None) -> None:
        await self.add(os.urandom(8), item, timeout)

    async def get(self, timeout: float | None = None) -> Any:
        name = os.urandom(8)
        end = time.monotonic() + (timeout or 0)
        while (taken := await self.take(name, timeout and max(0.0, end - time.monotonic()))) is None:
            continue
        return taken[1]

    async def put_nowait(self, item: Any) -> None:
        await self.put(item, 0)

    async def put_nowait_batch(self, items: list[Any]) -> None:
        size = len(self._items)
        if 0 < self._maxsize < len(items) + size:
            raise Full(f"Cannot add {len(items)} items to queue of size {size} and maxsize {self._maxsize}.")
        self._extend(items)
        self._settle()

    async def get_nowait(self) -> Any:
        return await self.get(0)

    async def get_nowait_batch(self, num_items: int) -> list[Any]:
        return [item for _, item in await self.take_many(num_items)]


async def _outcome(
    future: asyncio.Future[T], line: dict[bytes, Any], name: bytes, timeout: float | None, late: type[Exception]
) -> T:
    """Waits for a future's result, and then removes the caller from ``line``.

    Raises ``late`` after ``timeout`` seconds.
    """
    try:
        await asyncio.wait((future,), timeout=timeout)
    finally:
        line.pop(name, None)
    if not future.done():
        raise late
    return future.result()
