"""The basic functions of the API: get, put, wait, cancel and kill."""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Protocol, TypeAlias, TypeVar, overload

from mobula import _values, exceptions
from mobula._calls.call import call_site
from mobula._calls.handle import ActorHandle
from mobula._calls.refs import ObjectRef, unpack_in, value_of
from mobula._calls.streams import ObjectRefGenerator
from mobula._session.process import check_running, process, session, successor
from mobula._wire.hot import has_ids, ref_ids, unique_ids

if TYPE_CHECKING:
    from mobula._calls.method import Actor
    from mobula._calls.typed import ListOf
    from mobula._session.session import Session
    from mobula._session.shared_types import Stored

T = TypeVar("T")
Ref = TypeVar("Ref", bound=ObjectRef[Any])
Waitable: TypeAlias = ObjectRef[Any] | ObjectRefGenerator[Any]


@overload
def get(object_refs: ObjectRef[T], *, timeout: float | None = None) -> T: ...
@overload
def get(object_refs: ListOf[ObjectRef[T]], *, timeout: float | None = None) -> list[T]: ...
def get(object_refs: Any, *, timeout: float | None = None, _use_object_store: bool = False) -> Any:
    """Returns the value of a ref, or the values of a list of refs in the same order.

    Contiguous arrays are read-only views of shared memory. In a coroutine, write ``await ref`` instead.

    Args:
        object_refs: a ref, or a list of refs.
        timeout: the most seconds to wait. By default, and with -1, there is no limit. A timeout of 0 does not wait. A
            remote driver then still downloads a value that is ready, however long that takes.

    Raises:
        GetTimeoutError: the timeout has passed. The tasks keep running.
        ValueError: the argument is neither a ref nor a list.
        TypeError: an item of the list is not a ref.
        Exception: a ref has failed. The call does not wait for the other refs. If several have already failed, it is
            the error of the first in the list. If a task raised an exception, the error is both a RayTaskError and an
            instance of that exception's class.

    Examples:
        >>> import mobula
        >>> @mobula.remote
        ... def square(x):
        ...     return x * x
        >>> mobula.get(square.remote(3))
        9
        >>> mobula.get([square.remote(x) for x in range(4)], timeout=60)
        [0, 1, 4, 9]
    """
    if timeout == -1:
        timeout = None
    try:
        if isinstance(object_refs, ObjectRef):
            s = object_refs._session
            if s is not process.session:
                _check_session(s)
            if process.worker is not None:
                _warn_in_loop()
            value = value_of(s.get_one(object_refs._id, timeout), s)
            return value if object_refs._read is None else object_refs._read(value)
        if not isinstance(object_refs, list):
            return _get_other(object_refs, timeout)
        if not object_refs:
            session()
            return []
        ids = ref_ids(object_refs, ObjectRef)
        plain = ids is not None
        if ids is None:
            if all(hasattr(type(x), "_mobula_get") for x in object_refs):
                return _get_each(object_refs, timeout)
            for ref in object_refs:
                if not isinstance(ref, ObjectRef):
                    raise TypeError(f"Attempting to call `get` on the value {ref}, which is not an ray.ObjectRef.")
            ids = [ref._id for ref in object_refs]
        s = object_refs[0]._session
        if (process.session is not s or s.adoptions is not None) and any(ref._session is not s for ref in object_refs):
            return _get_each(object_refs, timeout)
        if s is not process.session:
            _check_session(s)
        if process.worker is not None:
            _warn_in_loop()
        values = _get_list(s, ids, timeout)
        return (
            values
            if plain
            else [v if ref._read is None else ref._read(v) for ref, v in zip(object_refs, values, strict=True)]
        )
    except exceptions.GetTimeoutError as e:
        from mobula._session.shared_types import GetTimeout

        if type(e) is not GetTimeout:  # a task raised it
            raise
        raise exceptions.GetTimeoutError(f"Get timed out: some object(s) not ready after {timeout} seconds.") from e


def _get_list(s: Session, ids: list[bytes], timeout: float | None) -> list[Any]:
    """Returns the values of objects.

    Without a timeout, it unpacks the first values while the tasks of the later ones still run.
    """
    values: list[Any] = []

    def unpack(stored: list[Stored]) -> None:
        values.extend(unpack_in(s, _values.unpack_all, stored[len(values) :]))

    stored = s.get(ids, timeout, meanwhile=unpack if timeout is None else None)
    if stored[-1].format == _values.ERROR:
        value_of(stored[-1], s)
    unpack(stored)
    return values


