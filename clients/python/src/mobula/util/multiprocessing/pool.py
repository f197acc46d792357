"""A pool of processes with the interface of :class:`multiprocessing.pool.Pool`."""

from __future__ import annotations

import math
import os
import sys
import threading
import time
import weakref
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import chain, filterfalse, islice
from multiprocessing import TimeoutError
from queue import SimpleQueue
from typing import Any, NoReturn

import mobula
from mobula._program.connection_state import needs_init
from mobula.util.multiprocessing._refs import RefBatch, RefWaiter
from mobula.util.multiprocessing.processes import Batch, Call, Failure, Pace, Process, Processes, Values
from mobula.util.writable_copy import WritableCopy

__all__ = ["AsyncResult", "IMapIterator", "Pool", "TimeoutError"]

_CHUNKS_PER_PROCESS = 4

_AHEAD = 16
_AHEAD_BYTES = 16 << 20
"""How many batches per process a lazy map submits ahead of its reader.

If their arguments together exceed this size, it submits only two.
"""

_ONE_BY_ONE = {"max_concurrency", "max_pending_calls", "max_restarts", "max_task_retries"}
"""With these actor options, a process gets a batch only after it has finished the previous one, because the options
apply to queued calls.
"""

_COPIED_BYTES = 1 << 20  # limits.md: writableArrays
"""A process gets writable copies of arrays up to this size, and views of shared memory for larger arrays."""

_LOOK_SECONDS = 0.1
"""While a map waits for one batch, it looks for a failure of the later batches this often."""


def _raise_failure(outcomes: list[Any]) -> None:
    if Failure in map(type, outcomes):
        raise next(outcome.error for outcome in outcomes if type(outcome) is Failure)


class AsyncResult:
    """The outcome of an asynchronous call of a pool, as :class:`multiprocessing.pool.AsyncResult`.

    A pool creates it from its own batches. A program may create it from ``refs``, each of which resolves to a list of
    results. ``batches`` is another name of ``refs``.
    """

    def __init__(
        self,
        pool: Pool,
        refs: Sequence[Any] | None = None,
        single: bool = False,
        callback: Callable[[Any], object] | None = None,
        error_callback: Callable[[BaseException], object] | None = None,
        *,
        batches: Sequence[Any] | None = None,
    ) -> None:
        if (refs is None) == (batches is None):
            raise TypeError("AsyncResult needs either refs or batches")
        self._batches: list[Any] = list(refs or batches or ())
        self._processes: Processes | RefWaiter = pool._processes
        if self._batches and not isinstance(self._batches[0], Batch):
            self._batches = [RefBatch(ref) for ref in self._batches]
            self._processes = RefWaiter()
        self._single = single
        self._outcome: list[Any] | None = None
        self._lock = threading.Lock()
        if callback is not None or error_callback is not None:
            self._processes.when_ended(
                self._batches, partial(pool._callback_thread().add, partial(self._tell, callback, error_callback))
            )

    def _tell(
        self, callback: Callable[[Any], object] | None, error_callback: Callable[[BaseException], object] | None
    ) -> None:
        try:
            value = self.get()
        except Exception as error:
            if error_callback is not None:
                error_callback(error)
            return
        if callback is not None:
            callback(value)

    def _outcomes(self) -> list[Any]:
        """Returns the outcome of each call. All calls must have finished."""
        with self._lock:
            if self._outcome is None:
                self._outcome = list(chain.from_iterable(batch.outcomes() for batch in self._batches))
                self._batches = []
            return self._outcome

    def _wait(self, timeout: float | None) -> bool:
        deadline = None if timeout is None else time.monotonic() + timeout
        return all(
            self._processes.wait([batch], None if deadline is None else deadline - time.monotonic())
            for batch in self._batches
        )

    def _raise_early(self, deadline: float) -> None:
        """Waits for the batches until the deadline, but raises the first error in their order that is known."""
        pending = deque(self._batches)
        while len(pending) > 1:
            left = deadline - time.monotonic()
            if self._processes.wait([pending[0]], min(_LOOK_SECONDS, left)):
                _raise_failure(pending.popleft().outcomes())
                continue
            ended = self._processes.ended(pending)
            for batch in ended:
                _raise_failure(batch.outcomes())
            if left <= 0:
                return
            pending = deque(filterfalse(set(ended).__contains__, pending))

    def wait(self, timeout: float | None = None) -> None:
        """Waits until the outcome is known, at most ``timeout`` seconds."""
        self._wait(timeout)

    def get(self, timeout: float | None = None) -> Any:
        """Returns the result, or raises the call's exception.

        If one call of a map has failed, it raises without waiting for the other calls, which keep running.
        Raises ``multiprocessing.TimeoutError`` after ``timeout`` seconds.
        """
        deadline = math.inf if timeout is None else time.monotonic() + timeout
        if len(self._batches) > 1:
            self._raise_early(deadline)
        if not self._wait(None if timeout is None else deadline - time.monotonic()):
            raise TimeoutError
        outcomes = self._outcomes()
        _raise_failure(outcomes)
        return outcomes[0] if self._single else list(outcomes)

    def ready(self) -> bool:
        """Reports whether the outcome is known."""
        return self._wait(0)

    def successful(self) -> bool:
        """Reports whether the call succeeded. Raises ``ValueError`` if it has not finished."""
        if not self.ready():
            raise ValueError(f"{self!r} not ready")
        return Failure not in map(type, self._outcomes())


