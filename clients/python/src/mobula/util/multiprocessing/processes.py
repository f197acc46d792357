"""The processes of a pool, and the assignment of calls to them.

Calls come in batches, which wait in a queue for the next free process, so uneven work keeps all processes busy. While
batches are short, a process gets its next batches in advance, because a round trip to the driver would take longer than
a batch. Batches that a process has not started are reassigned if it dies, or if another process is idle.

A process sends the outcome of a batch before it starts the next batch. If it dies, only the first batch without an
outcome can have started.
"""

from __future__ import annotations

import pickle
import threading
import time
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from itertools import count
from typing import Any, TypeAlias

import mobula
from mobula._calls.refs import take
from mobula._session.process import process
from mobula._values.pickling import pack_pickle
from mobula.util.outcomes import error_of, when_known
from mobula.util.writable_copy import WritableCopy

__all__: list[str] = []

Call: TypeAlias = tuple[tuple[Any, ...], dict[str, Any]]

_AHEAD_SECONDS = 0.01
_AHEAD_MAX = 64
"""A process is assigned enough batches for this many seconds, up to this maximum."""

_TRIES = 3
"""A batch fails after this many processes have died while it was next in their queue."""

_KEPT_BYTES = 64 << 10
"""Arguments up to this size wait in this process. Larger arguments wait in the object store."""


class Failure:
    """The outcome of one call that raised."""

    __slots__ = ("error",)

    def __init__(self, error: BaseException) -> None:
        self.error = error


class Values:
    """The arguments of calls without keywords. They are several times cheaper to send than a list of Call.

    Attributes:
        items: the only argument of each call or, with ``spread``, the tuple of its arguments.
    """

    __slots__ = ("items", "spread")

    def __init__(self, items: list[Any], spread: bool = False) -> None:
        self.items = items
        self.spread = spread

    def __len__(self) -> int:
        return len(self.items)

    def __reduce__(self) -> tuple[Any, ...]:
        return Values, (self.items, self.spread)

    def apply(self, func: Callable[..., Any]) -> list[Any]:
        """Returns the outcome of each call."""
        outcomes: list[Any] = []
        spread = self.spread
        for item in self.items:
            try:
                outcomes.append(func(*item) if spread else func(item))
            except Exception as error:
                outcomes.append(Failure(error))
        return outcomes


class Process:
    """The actor that is one process of a pool."""

    def __init__(self, initializer: Callable[..., Any] | None, initargs: tuple[Any, ...]) -> None:
        if initializer is not None:
            initializer(*initargs)

    def run(self, func: Callable[..., Any] | None, calls: Any) -> WritableCopy:
        """Runs calls sequentially, and returns the elapsed seconds and the outcomes.

        If a call raises, the exception is its outcome.

        Args:
            func: the function, or None if each call has its own function as the first argument.
            calls: the arguments, as Values, as a sequence of Call, or as the pickle of either.
        """
        session: Any = process.session
        session.flush()  # sends the previous batch's outcome, which would be lost if this batch crashed the process
        start = time.perf_counter()
        if isinstance(calls, bytes):
            calls = pickle.loads(calls)
        func = func or _call
        if isinstance(calls, Values):
            outcomes = calls.apply(func)
        else:
            outcomes = Values([(func, *call) for call in calls], spread=True).apply(_call)
        return WritableCopy((time.perf_counter() - start, outcomes))

    run._keeps_outcome = True  # type: ignore[attr-defined]  # a batch that is cancelled too late has run, so its result counts


class Pace:
    """Tracks the duration of batches of one kind, which determines how many a process may be assigned."""

    __slots__ = ("_seconds", "ahead")

    def __init__(self) -> None:
        self._seconds: float | None = None  # the moving average of a batch's duration
        self.ahead = 1

    def note(self, seconds: float) -> None:
        """Records the duration of a batch."""
        mean = seconds if self._seconds is None else self._seconds + (seconds - self._seconds) / 8
        self._seconds = mean
        self.ahead = _AHEAD_MAX if mean * _AHEAD_MAX < _AHEAD_SECONDS else max(1, int(_AHEAD_SECONDS / mean))