def _check_session(s: Any) -> None:
    """Rejects a ref of a session that has ended, because its object is gone."""
    check_running()
    if getattr(s, "closed", True):
        if successor(s) is not s:
            from mobula._values import errors

            raise errors.from_error_value(s.why())
        raise exceptions.SessionClosedError(
            "the ref belongs to a session that has ended, so its object is gone. Create the object again."
        )


def _get_other(x: Any, timeout: float | None) -> Any:
    if isinstance(x, ObjectRefGenerator):
        return x
    if hasattr(type(x), "_mobula_get"):
        return x._mobula_get(timeout)
    session()
    raise ValueError(
        f"Invalid type of object refs, {type(x)}, is given. "
        "'object_refs' must either be an ObjectRef or a list of ObjectRefs. "
    )


def _get_each(xs: list[Any], timeout: float | None) -> list[Any]:
    """Gets refs of several sessions, or objects that behave like refs, such as the results of compiled graphs."""
    from mobula._calls.get_each import get_each

    return get_each(xs, timeout, get)


def _warn_in_loop() -> None:
    """Warns once that a blocking get stops the event loop of an async actor."""
    worker = process.worker
    if (
        worker is None
        or not worker.is_async
        or worker.warned
        or threading.current_thread() is not threading.main_thread()
    ):
        return
    worker.warned = True
    if os.environ.get("RAY_WARN_BLOCKING_GET_INSIDE_ASYNC") == "0":
        return
    import warnings

    warnings.warn(
        "Using blocking ray.get inside async actor. This blocks the event loop. "
        "Please use `await` on object ref with asyncio.gather if you "
        "want to yield execution to the event loop instead.",
        stacklevel=3,
    )


def put(value: T, *, portable: bool = False, _owner: Any = None, _tensor_transport: str | None = None) -> ObjectRef[T]:
    """Stores a value as an object and returns its ref.

    If many calls need the same large value, put it once and pass the ref. The object is freed when its last ref is
    gone.

    Args:
        value: anything that cloudpickle can pickle. A later change of the value does not change the object.
        portable: whether Go and TypeScript can read the object too. The default is False.
        _owner: not supported. An object outlives the process that has put it.
        _tensor_transport: has no effect.

    Raises:
        TypeError: the value is a ref, or cannot be serialized.
        ObjectStoreFullError: there is no room for the value.

    Examples:
        >>> import mobula
        >>> @mobula.remote
        ... def look_up(table, key):
        ...     return table[key]
        >>> prices = mobula.put({"tea": 3, "milk": 2})
        >>> mobula.get([look_up.remote(prices, key) for key in ("tea", "milk")])
        [3, 2]
    """
    if isinstance(value, ObjectRef):
        raise TypeError(
            "Calling 'put' on an ray.ObjectRef is not allowed. If you really want to do this, "
            "you can wrap the ray.ObjectRef in a list and "
            "call 'put' on it."
        )
    if _owner is not None:
        raise ValueError(
            "_owner is not supported: objects do not belong to processes, so they outlive the process that put them"
        )
    s = process.session or session()
    packed = _values.pack(value, portable=portable)
    return ObjectRef(s.put(packed, call_site=call_site(s, sys._getframe(1))), s)


_POLL_SECONDS = 0.002
_FEW = 16
_WAITED_MAX = 100_000
"""The most ids that are cached from one wait to the next."""