class _CallbackThread:
    """The thread of a pool that runs callbacks sequentially, as the outcomes arrive."""

    def __init__(self) -> None:
        self._queue: SimpleQueue[Callable[[], None] | None] = SimpleQueue()
        threading.Thread(target=self._run, name="mobula-pool", daemon=True).start()

    def _run(self) -> None:
        while (tell := self._queue.get()) is not None:
            try:
                tell()
            except Exception as e:  # print it like an unhandled exception of any thread
                sys.excepthook(type(e), e, e.__traceback__)
            del tell

    def add(self, tell: Callable[[], None]) -> None:
        """Queues a callback."""
        self._queue.put(tell)

    def close(self) -> None:
        """Stops the thread after the queued callbacks have run."""
        self._queue.put(None)


class IMapIterator:
    """Yields the results of a lazy map. If a call raised, it yields the exception and continues, as Ray does.

    ``next(timeout)`` raises ``multiprocessing.TimeoutError`` if no result arrives in time.
    """

    def __init__(
        self, pool: Pool, func: Callable[..., Any], values: Iterable[Any], chunksize: int, ordered: bool
    ) -> None:
        self._pool = pool
        self._values = iter(values)
        self._func = pool._shared(func)
        self._pace = Pace()
        self._chunksize = chunksize
        self._ordered = ordered
        self._pending: deque[Batch] = deque()
        self._ready: deque[Any] = deque()
        pool._lazy.add(self)
        self._fill()

    def _fill(self, everything: bool = False) -> None:
        """Submits batches until enough are pending, or until all are submitted."""
        while everything or len(self._pending) < self._most():
            chunk = Values(list(islice(self._values, self._chunksize)))
            if not chunk:
                self._pool._exhausted(self)
                return
            self._pending.append(self._pool._submit(self._func, chunk, self._pace))

    def _most(self) -> int:
        """Returns how many batches may be pending."""
        return (_AHEAD if sum(batch.size for batch in self._pending) < _AHEAD_BYTES else 2) * self._pool.processes

    def __iter__(self) -> Iterator[Any]:
        return self

    def __next__(self) -> Any:
        return self.next()

    def next(self, timeout: float | None = None) -> Any:
        """Returns the next result, or the exception that its call raised."""
        if not self._ready:
            if not self._pending:
                raise StopIteration
            batch = self._pool._processes.wait([self._pending[0]] if self._ordered else self._pending, timeout)
            if batch is None:
                raise TimeoutError
            self._pending.remove(batch)
            self._fill()
            self._ready.extend(batch.outcomes())
        outcome = self._ready.popleft()
        return outcome.error if isinstance(outcome, Failure) else outcome


def _processes(wanted: int | None, cpus_each: float, address: str | None) -> int:
    """Returns the number of processes of a pool, and opens a session if necessary.

    Raises ``ValueError`` if the cluster has too few CPUs.
    """
    if needs_init():
        joins = address is not None or os.environ.get("MOBULA_ADDRESS") or os.environ.get("RAY_ADDRESS")
        mobula.init(address=address, num_cpus=None if joins else wanted)
    cpus = int(mobula.cluster_resources().get("CPU", 0))
    if wanted is None:
        return max(1, cpus)
    if wanted * cpus_each > cpus:
        raise ValueError(f"a pool of {wanted} processes needs {wanted * cpus_each:g} CPUs, and the cluster has {cpus}")
    return wanted


