"""The interface of a session: submitting calls, putting and getting objects, and closing."""

from __future__ import annotations

import contextlib
import os
import signal
import socket
import threading
import time
import weakref
from collections.abc import Callable, Sequence
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING

from mobula._gen import session_pb2, value_pb2
from mobula._session.batching import pause_for, results_ahead
from mobula._session.connection import Connection
from mobula._session.failure_watch import FailureWatch
from mobula._session.main_thread import IDLE_SECONDS
from mobula._session.opening import HANDSHAKE_SECONDS, shake_hands
from mobula._session.polling import new_poller
from mobula._session.shared_types import (
    CACHED_MAX,
    FORMAT_ERROR,
    INDEX_0,
    PENDING,
    READY,
    U32,
    GetTimeout,
    Moved,
    MultiResult,
    PackedValue,
    Stored,
    Waiter,
    encode_value,
    error_value,
    rare_fields,
)
from mobula._session.stream import Stream
from mobula._session.threads import Flusher, Reader
from mobula._session.waits import Waits
from mobula._wire import frames, tags
from mobula._wire.conn import Conn
from mobula._wire.frames import frame, varint
from mobula._wire.locks import Lock

if TYPE_CHECKING:
    from mobula._calls.adoptions import Adoptions
    from mobula._calls.arguments import StoredArguments

_ARGS_MAX = frames.FRAME_MAX - (64 << 10)
"""The size limit for the arguments of a call. They must fit in one frame with the other fields."""
_TASK_ID = tags.SUBMIT_TASK_ID + tags.TASK_ID
_ACTOR_ID = tags.SUBMIT_ACTOR_ID + tags.TASK_ID
_PUT = tags.PUT_OBJECT_ID + tags.OBJECT_ID
_READ_BACK_SECONDS = 5.0
"""The least time that a get allows for a ready value while the job's values overflow.

Otherwise this process would have had a copy.
"""
_EARLIER_ERROR_SECONDS = 0.1
"""How long a get that knows of a failure waits for an earlier object that it has requested. That one may have failed
long ago, and its error comes first."""
_RELEASES = 64
"""When this many releases are pending, the next submit or put sends them."""
_SHARING_CALLS = 64  # limits.md: sharingCalls
"""At most this many pending calls keep their stored arguments for later calls. The oldest call gives way."""