@overload
def wait(
    ray_waitables: list[Ref], *, num_returns: int = 1, timeout: float | None = None, fetch_local: bool = True
) -> tuple[list[Ref], list[Ref]]: ...
@overload
def wait(
    ray_waitables: list[ObjectRefGenerator[T]],
    *,
    num_returns: int = 1,
    timeout: float | None = None,
    fetch_local: bool = True,
) -> tuple[list[ObjectRefGenerator[T]], list[ObjectRefGenerator[T]]]: ...
@overload
def wait(
    ray_waitables: list[Waitable], *, num_returns: int = 1, timeout: float | None = None, fetch_local: bool = True
) -> tuple[list[Waitable], list[Waitable]]: ...
def wait(
    ray_waitables: list[Any], *, num_returns: int = 1, timeout: float | None = None, fetch_local: bool = True
) -> tuple[list[Any], list[Any]]:
    """Waits until some of the refs are ready, and returns the ready refs and the others.

    A ref is ready when its task has returned or failed. A stream is ready when its next item is ready, and once it has
    ended.

    Args:
        ray_waitables: a list of refs or streams, without duplicates.
        num_returns: how many of them must be ready. The default is 1.
        timeout: the most seconds to wait. After that time, the function returns the refs that are ready, and raises
            nothing. By default, there is no limit.
        fetch_local: has no effect.

    Returns:
        Two lists in the given order. The first has at most ``num_returns`` ready refs, and the second has all other
            refs.

    Raises:
        TypeError: the argument is not a list of refs.
        ValueError: the list has duplicates, ``num_returns`` is invalid, or the timeout is negative.

    Examples:
        Handle each result as soon as it is ready:

        >>> import mobula
        >>> @mobula.remote
        ... def square(x):
        ...     return x * x
        >>> pending = [square.remote(x) for x in range(4)]
        >>> total = 0
        >>> while pending:
        ...     ready, pending = mobula.wait(pending)
        ...     total += mobula.get(ready[0])
        >>> total
        14
    """
    if isinstance(ray_waitables, (ObjectRef, ObjectRefGenerator)):
        expected = "ray.ObjectRef or ray.ObjectRefGenerator"
        raise TypeError(f"wait() expected a list of {expected}, got a single {expected} {ray_waitables}")
    if not isinstance(ray_waitables, list):
        raise TypeError(f"wait() expected a list of ray.ObjectRef or ray.ObjectRefGenerator, got {type(ray_waitables)}")
    if timeout is not None and timeout < 0:
        raise ValueError(f"The 'timeout' argument must be nonnegative. Received {timeout}")
    s = process.session
    ids = None
    if s is not None:  # a loop passes the refs that the last wait left, whose ids are cached and unique
        ids, s.waits.left = s.waits.left, None
        if ids is not None and not has_ids(ray_waitables, ObjectRef, ids):
            ids = None
    if ids is None:
        ids = unique_ids(ray_waitables, ObjectRef)
    streams = False
    if ids is None:
        for x in ray_waitables:
            if not isinstance(x, (ObjectRef, ObjectRefGenerator)):
                raise TypeError(
                    f"wait() expected a list of ray.ObjectRef or ray.ObjectRefGenerator, got list containing {type(x)}"
                )
        streams = any(isinstance(x, ObjectRefGenerator) for x in ray_waitables)
    s = session()
    if not ray_waitables:
        return [], []
    if ids is None:
        if len(set(ray_waitables)) != len(ray_waitables):
            raise ValueError("Wait requires a list of unique ray_waitables.")
        ids = [] if streams else [r._id for r in ray_waitables]
    if type(num_returns) is not int and num_returns % 1 == 0:  # Ray accepts the result of len(refs) / 2.
        num_returns = int(num_returns)
    if num_returns <= 0:
        raise ValueError(f"Invalid number of objects to return {num_returns}.")
    if num_returns > len(ray_waitables):
        raise ValueError("num_returns cannot be greater than the number of ray_waitables provided to ray.wait.")
    sessions = set(map(_session_of, ray_waitables)) if s.adoptions is not None else ()
    if any(successor(each) is not each for each in sessions):
        ready = _wait_across_sessions(ray_waitables, num_returns, timeout)
    elif streams:
        ready = _wait_streams(s, ray_waitables, num_returns, timeout)
    else:
        chosen = s.waits.first(ids, num_returns, timeout)
        if len(chosen) <= _FEW:
            # only one pass over all refs, which dominates a loop that takes results one by one
            others = ray_waitables.copy()
            taken = [others.pop(at) for at in reversed(chosen)]
            if len(others) <= _WAITED_MAX:
                for at in reversed(chosen):
                    del ids[at]
                s.waits.left = ids
            return taken[::-1], others
        ready = [False] * len(ids)
        for at in chosen:
            ready[at] = True
    done: list[Any] = []
    rest: list[Any] = []
    for x, is_ready in zip(ray_waitables, ready, strict=True):
        (done if is_ready and len(done) < num_returns else rest).append(x)
    return done, rest


def _session_of(waitable: Waitable) -> Session:
    return (waitable._generator_ref if isinstance(waitable, ObjectRefGenerator) else waitable)._session


def _wait_across_sessions(waitables: Sequence[Waitable], count: int, timeout: float | None) -> list[bool]:
    """Waits for refs and streams of which some belong to an earlier session.

    It polls, because a thread can wait in only one session.
    """
    import time

    deadline = float("inf") if timeout is None else time.monotonic() + timeout
    groups: dict[Session, list[Waitable]] = {}
    for x in waitables:
        groups.setdefault(_session_of(x), []).append(x)
    while True:
        ready = {
            x
            for s, group in groups.items()
            for x, is_ready in zip(group, _wait_streams(s, group, len(group), 0), strict=True)
            if is_ready
        }
        if len(ready) >= count or time.monotonic() >= deadline:
            return [x in ready for x in waitables]
        time.sleep(_POLL_SECONDS)


