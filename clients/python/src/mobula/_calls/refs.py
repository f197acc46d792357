"""Object refs, and the futures that wait for them."""

from __future__ import annotations

import sys
import threading
from collections import deque
from collections.abc import Callable, Generator, Sequence
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any, ClassVar, Generic, TypeVar, cast

from mobula import _values
from mobula._calls.ids import JobID, TaskID, check_id
from mobula._session.process import process, session
from mobula._wire.hot import Ref, make_refs
from mobula._wire.locks import Lock

if TYPE_CHECKING:
    import asyncio
    import concurrent.futures

    from mobula._session.session import Session
    from mobula._session.shared_types import Stored

T = TypeVar("T")
T_co = TypeVar("T_co", covariant=True)

INDEX_0 = b"\0\0\0\0"
"""The suffix that turns a task's id into the id of its first result."""


class ObjectRef(Ref, Generic[T_co]):
    """A reference to a value that may not exist yet: the result of a task, or a value that was put.

    The value, or the task's error, exists while any ref to it exists. ``get`` waits for the value, and ``await`` waits
    for it in asyncio. A ref that is an argument of a call is replaced by its value before the call runs. A ref inside
    an argument stays a ref.

    Examples:
        >>> import mobula
        >>> @mobula.remote
        ... def square(x):
        ...     return x * x
        >>> ref = square.remote(3)
        >>> mobula.get(square.remote(ref))
        81

        A ref also works with asyncio and with ``concurrent.futures``:

        >>> import asyncio
        >>> async def main():
        ...     return await ref
        >>> asyncio.run(main())
        9
        >>> ref.future().result()
        9
    """

    __slots__ = ()
    _read: ClassVar[Any] = None
    """Converts a value to the type that the ref was declared with. It is None if no conversion is needed."""

    def _hold(self, id: bytes) -> Session:
        check_id(id, 20)
        s = holder_of(id)
        s.hold(id)
        return s

    def __repr__(self) -> str:
        return f"ObjectRef({self._id.hex()})"

    def __reduce__(self) -> tuple[Any, ...]:
        _note_sent(self)
        return _values.load_ref, (_values.collect_ref(self._id, self),)

    def __copy__(self) -> ObjectRef[T_co]:
        return self

    def __deepcopy__(self, memo: object) -> ObjectRef[T_co]:
        return self

    @staticmethod
    def size() -> int:
        """Returns the number of bytes of an id."""
        return 20

    @classmethod
    def nil(cls) -> ObjectRef[Any]:
        """Returns the nil ref, which refers to no object."""
        return ObjectRef(_NIL, _NOBODY)  # type: ignore[arg-type]

    @classmethod
    def from_random(cls) -> ObjectRef[Any]:
        """Returns a ref with a random id, whose object does not exist."""
        import os

        return ObjectRef(os.urandom(20), _NOBODY)  # type: ignore[arg-type]

    @classmethod
    def from_hex(cls, hex_id: str) -> ObjectRef[Any]:
        """Creates a ref from a hexadecimal id."""
        return ObjectRef(bytes.fromhex(hex_id))

    @classmethod
    def from_binary(cls, id: bytes) -> ObjectRef[Any]:
        """Creates a ref from the bytes of an id."""
        return ObjectRef(id)

    def binary(self) -> bytes:
        """Returns the id's 20 bytes."""
        return self._id

    def hex(self) -> str:
        """Returns the id in hexadecimal."""
        return self._id.hex()

    def is_nil(self) -> bool:
        """Reports whether this is the nil ref."""
        return self._id == _NIL

    def task_id(self) -> TaskID:
        """Returns the id of the task that produces the value. A put has its own unique task id."""
        return TaskID(self._id[:16])

    def job_id(self) -> JobID:
        """Returns the id of the job of this process."""
        return JobID(self._session.job_id)

    def call_site(self) -> str:
        """Returns an empty string, because a ref does not record where it was created."""
        return ""

    def owner_address(self) -> str:
        """Returns an empty string, because objects belong to nodes and not to processes."""
        return ""

    def __await__(self) -> Generator[Any, None, T_co]:
        return self.as_future().__await__()

    def as_future(self, _internal: bool = True) -> asyncio.Future[T_co]:
        """Returns an asyncio future, which completes when the value arrives.

        It belongs to the running loop, or else to the loop that is set for this thread.
        """
        import asyncio

        loop = asyncio.get_event_loop()
        future: asyncio.Future[T_co] = loop.create_future()
        arrivals = _arrivals(loop)
        self._session.on_ready(self._id, lambda *_: arrivals.arrived(self, future))
        return future

    def future(self) -> concurrent.futures.Future[T_co]:
        """Returns a future that completes when the value arrives. Its callbacks run on a dedicated thread."""
        import concurrent.futures

        future: concurrent.futures.Future[T_co] = concurrent.futures.Future()
        future.set_running_or_notify_cancel()
        self._session.on_ready(self._id, lambda *_: _deliver(lambda: _settle(self, future)))
        return future

    def _on_completed(self, callback: Callable[[Any], None]) -> None:
        """Calls ``callback`` with the value, or with the task's exception, when it arrives."""

        def run() -> None:
            value: Any
            try:
                value = take(self)
            except BaseException as e:  # the object is an error
                value = e
            callback(value)

        self._session.on_ready(self._id, lambda *_: _deliver(run))