class Pool:
    """A pool of worker processes, each an actor, with the interface of :class:`multiprocessing.pool.Pool`.

    Args:
        processes: the number of processes. The default is the number of CPUs in the cluster.
        initializer: called with ``initargs`` in each process before it does anything else. The constructor waits for
            these calls.
        initargs: arguments of the initializer.
        maxtasksperchild: the number of batches after which a process is replaced. By default it is never replaced.
        context: has no effect.
        ray_address: address of the cluster, as for ``init``.
        ray_remote_args: options of the actors.

    Examples:
        >>> from mobula.util.multiprocessing import Pool
        >>> with Pool() as pool:
        ...     pool.map(lambda x: x * x, range(4))
        ...     pool.starmap(pow, [(2, 3), (3, 2)])
        ...     pool.apply_async(divmod, (7, 2)).get(timeout=60)
        [0, 1, 4, 9]
        [8, 9]
        (3, 1)
    """

    def __init__(
        self,
        processes: int | None = None,
        initializer: Callable[..., Any] | None = None,
        initargs: Iterable[Any] = (),
        maxtasksperchild: int | None = None,
        context: Any = None,
        ray_address: str | None = None,
        ray_remote_args: dict[str, Any] | None = None,
    ) -> None:
        del context
        if maxtasksperchild is not None and (not isinstance(maxtasksperchild, int) or maxtasksperchild <= 0):
            raise ValueError("maxtasksperchild must be a positive int or None")
        if processes is not None and processes <= 0:
            raise ValueError("Processes in the pool must be >0.")
        if initializer is not None and not callable(initializer):
            raise TypeError("initializer must be a callable")
        given = ray_remote_args or {}
        ahead = given.keys().isdisjoint(_ONE_BY_ONE)
        options = {"num_cpus": 1, "max_restarts": 0 if ahead else -1, **given}  # a process that dies is replaced
        self.processes = _processes(processes, options["num_cpus"], ray_address)
        actor_class = mobula.remote(Process).options(**options)
        arguments = initializer, tuple(initargs or ())
        self._processes = Processes(self.processes, lambda: actor_class.remote(*arguments), maxtasksperchild, ahead)
        self._paces: dict[str, Pace] = {}  # by name, for functions that were called with `apply`
        self._copied_bytes: float = _COPIED_BYTES
        self._lazy: weakref.WeakSet[IMapIterator] = weakref.WeakSet()  # lazy maps that have more to submit
        self._callbacks: _CallbackThread | None = None
        self._closed = False
        if initializer is not None:
            self._processes.await_start()

    def _shared(self, func: Callable[..., Any]) -> Any:
        """Puts a function that many batches call, so that the values that it captures are sent only once."""
        return mobula.put(WritableCopy(func, self._copied_bytes))

    def _submit(self, func: Any, calls: list[Call] | Values, pace: Pace, *, copy: bool = True) -> Batch:
        return self._processes.submit(func, calls, pace, bytes_max=self._copied_bytes, copy=copy)

    def _callback_thread(self) -> _CallbackThread:
        """Returns the thread on which callbacks run. The first callback starts it."""
        if self._callbacks is None:
            self._callbacks = _CallbackThread()
        return self._callbacks

    def _check_running(self) -> None:
        if self._closed or self._processes.lost():
            raise ValueError("Pool not running")

    def _chunk(self, calls: Values, chunksize: int | None) -> Iterator[Values]:
        if chunksize is None:
            chunksize = max(1, math.ceil(len(calls) / (self.processes * _CHUNKS_PER_PROCESS)))
        if chunksize < 1:
            raise ValueError(f"Chunksize must be 1+, not {chunksize}")
        for i in range(0, len(calls), chunksize):
            yield Values(calls.items[i : i + chunksize], calls.spread)

    def apply(
        self,
        func: Callable[..., Any],
        args: Iterable[Any] = (),
        kwds: dict[str, Any] | None = None,
        *,
        kwargs: dict[str, Any] | None = None,
    ) -> Any:
        """Calls ``func(*args, **kwds)`` in a process and returns its result. ``kwargs`` is another name of ``kwds``."""
        return self.apply_async(func, args, kwds, kwargs=kwargs).get()

    def apply_async(
        self,
        func: Callable[..., Any],
        args: Iterable[Any] = (),
        kwds: dict[str, Any] | None = None,
        callback: Callable[[Any], object] | None = None,
        error_callback: Callable[[BaseException], object] | None = None,
        *,
        kwargs: dict[str, Any] | None = None,
    ) -> AsyncResult:
        """Like ``apply``, without waiting. A callback is called in a thread when the outcome is known."""
        self._check_running()
        pace = self._paces.setdefault(getattr(func, "__qualname__", type(func).__qualname__), Pace())
        batch = self._submit(None, [((func, tuple(args or ()), {**(kwds or {}), **(kwargs or {})}), {})], pace)
        return AsyncResult(self, [batch], True, callback, error_callback)

    def map(self, func: Callable[[Any], Any], iterable: Iterable[Any], chunksize: int | None = None) -> list[Any]:
        """Returns ``[func(x) for x in iterable]``, computed in batches of ``chunksize``.

        Args:
            func: a function of one argument. It may be a lambda or a closure.
            iterable: the inputs.
            chunksize: the number of calls in a batch. By default, the pool derives it from the numbers of inputs and
                processes.
        """
        self._check_running()
        return self._map(func, Values(list(iterable)), chunksize, copy=False).get()  # type: ignore[no-any-return]

    def _map(
        self,
        func: Callable[..., Any],
        calls: Values,
        chunksize: int | None,
        callback: Callable[[Any], object] | None = None,
        error_callback: Callable[[BaseException], object] | None = None,
        *,
        copy: bool = True,
    ) -> AsyncResult:
        """Submits calls of one function.

        ``copy`` copies the arguments, for a caller that continues while the calls run.
        """
        shared = self._shared(func)
        pace = Pace()
        batches = [self._submit(shared, chunk, pace, copy=copy) for chunk in self._chunk(calls, chunksize)]
        return AsyncResult(self, batches, False, callback, error_callback)

    def map_async(
        self,
        func: Callable[[Any], Any],
        iterable: Iterable[Any],
        chunksize: int | None = None,
        callback: Callable[[Any], object] | None = None,
        error_callback: Callable[[BaseException], object] | None = None,
    ) -> AsyncResult:
        """Like ``map``, without waiting."""
        self._check_running()
        return self._map(func, Values(list(iterable)), chunksize, callback, error_callback)

    def starmap(
        self, func: Callable[..., Any], iterable: Iterable[Iterable[Any]], chunksize: int | None = None
    ) -> list[Any]:
        """Returns ``[func(*x) for x in iterable]``, computed in batches of ``chunksize``."""
        self._check_running()
        return self._map(func, Values(list(map(tuple, iterable)), spread=True), chunksize, copy=False).get()  # type: ignore[no-any-return]

    def starmap_async(
        self,
        func: Callable[..., Any],
        iterable: Iterable[Iterable[Any]],
        chunksize: int | None = None,
        callback: Callable[[Any], object] | None = None,
        error_callback: Callable[[BaseException], object] | None = None,
    ) -> AsyncResult:
        """Like ``starmap``, without waiting."""
        self._check_running()
        return self._map(func, Values(list(map(tuple, iterable)), spread=True), chunksize, callback, error_callback)

    def imap(self, func: Callable[[Any], Any], iterable: Iterable[Any], chunksize: int | None = 1) -> IMapIterator:
        """Yields ``func(x)`` for each x in order, or the exception that the call raised.

        It reads the iterable as the processes need more work.

        Examples:
            >>> from mobula.util.multiprocessing import Pool
            >>> with Pool() as pool:
            ...     list(pool.imap(lambda x: 1 / x, [1, 2, 4]))
            [1.0, 0.5, 0.25]
        """
        self._check_running()
        return IMapIterator(self, func, iterable, chunksize or 1, ordered=True)

    def imap_unordered(
        self, func: Callable[[Any], Any], iterable: Iterable[Any], chunksize: int | None = 1
    ) -> IMapIterator:
        """Like ``imap``, in the order in which results are ready."""
        self._check_running()
        return IMapIterator(self, func, iterable, chunksize or 1, ordered=False)

    def close(self) -> None:
        """Stops accepting work. Submitted work continues, and ``join`` waits for it."""
        self._closed = True
        if not self._lazy:
            self._processes.close()

    def _exhausted(self, results: IMapIterator) -> None:
        """Records that a lazy map has submitted all its calls."""
        self._lazy.discard(results)
        if self._closed and not self._lazy:
            self._processes.close()

    def terminate(self) -> None:
        """Kills the processes. Unfinished work is lost."""
        self._closed = True
        self._processes.kill()
        if self._callbacks is not None:
            self._callbacks.close()

    def join(self) -> None:
        """Waits until the processes have exited. Raises ``ValueError`` unless ``close`` or ``terminate`` was called."""
        if not self._closed:
            raise ValueError("Pool is still running")
        for results in list(self._lazy):
            results._fill(everything=True)
        self._processes.close()
        self._processes.join()

    def __reduce__(self) -> NoReturn:
        raise NotImplementedError("pool objects cannot be passed between processes or pickled")

    def __del__(self) -> None:
        callbacks = getattr(self, "_callbacks", None)  # missing if the constructor raised
        if callbacks is not None:
            callbacks.close()

    def __enter__(self) -> Pool:
        self._check_running()
        return self

    def __exit__(self, *_: object) -> None:
        self.terminate()