def _wait_streams(s: Session, waitables: Sequence[Any], count: int, timeout: float | None) -> list[bool]:
    """Waits for refs and streams together. It rechecks them after each change, until enough are ready."""
    import time

    deadline = None if timeout is None else time.monotonic() + timeout
    awaited = [x._stream if isinstance(x, ObjectRefGenerator) else x._id for x in waitables]
    s.ask([x for x in awaited if isinstance(x, bytes)], False)
    in_time = True
    while True:
        ready = [
            x._ended or x._ready() if isinstance(x, ObjectRefGenerator) else s.waits.has_come(x._id) for x in waitables
        ]
        if sum(ready) >= count or not in_time:
            return ready
        missing = [a for a, is_ready in zip(awaited, ready, strict=True) if not is_ready]
        in_time = s.waits.any_of(missing, deadline)


def cancel(ray_waitable: Waitable, *, force: bool = False, recursive: bool = True) -> None:
    """Cancels a task or a call of an actor.

    A task that has not started is dropped. A running task gets a KeyboardInterrupt. The task's refs then raise
    TaskCancelledError, unless it finished first.

    A running actor method can check ``get_runtime_context().is_canceled()``. If the method is async, its asyncio task
    is cancelled. A generator method stops at its next item.

    Args:
        ray_waitable: a ref or the stream of the task.
        force: whether the worker of a running task is killed instead of interrupted. The default is False.
        recursive: whether the tasks that the task has submitted are cancelled too. The default is True.

    Raises:
        TypeError: the argument is not a ref or a stream.
        ValueError: ``force`` is given for an actor method.

    Examples:
        >>> import time
        >>> import mobula
        >>> @mobula.remote
        ... def slow():
        ...     time.sleep(600)
        >>> ref = slow.remote()
        >>> mobula.cancel(ref)
        >>> try:
        ...     mobula.get(ref)
        ... except mobula.exceptions.TaskCancelledError:
        ...     print("cancelled")
        cancelled
    """
    if isinstance(ray_waitable, ObjectRefGenerator):
        ray_waitable = ray_waitable._generator_ref
    if not isinstance(ray_waitable, ObjectRef):
        raise TypeError(
            f"ray.cancel() only supported for object refs. For actors, try ray.kill(). Got: {type(ray_waitable)}."
        )
    if force and ray_waitable._method:
        raise ValueError("force=True is not supported for actor tasks.")
    s = session()
    own = ray_waitable._session
    (s if successor(own) is own else own).cancel(ray_waitable._id, force=force, recursive=recursive)


class _StubActor(Protocol):
    """An actor handle from generated stubs, as a type checker sees it. At run time it is an ActorHandle."""

    @classmethod
    def _make(cls, constructor: str, /, *args: object, **kwargs: object) -> object: ...


def kill(actor: ActorHandle[Any] | type[Actor] | _StubActor, *, no_restart: bool = True) -> None:
    """Kills an actor immediately.

    Running calls fail, and exit handlers do not run. To stop an actor gracefully, let it call `exit_actor`.

    Args:
        actor: a handle of the actor.
        no_restart: whether the actor stays dead. The default is True. False uses one of the actor's restarts, even
            while its constructor runs. With False, nothing happens to an actor that still waits for its process.

    Raises:
        ValueError: the argument is not an actor handle.

    Examples:
        >>> import mobula
        >>> @mobula.remote
        ... class Counter:
        ...     def __init__(self, start=0):
        ...         self.value = start
        ...
        ...     def add(self, n):
        ...         self.value += n
        ...         return self.value
        >>> counter = Counter.remote()
        >>> mobula.kill(counter)
        >>> try:
        ...     mobula.get(counter.add.remote(1))
        ... except mobula.exceptions.ActorDiedError:
        ...     print("dead")
        dead
    """
    s = session()
    if not isinstance(actor, ActorHandle):
        raise ValueError(f"ray.kill() only supported for actors. For tasks, try ray.cancel(). Got: {type(actor)}.")
    hold = actor._mobula_hold
    if s.adoptions is not None:
        s.adoptions.adopt(actor)
    if hold is not None and hold._session is not s and successor(hold._session) is not successor(s):
        from mobula.exceptions import ActorHandleNotFoundError

        raise ActorHandleNotFoundError(
            "ActorHandle objects are not valid across Ray sessions. "
            "The actor handle was created in an earlier session, which was ended by "
            "ray.shutdown(). Please create a new actor handle in the current session."
        )
    if s.reconnects and s.lost:
        s.check()  # A detached actor outlives the session, so the caller must know that it was not killed.
    s.kill_actor(actor._mobula_id, no_restart=no_restart)
    s.flush()