class _Nobody:
    """The placeholder session of refs without an object. It has no holds, so nothing is released."""

    job_id = b"\xff" * 16


_NIL = b"\xff" * 20
_NOBODY = _Nobody()


def _note_sent(ref: ObjectRef[Any]) -> None:
    """Leaves the error of a ref to those who receive the ref."""
    if (failures := getattr(ref._session, "failures", None)) is not None:  # The nil ref has no session.
        failures.sent(ref._id)


def take(ref: ObjectRef[T]) -> T:
    """Returns the value of a ref that has already arrived. If the value is an error, raises it."""
    try:
        stored = ref._session.get_one(ref._id, 0)
    except TimeoutError:  # This process has dropped its copy since the arrival, and the node sends another.
        stored = ref._session.get((ref._id,), release_cpu=False)[0]
    value: T = value_of(stored, ref._session)
    return value if ref._read is None else ref._read(value)


def value_of(stored: Stored, s: Session) -> Any:
    """Unpacks a value that has arrived in a session. If it is an error, raises it."""
    if stored.refs and stored.format == _values.ERROR:
        from mobula._values.errors import unpack_error

        raise unpack_error(stored.meta, lambda oid: _stored_pickle(s, oid) if oid in stored.refs else None)
    if stored.refs and s.reconnects:
        value = unpack_in(s, _values.unpack, stored.format, stored.meta, stored.buffers, stored.refs)
    else:
        value = _values.unpack(stored.format, stored.meta, stored.buffers, stored.refs)
    if stored.format == _values.ERROR:
        raise value  # type: ignore[misc]
    return value


def _stored_pickle(s: Session, object_id: bytes) -> bytes | None:
    """Returns the pickle of a large exception, which its error holds. Returns None if the object is lost."""
    s.hold(object_id)
    ref: ObjectRef[bytes] = ObjectRef(object_id, s)
    (stored,) = s.get((ref._id,), release_cpu=False)
    return (
        None
        if stored.format == _values.ERROR
        else cast("bytes", _values.unpack(stored.format, stored.meta, stored.buffers, stored.refs))
    )


_unpacking: ContextVar[Session | None] = ContextVar("mobula_unpacking", default=None)


def unpack_in(s: Session, unpack: Callable[..., T], *arguments: object) -> T:
    """Calls ``unpack``. The refs that it creates belong to ``s``, even if the driver has a newer session by then."""
    outer = _unpacking.get()
    try:
        _unpacking.set(s)
        return unpack(*arguments)
    finally:
        _unpacking.set(outer)


def holder_of(object_id: bytes) -> Session:
    """Returns the session in which a new ref to an object gets its hold."""
    s = session()
    return s if s.adoptions is None else _unpacking.get() or s.adoptions.holder(bytes(object_id))