class Session(Connection):
    """An open session. All methods may be called from any thread.

    Attributes:
        job_id, node_id: 16 bytes each.
        namespace: the namespace of the job.
        node_pid: the process id of the node manager.
        address: the address at which other processes reach the node.
        limits: the protocol limits that both sides observe.
        role: session_pb2.ROLE_DRIVER or ROLE_WORKER.
        registry: the registered templates and call sites.
        failures: the errors that the program has not seen.
        queries: the pending queries.
        waits: the state of `mobula.wait`.
        work: the tasks of a worker.
        gateway: the address to which a remote driver is connected. It is empty if the node is on this machine.
        adoptions: is set if the driver had another session before a loss or a drain.
        stored_arguments: is set when the first large argument is stored.
    """

    gateway = ""
    _handshake_seconds = HANDSHAKE_SECONDS

    def __init__(
        self,
        sock: socket.socket,
        hello: session_pb2.Hello,
        *,
        notice: Callable[[session_pb2.Notice], None] | None = None,
        unhandled: Callable[[bytes], None] | None = None,
        handshake_seconds: float | None = None,
    ) -> None:
        """Opens a session on a connected socket, and takes ownership of the socket.

        Args:
            sock: a Unix stream socket.
            hello: the first frame. This method fills in the protocol version, pid, language and credit.
            notice: is called with each Notice, on the reading thread and without locks.
            unhandled: is called with the encoded error of a call whose last ref was dropped before the program saw the
                error. The lock is held, so the function may only record the error.
            handshake_seconds: how long the node may take to answer, instead of the default.

        Raises:
            Refused: the node refused the session.
            ConnectionError: the node is gone, or the peer is not a node.
        """
        lock = Lock()
        conn = Conn(sock, lock)
        try:
            welcome = shake_hands(conn, hello, handshake_seconds or self._handshake_seconds)
        except BaseException:
            conn.close()
            raise
        conn.poller = new_poller() if hello.role == session_pb2.ROLE_DRIVER and not self.gateway else None
        super().__init__(conn, lock, hello.role, welcome, notice, unhandled)
        self.job_id = welcome.job_id
        self.node_id = welcome.node_id
        self.namespace = welcome.namespace
        self.address = welcome.address
        self.limits = welcome.limits
        self.network_address = welcome.network_address
        self.cluster_id = welcome.cluster_id
        self.bundle_selectors = welcome.bundle_selectors
        self.submit_names = welcome.submit_names
        self.collects_items = welcome.collects_items
        self.welcome = welcome  # has the flags that say which options the node applies
        self.reconnects = hello.reconnects
        self.adopts = welcome.adopts
        self.adoptions: Adoptions | None = None
        self.stored_arguments: StoredArguments | None = None
        self.waits = Waits(self, self._values)
        self._streams: dict[bytes, Stream] = {}  # streams that `stream` has not returned yet; guarded by lock
        _sessions.add(self)
        if self.role == session_pb2.ROLE_DRIVER:
            self._start_flusher()  # If a ref's finalizer had to start it, a Ctrl-C in that time would be lost.
        if self.role == session_pb2.ROLE_WORKER and threading.current_thread() is threading.main_thread():
            signal.signal(signal.SIGURG, self._on_signal)
            self._conn.limit_waits(IDLE_SECONDS)
        with self._lock:
            self._dispatch()  # frames that arrived together with Welcome
        self._after_dispatch()
        if self.role == session_pb2.ROLE_DRIVER and hello.wants_logs:
            self.watch()

    # --- calls and puts -----------------------------------------------------------------------------------------------
    def submit(
        self,
        template: int,
        packed: PackedValue,
        ref_args: Sequence[tuple[int, bytes]] = (),
        keywords: Sequence[str] = (),
        *,
        returns: int = 1,
        streaming: bool = False,
        actor_id: bytes = b"",
        parent: int = 0,
        call_site: int = 0,
        traceparent: str = "",
        tracestate: str = "",
        baggage: str = "",
        name: str = "",
    ) -> bytes:
        """Submits one call and returns its task id. It waits only if there is no credit.

        The process gets one hold on each of the objects 0 to returns - 1. Arguments are sent inline, so the caller must
        put large arguments first and pass their refs.

        Raises:
            SessionLost: the session has ended.
            ValueError: the arguments together are too large.
        """
        if self.adoptions is not None:
            self.adoptions.adopt(packed.keep)
        args = encode_value(packed)
        if len(args) > _ARGS_MAX:
            raise ValueError(
                f"the arguments have {len(args):,} bytes together, more than {_ARGS_MAX:,}: "
                "put the large ones and pass their refs"
            )
        task_id = self.new_id()
        parts = [_TASK_ID, task_id, tags.SUBMIT_TEMPLATE, varint(template), tags.SUBMIT_ARGS, varint(len(args)), args]
        if parent:
            parts += (tags.SUBMIT_PARENT, varint(parent))
        if call_site:
            parts += (tags.SUBMIT_CALL_SITE, varint(call_site))
        if actor_id:
            parts += (_ACTOR_ID, actor_id)
        if ref_args or keywords or traceparent or name or baggage:
            parts.append(rare_fields(ref_args, keywords, traceparent, tracestate, name, baggage))
        body = b"".join(parts)
        oid = task_id + INDEX_0
        target: bytes | MultiResult | Stream = oid
        if streaming:
            target = Stream(self, task_id)
        elif returns != 1:
            target = MultiResult(task_id, returns)
        if ref_args:
            self.failures.handled([oid for _, oid in ref_args])
        try:
            with self._lock:
                size = len(body) + 10  # the sequence field takes up to 10 bytes, and credit counts the whole body
                if (
                    self._used_bytes + size > self._credit_bytes
                    or self._used_count >= self._credit_count
                    or self._ended is not None
                ):
                    self._await_credit(size)
                sequence = self._sequence + 1
                body = tags.SUBMIT_SEQUENCE + varint(sequence) + body
                data = frame(frames.SUBMIT, body)
                size = len(body)
                length = len(data)
                values = self._values
                if target is not oid:
                    for i in range(1, 1 if streaming else returns):
                        values[task_id + U32(i)] = PENDING
                    if streaming:
                        self._streams[task_id] = target  # type: ignore[assignment]
                conn = self._conn
                values[oid] = PENDING
                self._pending[sequence] = target
                self._sequence = sequence
                self._used_bytes += size
                self._used_count += 1
                conn.out_bytes += length
                conn.out.append(data)
                if len(self._released) >= _RELEASES:
                    self._append_releases()
            self._kick()
        except BaseException:
            # an interrupt came after the call was queued, so the caller will never get its refs
            if oid in self._values:
                self._release_results(task_id, target)
            raise
        return task_id

    def share(self, task_id: bytes, arguments: Sequence[object]) -> None:
        """Keeps the refs of the stored arguments of a call that was just submitted, until the call has finished."""
        self.watch_lazily()  # The results must be read even if the program never waits for them.
        with self._lock:
            # The call is the newest, unless it has already finished or other threads have submitted since.
            for sequence, target in islice(reversed(self._pending.items()), _SHARING_CALLS):
                if (target[:16] if type(target) is bytes else target.task_id) != task_id:
                    continue
                if type(target) is bytes:  # The fast path for single results would not drop the refs.
                    self._pending[sequence] = MultiResult(task_id, 1)
                calls = self._shared_arguments
                if len(calls) >= _SHARING_CALLS:
                    del calls[next(iter(calls))]
                calls[sequence] = arguments
                return

    def put(
        self,
        packed: PackedValue,
        *,
        call_site: int = 0,
        for_call: bool = False,
        comparisons: list[Callable[[PackedValue], bool]] | None = None,
    ) -> bytes:
        """Stores a value as an object and returns its 20-byte id. The process gets one hold on it.

        Set ``for_call`` if a call with this argument is submitted next. The node then gets both in one write.
        `Store.write` describes ``comparisons``.

        Raises:
            SessionLost: the session has ended.
            StoreFull: the object store has no room for the value.
            ValueError: the value contains too many refs.
        """
        if self.adoptions is not None:
            self.adoptions.adopt(packed.keep)
        oid = self.new_id() + INDEX_0
        value = b""
        try:
            inline = packed.size <= self.payloads.inline_max
            value = encode_value(packed) if inline else self.payloads.shared().write(packed, comparisons)
            body = _PUT + oid + tags.PUT_VALUE + varint(len(value)) + value
            if call_site:
                body += tags.PUT_CALL_SITE + varint(call_site)
            data = frame(frames.PUT, body)
            length = len(data)
            with self._lock:
                size = len(body)
                if (
                    self._used_bytes + size > self._credit_bytes
                    or self._used_count >= self._credit_count
                    or self._ended is not None
                ):
                    self._await_credit(size)
                conn = self._conn
                # A reader of a stored value must ask the node, which then pins it.
                self._values[oid] = value if inline and not (self._overflowing and size > CACHED_MAX) else READY
                self._used_bytes += size
                self._used_count += 1
                conn.out_bytes += length
                conn.out.append(data)
                if len(self._released) >= _RELEASES:
                    self._append_releases()
            if not for_call:
                self._kick()
        except BaseException:
            if oid in self._values:  # an interrupt came after the value was queued
                self.release(oid)
            elif value:
                self.payloads.discard(value)
            raise
        return oid

    def _release_results(self, task_id: bytes, target: bytes | MultiResult | Stream) -> None:
        """Drops the holds of a call whose refs the caller will never get."""
        if isinstance(target, Stream):
            self._streams.pop(task_id, None)
            target.close()
        for i in target.left if isinstance(target, MultiResult) else (0,):
            self.release(task_id + U32(i))

    def _await_credit(self, size: int) -> None:
        """Waits until there is credit for a frame of this size. Needs the lock, and releases it while waiting."""
        while True:
            self.check()
            if self._used_bytes + size <= self._credit_bytes and self._used_count < self._credit_count:
                return
            waiter = Waiter()
            self._starved.append(waiter)
            self._lock.release()
            try:
                self.wait_for(waiter, None)
            finally:
                self._lock.acquire()
                if waiter in self._starved:
                    self._starved.remove(waiter)

    # --- getting ------------------------------------------------------------------------------------------------------
    def get_one(self, object_id: bytes, timeout: float | None = None) -> Stored:
        """Returns the value of an object. See get."""
        value = self._values.get(object_id)
        if not value and timeout is None and self.role == session_pb2.ROLE_DRIVER:
            self._lead_for(object_id)
            value = self._values.get(object_id)
        if value:
            if self._unseen:
                self.failures.handled((object_id,), is_read=True)
            try:
                return self.payloads.open(object_id, value)  # type: ignore[arg-type]
            except Moved:
                pass
        return self.get((object_id,), timeout)[0]

    def get(
        self,
        ids: Sequence[bytes],
        timeout: float | None = None,
        *,
        release_cpu: bool = True,
        meanwhile: Callable[[list[Stored]], None] | None = None,
    ) -> list[Stored]:
        """Waits for objects and returns their values in the order of ids.

        If an object fails, the get waits for no other object. The list then ends early, and its last entry is the first
        known error, with FORMAT_ERROR. The end of the session is reported as such an error.

        If release_cpu is false, a task keeps its CPUs while it waits. Use that for objects that the node already has.
        Before each wait, ``meanwhile`` is called with the values that have arrived so far.

        Raises:
            GetTimeout: some values had not arrived after timeout seconds.
        """
        watches: list[FailureWatch] = []
        try:  # The loop is a function of its own, because an interrupt at its jump could skip the clean-up.
            return self._get(ids, timeout, watches, release_cpu=release_cpu, meanwhile=meanwhile)
        finally:
            if watches:
                with self._lock:
                    self._failure_watches.discard(watches[0])

    def _get(
        self,
        ids: Sequence[bytes],
        timeout: float | None,
        watches: list[FailureWatch],
        *,
        release_cpu: bool,
        meanwhile: Callable[[list[Stored]], None] | None,
    ) -> list[Stored]:
        """Implements `get`. If it registers a watch, it adds it to ``watches``."""
        deadline = None if timeout is None else time.monotonic() + timeout
        values = self._values
        asked = False
        began = 0.0
        watch = None
        got: list[Stored] = []
        for at, oid in enumerate(ids):
            value = values.get(oid)
            if not value:
                if not asked:
                    asked = True
                    began = time.monotonic()
                    self.ask(ids[at:], True)
                    if at + 1 < len(ids):
                        with self._lock:
                            watches.append(watch := FailureWatch(ids[at:], values))
                            self._failure_watches.add(watch)
                if meanwhile is not None and got:
                    meanwhile(got)
                pause = None
                if deadline is None and self.role == session_pb2.ROLE_DRIVER and len(self._pending) > 1:
                    pause = partial(self._pause_before, oid, len(ids) - at, began)
                value = self._await(oid, deadline, timeout, release_cpu=release_cpu, pause=pause, watch=watch)
            try:
                stored = self.payloads.open(oid, value) if value else self._first_error(ids, watch, began)  # type: ignore[arg-type]
            except Moved:
                stored = self.get((oid,), timeout, release_cpu=release_cpu)[0]
            got.append(stored)
            if stored.format == FORMAT_ERROR:
                self.failures.handled(ids, is_read=True)
                break
        self.forget_unheld(ids)
        return got

    def _first_error(self, ids: Sequence[bytes], watch: FailureWatch, began: float) -> Stored:
        """Returns the first error of a get that has requested its objects at the time ``began``."""
        for oid in ids:
            if oid == watch.first:
                break
            if oid in self._asked:
                with contextlib.suppress(GetTimeout):
                    self._await(oid, began + _EARLIER_ERROR_SECONDS, None, release_cpu=False, pause=None)
        assert watch.first is not None
        return self.get((watch.first,), release_cpu=False)[0]

    def _pause_before(self, oid: bytes, wanted: int, began: float) -> float:
        """Returns how long a get may pause before it reads.

        The get still wants so many values, of which oid is the first.
        """
        with self._lock:
            expected = results_ahead(self._pending, oid, wanted)
        return pause_for(expected, time.monotonic() - began)

    def peek(self, object_id: bytes) -> Stored | None:
        """Returns the value of an object if it has arrived, or None."""
        value = self._values.get(object_id)
        try:
            return self.payloads.open(object_id, value) if value else None  # type: ignore[arg-type]
        except Moved:
            return self.get((object_id,))[0]  # the node has the value, so this does not wait long

    def _await(
        self,
        oid: bytes,
        deadline: float | None,
        timeout: float | None,
        *,
        release_cpu: bool,
        pause: Callable[[], float] | None,
        watch: FailureWatch | None = None,
    ) -> bytes:
        """Waits for the value of a requested object. It returns an empty value if the watch has seen a failure."""
        if deadline is not None and self._overflowing and self._values.get(oid) == READY:
            deadline = max(deadline, time.monotonic() + _READ_BACK_SECONDS)
        while True:
            value = self._values.get(oid)
            if value:
                return value  # type: ignore[return-value]
            waiter = Waiter()
            if watch is not None:
                with self._lock:
                    if watch.first is not None:
                        return b""
                    watch.waiter = waiter
            waiter.pause = None if oid in self._asked else pause  # the answer to a request comes at once
            if not self.expect(waiter, oid):
                self.ask((oid,), True)
                continue
            try:
                came = self.wait_for(waiter, deadline, release_cpu=release_cpu)
            finally:
                if waiter.need > 0 or (watch is not None and watch.first is not None):
                    self.unpark(waiter, (oid,))
            if not came:
                raise GetTimeout(f"object {oid.hex()} was not ready within {timeout} s")

    def on_ready(self, object_id: bytes, callback: Callable[[bytes], None]) -> None:
        """Calls callback(object_id) once, when the value has arrived and `peek` returns it.

        The callback runs on the reading thread without locks. If the value has already arrived, the callback runs
        immediately.
        """
        self.ask((object_id,), True)
        with self._lock:
            value = self._values.get(object_id)
            if not value:
                self.call_when(object_id, callback)
        if value:
            callback(object_id)
            return
        self._kick()
        self.watch()

    # --- tasks and actors ---------------------------------------------------------------------------------------------
    def stream(self, task_id: bytes) -> Stream:
        """Returns the stream of a streaming call that this process submitted.

        It may be called only once for each call.
        """
        return self._streams.pop(task_id)

    def consumed(self, task_id: bytes, items: int) -> None:
        """Reports the total number of items read to the producer, for generator_backpressure."""
        self.post(frames.CONSUMED, session_pb2.Consumed(object_id=task_id + INDEX_0, items=items).SerializeToString())

    def cancel(self, object_id: bytes, *, force: bool = False, recursive: bool = False) -> None:
        """Asks the node to cancel the task that produces the object."""
        self.post(
            frames.CANCEL, session_pb2.Cancel(object_id=object_id, force=force, recursive=recursive).SerializeToString()
        )

    def kill_actor(self, actor_id: bytes, *, no_restart: bool = True) -> None:
        """Asks the node to kill an actor."""
        self.post(
            frames.KILL_ACTOR,
            session_pb2.KillActor(actor_id=actor_id, no_restart=no_restart, from_handle=True).SerializeToString(),
        )

    # --- the end ------------------------------------------------------------------------------------------------------
    def close(
        self,
        reason: str = "closed by the program",
        timeout: float = 2.0,
        *,
        failure: str = "",
        exit_status_unknown: bool = False,
    ) -> None:
        """Closes the session gracefully. Pending results resolve to SESSION_CLOSED. A second call does nothing.

        If ``failure`` is not empty, the driver's job fails with that text. ``exit_status_unknown`` says that the job
        may have failed.
        """
        self.payloads.detach()
        goodbye = session_pb2.Goodbye(reason=reason, exit_status_unknown=exit_status_unknown)
        if failure:
            goodbye.error.kind, goodbye.error.message = value_pb2.ERROR_KIND_SESSION_CLOSED, failure
        with self._lock:
            if self._closing or self._ended is not None:
                done = True
            else:
                done = False
                self._closing = True
                self._append_releases()
                self.append(frame(frames.GOODBYE, goodbye.SerializeToString()))
        if not done:
            waiter = Waiter()
            with self._lock:
                self.park(waiter, b"")  # no object has this id, so only the end of the session wakes the waiter
            self.wait_for(waiter, time.monotonic() + timeout, release_cpu=False)
        self._fail("the session was closed")
        self._shut(socket.SHUT_RDWR)  # wakes the reading thread
        self._flusher.join(timeout)
        self._reader.join(timeout)
        self._conn.close()

    def _close_after_fork(self) -> None:
        """Ends the session in a forked child process, because the connection belongs to the parent."""
        self.lock = self._lock = Lock()
        self._conn.leave(self._lock)
        self._armed = True  # keeps the flusher from starting
        self._flusher, self._reader = Flusher(self), Reader(self)
        self._leader = None
        self._followers.clear()
        self._ended = error_value(
            value_pb2.ERROR_KIND_SESSION_CLOSED,
            f"process {os.getpid()} was forked from process {self._pid}, whose session it cannot share",
            "start subprocesses by spawn or forkserver, or call init() in them",
            value_pb2.EXECUTION_NOT_EXECUTED,
        )
        lost = self._lost()
        for oid, value in self._values.items():
            if not value:
                self._values[oid] = lost
        self._callbacks.clear()
        self._parked.clear()
        self.payloads.leave()
        if self.role == session_pb2.ROLE_WORKER:
            signal.signal(signal.SIGURG, signal.SIG_DFL)


_sessions: weakref.WeakSet[Session] = weakref.WeakSet()


def _forked() -> None:
    for session in list(_sessions):
        session._close_after_fork()


os.register_at_fork(after_in_child=_forked)
