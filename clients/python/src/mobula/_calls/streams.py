"""Streams, which give the refs of the items that a task yields."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from functools import partial
from typing import TYPE_CHECKING, Any, Generic, NoReturn, TypeVar

from mobula import _values
from mobula._calls.ids import TaskID
from mobula._calls.refs import INDEX_0, ObjectRef
from mobula._session.shared_types import READER_LEFT

if TYPE_CHECKING:
    import asyncio

    from mobula._session.session import Session

T_co = TypeVar("T_co", covariant=True)

_ALL = 1 << 32
"""A count above the number of items of any stream."""


class DynamicObjectRefGenerator:
    """The refs of the items of a task with ``num_returns="dynamic"``. All the items already exist."""

    def __init__(self, refs: list[ObjectRef[Any]]) -> None:
        self._refs = refs

    def __iter__(self) -> Iterator[ObjectRef[Any]]:
        """Iterates over the refs. As in Ray, iterating consumes them."""
        while self._refs:
            yield self._refs.pop(0)

    def __len__(self) -> int:
        return len(self._refs)


class ObjectRefGenerator(Generic[T_co]):
    """The stream of a generator task. Synchronous or async iteration gives the refs of the items as they are produced.

    If the task fails, the last ref of the stream has the error. A stream belongs to the process that submitted the
    task. Its items can be passed to other processes, but the stream cannot.

    If you leave a loop over the stream and then drop the stream, the task finishes at its next item, unless you have
    called ``completed``.

    Examples:
        >>> import mobula
        >>> @mobula.remote
        ... def count(n):
        ...     yield from range(n)
        >>> stream = count.remote(3)
        >>> [mobula.get(ref) for ref in stream]
        [0, 1, 2]
    """

    __slots__ = ("__weakref__", "_awaited", "_ended", "_looped", "_made", "_ref", "_stream", "_taken")

    def __init__(self, task_id: bytes, s: Session, method: bool = False) -> None:
        self._ref: ObjectRef[int] = ObjectRef(task_id + INDEX_0, s, method)
        self._stream = s.stream(task_id)
        self._taken = 0  # the number of items returned
        self._made: list[ObjectRef[Any]] = []  # the ref of the next item, if an interrupt came before it was returned
        self._ended = False  # the end of the stream, or its error, was returned
        self._looped = False  # a loop has begun; as in Ray, a stream that is only read with next() runs to its end
        self._awaited = False  # completed() was called

    def __del__(self) -> None:
        try:
            if self._looped and not self._awaited:
                self._stream.last_count = READER_LEFT
            self._stream.close()
        except AttributeError:  # __init__ failed, or the interpreter is shutting down
            pass

    def __iter__(self) -> Iterator[ObjectRef[T_co]]:
        self._looped = True
        return self

    def __next__(self) -> ObjectRef[T_co]:
        ref = self._next(None)
        if ref is None:
            raise StopIteration
        return ref

    def _next(self, timeout: float | None) -> ObjectRef[Any] | None:
        if self._ended:
            return None
        return self._take(partial(self._stream.next, timeout)) or self._end()

    def _take(self, following: Callable[[], bytes | None]) -> ObjectRef[Any] | None:
        """Returns the next item, if there is one. If an interrupt comes, the next call returns the same item."""
        s = self._ref._session
        stream = self._stream
        if not self._made:
            taken = stream.taken
            try:
                item = following()
                if item is None:
                    return None
                # creates and stores the ref in one call, which an interrupt cannot split
                self._made.extend(map(ObjectRef, (item,), (s,)))
            except BaseException:
                if not self._made:
                    stream.taken = taken
                raise
        s.consumed(self._ref._id[:16], self._taken + 1)
        ref = self._made[0]
        self._made = []
        self._taken += 1
        return ref

    def _end(self) -> ObjectRef[Any] | None:
        """Returns the ref with the error that ended the stream, or None if the task succeeded."""
        stored = self._ref._session.get_one(self._ref._id, None)
        self._ended = True
        if stored.format == _values.ERROR:
            return self._ref
        return None

    def __aiter__(self) -> AsyncIterator[ObjectRef[T_co]]:
        self._looped = True
        return self

    async def __anext__(self) -> ObjectRef[T_co]:
        while not self._ended:
            ref = self._take(self._stream.try_next)
            if ref is None and self._stream.ended:
                ref = self._end()
            if ref is not None:
                return ref
            if self._ended:
                break
            await self._arrival()
        raise StopAsyncIteration

    def _arrival(self) -> Awaitable[None]:
        """Returns a future that completes when the next item or the end has arrived."""
        import asyncio

        loop = asyncio.get_running_loop()
        future: asyncio.Future[None] = loop.create_future()

        def wake() -> None:
            if not future.done():
                future.set_result(None)

        def arrived() -> None:
            try:
                loop.call_soon_threadsafe(wake)
            except RuntimeError:  # the loop is closed, so nothing waits
                pass

        self._stream.on_next(arrived)
        return future

    def completed(self) -> ObjectRef[Any]:
        """Returns a ref that is ready when the task has finished.

        ``get`` of the ref raises the task's error. Otherwise it returns None for a Python generator, as in Ray, and the
        number of items for a function of another language.

        After this call, backpressure no longer blocks the task, because a caller that waits for the end might not read
        any items first.
        """
        self._awaited = True
        if not self._stream.ended:
            self._ref._session.consumed(self._ref._id[:16], _ALL)
        return self._ref

    def next_ready(self) -> bool:
        """Reports whether ``next`` would return immediately."""
        if not self._ready() and not self._ended:
            self._ref._session.waits.first([self._ref._id], 1, 0)  # this reads the frames that have arrived
        return self._ready()

    def _ready(self) -> bool:
        stream = self._stream
        return not self._ended and (bool(self._made) or stream.arrived > stream.taken or stream.ended)

    def send(self, value: object) -> NoReturn:
        """Raises NotImplementedError, because the generator runs in another process."""
        raise NotImplementedError("`gen.send` is not supported.")

    def throw(self, *error: object) -> NoReturn:
        """Raises NotImplementedError. Use ``cancel`` to stop a stream."""
        raise NotImplementedError("`gen.throw` is not supported.")

    def close(self) -> NoReturn:
        """Raises NotImplementedError. Use ``cancel`` to stop a stream. Dropping a stream discards its unread items."""
        raise NotImplementedError("`gen.close` is not supported.")

    def is_finished(self) -> bool:
        """Reports whether the task has finished and all items have been read."""
        return self._ended or (self._stream.ended and self._stream.arrived == self._stream.taken and not self._made)

    def task_id(self) -> TaskID:
        """Returns the id of the generator task."""
        return self._ref.task_id()

    @property
    def _generator_ref(self) -> ObjectRef[int]:
        return self._ref

    def _next_sync(self, timeout_s: float | None = None) -> ObjectRef[Any]:
        """Returns the next ref, or the nil ref after the timeout. Raises StopIteration at the end."""
        try:
            ref = self._next(timeout_s)
        except TimeoutError:
            return ObjectRef.nil()
        if ref is None:
            raise StopIteration
        return ref

    def __reduce__(self) -> tuple[Any, ...]:
        raise TypeError(
            "An ObjectRefGenerator cannot be passed to another process: "
            "only the one that submitted the task can take its items. "
            "Pass the refs of the items, or iterate in an actor that others call."
        )

    def __repr__(self) -> str:
        return f"ObjectRefGenerator({self._ref.hex()})"