class _Arrivals:
    """Passes values to the thread of an asyncio loop.

    Values that arrive while a wake-up is pending share that wake-up.
    """

    __slots__ = ("_lock", "_loop", "_ready", "_scheduled", "_thread")

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._thread = threading.get_ident()
        self._lock = Lock()
        self._ready: deque[tuple[ObjectRef[Any], asyncio.Future[Any]]] = deque()
        self._scheduled = False  # guarded by _lock

    def arrived(self, ref: ObjectRef[Any], future: asyncio.Future[Any]) -> None:
        """Records that a value has arrived. It may be called on any thread."""
        self._ready.append((ref, future))
        with self._lock:
            if self._scheduled:
                return
            self._scheduled = True
        try:
            if threading.get_ident() == self._thread:
                self._loop.call_soon(self._drain)
            else:
                self._loop.call_soon_threadsafe(self._drain)
        except RuntimeError:  # the loop is closed, so nothing waits
            self._ready.clear()

    def _drain(self) -> None:
        with self._lock:
            self._scheduled = False
        ready = self._ready
        while ready:
            ref, future = ready.popleft()
            if not future.done():
                _settle(ref, future)


def _settle(ref: ObjectRef[Any], future: asyncio.Future[Any] | concurrent.futures.Future[Any]) -> None:
    """Completes a future with the value of its ref."""
    try:
        value = take(ref)
    except StopIteration as e:  # a future cannot hold StopIteration
        wrapped = RuntimeError("the task raised StopIteration")
        wrapped.__cause__ = e
        future.set_exception(wrapped)
    except BaseException as e:  # the future raises it
        future.set_exception(e)
    else:
        future.set_result(value)


def _arrivals(loop: asyncio.AbstractEventLoop) -> _Arrivals:
    arrivals: _Arrivals | None = getattr(loop, "_mobula_arrivals", None)
    if arrivals is None:
        arrivals = _Arrivals(loop)
        try:
            loop._mobula_arrivals = arrivals  # type: ignore[attr-defined]
        except AttributeError:  # a loop that is written in C, such as uvloop's
            arrivals = _foreign_loops.setdefault(id(loop), arrivals)
            if arrivals._loop is not loop:
                arrivals = _foreign_loops[id(loop)] = _Arrivals(loop)
    return arrivals


_foreign_loops: dict[int, _Arrivals] = {}


class CallbackThread:
    """A thread that runs the program's callbacks.

    They must not run on the thread that reads the session, because they may wait for it.
    """

    def __init__(self, name: str) -> None:
        import queue

        self.queue: queue.SimpleQueue[Callable[[], None]] = queue.SimpleQueue()
        threading.Thread(target=self._run, name=name, daemon=True).start()

    def _run(self) -> None:
        while True:
            callback = self.queue.get()
            try:
                callback()
            except BaseException as e:  # from the user's callback, including SystemExit; later callbacks must still run
                sys.excepthook(type(e), e, e.__traceback__)
            del callback


_callback_thread: CallbackThread | None = None
_callback_thread_lock = Lock()


def _deliver(callback: Callable[[], None]) -> None:
    global _callback_thread
    thread = _callback_thread
    if thread is None:
        with _callback_thread_lock:
            if _callback_thread is None:
                _callback_thread = CallbackThread("mobula-callbacks")
            thread = _callback_thread
    thread.queue.put(callback)


def _after_fork() -> None:
    global _callback_thread, _callback_thread_lock
    _callback_thread, _callback_thread_lock = None, Lock()
    _foreign_loops.clear()


def _many(object_ids: Sequence[bytes]) -> list[ObjectRef[Any]]:
    """Creates refs for ids that another hold currently covers."""
    ids = list(object_ids)
    s = holder_of(ids[0]) if ids else session()
    s.hold_all(ids)
    return make_refs(ObjectRef, ids, s)


def _keep(object_id: bytes, owner: object) -> None:
    process.kept[object_id] = owner


def install_ref_hooks(
    handle: type, to_wire: Callable[[Any], tuple[bytes, str | None]], from_wire: Callable[[bytes, str], object]
) -> None:
    """Registers how refs and actor handles are written to values and read from them.

    The module `handle` calls it on import.
    """

    def to(x: Any) -> tuple[bytes, str | None]:
        if not isinstance(x, ObjectRef):
            return to_wire(x)
        _note_sent(x)
        return x._id, None

    def of(object_id: bytes, class_name: str | None) -> object:
        return ObjectRef(bytes(object_id)) if class_name is None else from_wire(object_id, class_name)

    _values.ref_hooks((ObjectRef, handle), to, of, ObjectRef)
    _values.session_hooks(_many, _keep)


def _register_after_fork() -> None:
    import os

    if hasattr(os, "register_at_fork"):
        os.register_at_fork(after_in_child=_after_fork)


_register_after_fork()