def _call(func: Callable[..., Any], args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
    """Runs a call that has its own function."""
    return func(*args, **kwargs)


class Batch:
    """Calls of one function, which one process runs sequentially."""

    __slots__ = (
        "_calls",
        "_func",
        "_outcomes",
        "_taking",
        "count",
        "ended",
        "error",
        "on_end",
        "pace",
        "ref",
        "size",
        "tries",
        "watched",
    )

    def __init__(self, func: Any, calls: Any, count: int, pace: Pace) -> None:
        self._func = func
        self._calls = calls
        self.count = count
        self.pace = pace
        self.watched = False
        self.tries = 0  # how many processes died while this batch was next
        self.size = 0  # the size of the arguments in bytes, if they were sent during submit
        self.ref: Any = None  # the ref of the outcomes, once the batch is assigned
        self.error: BaseException | None = None  # why the batch never reached a process
        self._taking = threading.Lock()  # guards _outcomes
        self._outcomes: list[Any] | None = None
        self.ended = False
        self.on_end: Callable[[], object] | None = None  # called once, with the lock of the processes held

    def start(self, actor: Any) -> None:
        """Submits the batch to a process."""
        self.ref = actor.run.remote(self._func, self._calls)
        self.watched = False

    def end(self, error: BaseException | None = None) -> None:
        """Records that the outcomes are ready, or that the batch has failed without any."""
        self.error = error
        self.ended = True
        self._func = self._calls = None
        if self.on_end is not None:
            self.on_end()

    def outcomes(self) -> list[Any]:
        """Returns what each call returned, or its Failure. The batch must have ended."""
        with self._taking:
            outcomes = self._outcomes
            if outcomes is None:
                try:
                    if self.error is not None:
                        raise self.error
                    seconds, outcomes = take(self.ref)
                    self.pace.note(seconds)
                except Exception as error:  # a dead process fails all calls of the batch
                    outcomes = [Failure(error)] * self.count
                self._outcomes = outcomes
                self.ref = None
            return outcomes


def _ended(error: BaseException | None) -> bool:
    """Reports whether an error means that the process has died."""
    return isinstance(error, (mobula.exceptions.ActorDiedError, mobula.exceptions.OutOfMemoryError))


def _came_back(error: BaseException | None) -> bool:
    """Reports whether an error means that the batch was cancelled before it started."""
    return isinstance(error, mobula.exceptions.TaskCancelledError) and getattr(error, "execution", "") == "not executed"


class Processes:
    """Assigns batches to processes as they become free.

    Both a waiting thread and the callback thread record finished batches. The waiting thread is faster, but there is
    not always one.
    """

    def __init__(self, count: int, make: Callable[[], Any], batches_max: int | None, ahead: bool) -> None:
        """Starts the processes.

        Args:
            count: the number of processes.
            make: creates one process.
            batches_max: the number of batches after which a process is replaced.
            ahead: whether a process may get batches in advance. If so, its actor must not restart automatically.
        """
        self._make = make
        self._batches_max = batches_max
        self._ahead = ahead
        # guards the fields below; held while submitting a call, never while waiting for one
        self._lock = threading.RLock()
        self._actors = [make() for _ in range(count)]
        self._session: Any = process.session  # the processes exit with this session
        self._made = [0] * count  # how many batches each process has received
        # the unfinished batches of each process, in order
        self._having: list[deque[Batch]] = [deque() for _ in range(count)]
        self._staying = list(range(count))  # the processes that were not told to exit
        self._busy: dict[Any, tuple[int, Batch]] = {}  # by the ref of the batch
        self._waiting: deque[Batch] = deque()
        self._evening: threading.Timer | None = None
        self._closed = self._killed = False
        self._leaving: list[Any] = []  # refs that become ready when a process has exited

    def await_start(self) -> None:
        """Waits until each process has run its initializer. If an initializer has failed, the calls report that."""
        started = [actor.__ray_ready__.remote() for actor in self._actors]
        mobula.wait(started, num_returns=len(started))

    def submit(self, func: Any, calls: list[Call] | Values, pace: Pace, *, bytes_max: float, copy: bool) -> Batch:
        """Queues a batch and returns it without waiting.

        Args:
            func: a ref of the function, or None if each call has its own function as the first argument.
            calls: the arguments of the calls.
            pace: the timing of similar batches.
            bytes_max: the size of the largest array of which a process gets a writable copy.
            copy: whether the caller may change the arguments before the batch has finished.
        """
        copied = WritableCopy(calls, bytes_max)
        kept: Any = copied
        if copy:
            packed = pack_pickle(calls, "the arguments")
            small = not packed.refs and not packed.buffers and packed.size <= _KEPT_BYTES
            kept, copied.size = (bytes(packed.meta), packed.size) if small else (mobula.put(copied), copied.size)
        batch = Batch(func, kept, len(calls), pace)
        with self._lock:
            self._waiting.append(batch)
            self._assign()
        batch.size = copied.size
        return batch

    def _free(self, batch: Batch) -> int | None:
        """Returns the process that should get this batch, or None if no process is free. Needs the lock."""
        number = min(self._staying, key=lambda n: len(self._having[n]), default=None)
        if number is None or not (having := self._having[number]):
            return number
        if not self._ahead or self._made[number] == self._batches_max:
            return None
        return number if len(having) < min(batch.pace.ahead, having[-1].pace.ahead) else None

    def _assign(self) -> None:
        """Assigns queued batches to free processes. Needs the lock."""
        if self.lost():
            return
        while self._waiting and (number := self._free(self._waiting[0])) is not None:
            if self._made[number] == self._batches_max:
                self._replace(number)
            batch = self._waiting.popleft()
            try:
                batch.start(self._actors[number])
            except Exception as error:  # its arguments cannot be sent
                batch.end(error)
                continue
            self._made[number] += 1
            self._busy[batch.ref] = number, batch
            having = self._having[number]
            having.append(batch)
            if len(having) == 1 or batch.on_end is not None:
                self._watch(batch)
        if self._waiting or all(self._having):
            return
        if any(len(having) > 1 for having in self._having):
            if self._evening is None:
                self._evening = threading.Timer(2 * _AHEAD_SECONDS, self._even)
                self._evening.daemon = True
                self._evening.start()
        elif self._closed:
            for number in [n for n in self._staying if not self._having[n]]:
                self._staying.remove(number)
                self._leave(number)

    def _even(self) -> None:
        """Rebalances if a batch is unexpectedly slow.

        It cancels half of the batches queued behind it, so that idle processes can run them.
        """
        with self._lock:
            self._evening = None
            if self._killed or self.lost():
                return
            if not self._waiting and not all(self._having):
                having = max(self._having, key=len)
                for batch in list(having)[(len(having) + 1) // 2 :]:
                    mobula.cancel(batch.ref, recursive=False)  # has no effect on a batch that has started
                    self._watch(batch)
            self._assign()

    def lost(self) -> bool:
        """Reports whether the session has ended, and the processes with it. If so, fails all unfinished batches."""
        if not self._session.closed:
            return False
        with self._lock:
            batches = [*(batch for _, batch in self._busy.values()), *self._waiting]
            self._busy.clear()
            self._waiting.clear()
            for having in self._having:
                having.clear()
            for batch in batches:
                batch.end(
                    mobula.exceptions.SessionClosedError(
                        "the session of the pool was closed before this call had finished"
                    )
                )
        return True

    def _leave(self, number: int) -> None:
        self._leaving.append(self._actors[number].__ray_terminate__.remote())

    def _replace(self, number: int) -> None:
        self._leave(number)
        self._actors[number] = self._make()
        self._made[number] = 0

    def _end(self, ref: Any) -> None:
        """Records that a batch has finished. A repeated call does nothing."""
        with self._lock:
            number, batch = self._busy.get(ref, (-1, None))
            if batch is None:
                return
            error = error_of(ref)
            having = self._having[number]
            ended = [batch]
            if _ended(error) and not self._killed and not self.lost():
                self._replace_dead(number)
            else:
                if error is None:  # the earlier batches have finished too
                    ended = [having.popleft() for _ in range(having.index(batch) + 1)]
                else:
                    having.remove(batch)
                self._settle(ended)
            self._assign()
            if having and not any(other.watched for other in having):
                self._watch(having[len(having) // 2])
        for batch in ended:
            if batch.ended:
                batch.outcomes()  # fetch now, so that the object store need not hold the results of a whole map

    def _watch(self, batch: Batch) -> None:
        """Requests a callback when a batch finishes, which implies that the earlier batches have too.

        Each busy process always has a watched batch.
        """
        if not batch.watched:
            batch.watched = True
            when_known(batch.ref, lambda ref=batch.ref: self._end(ref))  # type: ignore[misc]

    def _settle(self, batches: list[Batch]) -> None:
        """Finishes batches whose outcome is known, and requeues those that were cancelled before they started.

        Needs the lock.
        """
        again: list[Batch] = []
        for batch in batches:
            del self._busy[batch.ref]
            if _came_back(error_of(batch.ref)) and not self._killed:
                again.append(batch)
            else:
                batch.end()
        self._waiting.extendleft(reversed(again))

    def _replace_dead(self, number: int) -> None:
        """Replaces a dead process, and requeues the batches that it had not started. Needs the lock."""
        having, self._having[number] = self._having[number], deque()
        self._actors[number] = self._make()
        self._made[number] = 0
        errors = [error_of(batch.ref) for batch in having]  # all of its batches have an outcome by now
        first = next(i for i, error in enumerate(errors) if _ended(error))
        batch = having[first]
        error = errors[first]
        batch.tries += 1
        began = (
            getattr(error, "execution", "") != "not executed"
            or getattr(error, "actor_init_failed", False)
            or batch.tries == _TRIES
        )
        again = [b for b, e in zip(having, errors, strict=True) if _ended(e) and (b is not batch or not began)]
        for b in again:
            having.remove(b)
            del self._busy[b.ref]
        self._waiting.extendleft(reversed(again))
        self._settle(list(having))

    def wait(self, batches: Sequence[Batch], timeout: float | None) -> Batch | None:
        """Waits until one of the batches has finished, and returns it. Returns None after ``timeout`` seconds."""
        if batches[0].ended:
            return batches[0]
        deadline = None if timeout is None else time.monotonic() + timeout
        while True:
            self.lost()
            with self._lock:
                for batch in batches:
                    if batch.ended:
                        return batch
                refs = [batch.ref for batch in batches if batch.ref is not None] or list(self._busy)
            ready, _ = mobula.wait(refs, timeout=None if deadline is None else max(0.0, deadline - time.monotonic()))
            if not ready:
                return None
            self._end(ready[0])

    def ended(self, batches: Iterable[Batch]) -> list[Batch]:
        """Returns those of the batches that have finished, without waiting."""
        with self._lock:
            refs = list(self._busy)
        if refs and not self.lost():
            for ref in mobula.wait(refs, num_returns=len(refs), timeout=0)[0]:
                self._end(ref)
        return [batch for batch in batches if batch.ended]

    def when_ended(self, batches: Sequence[Batch], tell: Callable[[], object]) -> None:
        """Calls ``tell`` when all the batches have finished, or immediately if they already have.

        ``tell`` must not block.
        """
        with self._lock:
            left = [batch for batch in batches if not batch.ended]
            if not left:
                tell()
            numbers = count(len(left) - 1, -1)
            for batch in left:
                batch.on_end = lambda: next(numbers) or tell()
                if batch.ref in self._busy:
                    self._watch(batch)

    def close(self) -> None:
        """Makes each process exit when no batch is left for it."""
        with self._lock:
            self._closed = True
            self._assign()

    def join(self) -> None:
        """Waits until the processes have exited, after ``close`` or ``kill``."""
        while not self.lost():
            with self._lock:
                busy = list(self._busy)
                leaving = self._leaving
            if not busy:
                if leaving:
                    mobula.wait(leaving, num_returns=len(leaving))
                return
            self._end(mobula.wait(busy)[0][0])

    def kill(self) -> None:
        """Kills the processes. Running batches are lost, and queued batches never run."""
        with self._lock:
            self._closed = self._killed = True
            while self._waiting:
                self._waiting.popleft().end(
                    mobula.exceptions.ActorDiedError("the pool was terminated before this call was made")
                )
            self._staying = []
            self._leaving = []
            for actor in () if self.lost() else self._actors:
                mobula.kill(actor)
