"""A pool that distributes calls over a fixed set of actors."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from typing import Any, TypeVar

import mobula
from mobula._library_api.deaths import has_died
from mobula.util.outcomes import error_of

V = TypeVar("V")

__all__ = ["ActorPool"]


class ActorPool:
    """Distributes calls over a set of actors.

    ``fn(actor, value)`` makes one call and returns its ref. The pool gives each value to an idle actor, and queues the
    value while all actors are busy.
    ``get_next`` and ``map`` return results in the order of submission, and ``get_next_unordered`` and ``map_unordered``
    in the order of completion. Do not mix the two orders in one series of submissions. A pool is not thread-safe.

    If an actor dies, its current call raises ``ActorDiedError``, and the actor leaves the pool. If all actors have
    died, every remaining value raises that error, until ``push`` adds another actor.

    Args:
        actors: the handles of the actors.

    Examples:
        >>> import mobula
        >>> from mobula.util import ActorPool
        >>> @mobula.remote
        ... class Model:
        ...     def predict(self, x):
        ...         return 2 * x
        >>> pool = ActorPool([Model.remote(), Model.remote()])
        >>> list(pool.map(lambda model, x: model.predict.remote(x), [1, 2, 3]))
        [2, 4, 6]

        If the values arrive one at a time, submit each, and take the results later:

        >>> for x in (10, 20):
        ...     pool.submit(lambda model, x: model.predict.remote(x), x)
        >>> while pool.has_next():
        ...     print(pool.get_next())
        20
        40
    """

    def __init__(self, actors: Iterable[Any]) -> None:
        """Creates a pool. The actors should get work only from this pool."""
        # The fields have Ray's names, because programs read them to list a pool's actors.
        self._idle_actors = list(actors)  # The most recently used actor is next, because its caches are warm.
        self._dead: Any = None  # The last actor stays after its death, so that the remaining calls fail with its error.
        self._future_to_actor: dict[Any, tuple[int, Any]] = {}  # the index and the actor of each running call
        self._index_to_future: dict[int, Any] = {}  # the ref of each unread result, by the index of its call
        self._next_task_index = 0
        self._next_return_index = 0
        self._pending_submits: deque[tuple[Callable[[Any, Any], Any], Any]] = deque()

    def map(self, fn: Callable[[Any, V], Any], values: Iterable[V]) -> Iterator[Any]:
        """Submits ``fn(actor, value)`` for all values, and yields the results in the same order.

        It first waits for earlier submissions, and discards their results. If a call has failed, its exception is
        raised in place of its result.

        Args:
            fn: a function that takes an actor and a value, makes one remote call, and returns its ref.
            values: the inputs, one for each call.
        """
        self._drop_results()
        for value in values:
            self.submit(fn, value)

        def results() -> Iterator[Any]:
            while self.has_next():
                yield self.get_next()

        return results()

    def map_unordered(self, fn: Callable[[Any, V], Any], values: Iterable[V]) -> Iterator[Any]:
        """Like ``map``, but yields results as they become ready."""
        self._drop_results()
        for value in values:
            self.submit(fn, value)

        def results() -> Iterator[Any]:
            while self.has_next():
                yield self.get_next_unordered()

        return results()

    def submit(self, fn: Callable[[Any, V], Any], value: V) -> None:
        """Makes the call ``fn(actor, value)`` now, or as soon as an actor is free.

        The pool notices that an actor is free when a result is taken.

        Args:
            fn: a function that takes an actor and a value, makes one remote call, and returns its ref.
            value: the input of the call.
        """
        if not self._idle_actors:
            self._pending_submits.append((fn, value))
            return
        actor = self._idle_actors.pop()
        try:
            ref = fn(actor, value)
        except BaseException:
            self._idle_actors.append(actor)
            raise
        key = tuple(ref) if isinstance(ref, list) else ref
        self._future_to_actor[key] = (self._next_task_index, actor)
        self._index_to_future[self._next_task_index] = ref
        self._next_task_index += 1

    def has_next(self) -> bool:
        """Reports whether any submitted call has a result that was not yet returned."""
        return bool(self._future_to_actor)

    def get_next(self, timeout: float | None = None, ignore_if_timedout: bool = False) -> Any:
        """Returns the next result in the order of submission, or raises the exception of that call.

        Args:
            timeout: the most seconds to wait. By default, there is no limit.
            ignore_if_timedout: whether the result is skipped after a timeout. The default is False, so you can wait for
                the same result again.

        Raises:
            StopIteration: no result is pending.
            TimeoutError: the result was not ready in time.
        """
        if not self.has_next():
            raise StopIteration("No more results to get")
        if self._next_return_index not in self._index_to_future:
            raise ValueError("get_next cannot follow get_next_unordered while calls of the same series are pending")
        ref = self._index_to_future[self._next_return_index]
        last = ref[-1] if isinstance(ref, list) else ref  # the results of one call are ready together
        timed_out = timeout is not None and not mobula.wait([last], timeout=timeout)[0]
        if timed_out and not ignore_if_timedout:
            raise TimeoutError(f"Timed out waiting for result for {timeout} s")
        died = not timed_out and _died(last)
        del self._index_to_future[self._next_return_index]
        self._next_return_index += 1
        _, actor = self._future_to_actor.pop(tuple(ref) if isinstance(ref, list) else ref)
        self._free(actor, died)
        if timed_out:
            raise TimeoutError(f"Timed out waiting for result for {timeout} s. The task {ref} has been ignored.")
        return mobula.get(ref)

    def get_next_unordered(self, timeout: float | None = None, ignore_if_timedout: bool = False) -> Any:
        """Returns the pending result that is ready first, or raises the exception of that call.

        Raises ``StopIteration`` if no result is pending, and ``TimeoutError`` if none is ready within ``timeout``
        seconds.
        """
        if not self.has_next():
            raise StopIteration("No more results to get")
        key_of = {key[-1] if isinstance(key, tuple) else key: key for key in self._future_to_actor}
        ready, _ = mobula.wait(list(key_of), num_returns=1, timeout=timeout)
        if not ready and not ignore_if_timedout:
            raise TimeoutError(f"Timed out waiting for result for {timeout} s")
        died = bool(ready) and _died(ready[0])
        number, actor = self._future_to_actor.pop(key_of[ready[0]] if ready else next(iter(self._future_to_actor)))
        ref = self._index_to_future.pop(number)
        self._next_return_index = max(self._next_return_index, number + 1)
        self._free(actor, died)
        if not ready:
            raise TimeoutError(f"Timed out waiting for result for {timeout} s. The task {ref} has been ignored.")
        return mobula.get(ref)

    def has_free(self) -> bool:
        """Reports whether an actor is idle and no value is queued."""
        return bool(self._idle_actors) and not self._pending_submits

    def pop_idle(self) -> Any | None:
        """Removes an idle actor from the pool and returns it. Returns None if no actor is idle."""
        return self._idle_actors.pop() if self.has_free() else None

    def push(self, actor: Any) -> None:
        """Adds an actor. Raises ``ValueError`` when it is in the pool already."""
        if actor in self._idle_actors or any(actor is busy for _, busy in self._future_to_actor.values()):
            raise ValueError("Actor already belongs to current ActorPool")
        if self._dead is not None:
            self._idle_actors = [idle for idle in self._idle_actors if idle is not self._dead]
            self._dead = None
        self._free(actor)

    def _free(self, actor: Any, died: bool = False) -> None:
        """Gives the next value to an idle actor. A dead actor leaves the pool, unless it is the last actor."""
        if died:
            if self._idle_actors or self._future_to_actor:
                return
            self._dead = actor
        self._idle_actors.append(actor)
        if self._pending_submits:
            self.submit(*self._pending_submits.popleft())

    def _drop_results(self) -> None:
        while self.has_next():
            try:
                self.get_next_unordered()
            except Exception:  # The results of an earlier series are discarded.
                continue


def _died(ref: Any) -> bool:
    """Reports whether a finished call has failed because its actor is permanently dead."""
    return has_died(error_of(ref))
