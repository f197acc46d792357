"""Tracks the objects of a process: the values that have arrived, the waiters for other values, and the holds."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable

from mobula._gen import session_pb2, value_pb2
from mobula._session.failure_watch import ERROR_PREFIX, FailureWatch
from mobula._session.failures import Failures
from mobula._session.shared_types import (
    IDS_MAX,
    INDEX_0,
    OVERFLOW_CACHE,
    PENDING,
    READY,
    RESULT_WINDOW,
    U32,
    UNASKED,
    MultiResult,
    Waiter,
    session_lost,
)
from mobula._session.stream import Stream
from mobula._wire import frames, tags
from mobula._wire.conn import Conn
from mobula._wire.frames import HEADER, frame, varint
from mobula._wire.hot import Core
from mobula._wire.locks import Lock

_ONE_OBJECT = tags.OBJECT_IDS + tags.OBJECT_ID
_ASKED_ONE = tags.BLOCKED_ASKED + bytes((len(_ONE_OBJECT) + 20,)) + _ONE_OBJECT


class Objects(Core):
    """The objects of a session, and the handlers of the frames that change them. No method waits or uses the socket."""

    def __init__(self, conn: Conn, lock: Lock, unhandled: Callable[[bytes], None] | None) -> None:
        super().__init__()
        self.conn = self._conn = conn
        self.lock = self._lock = lock

        # Guarded by lock, except for reads of single entries. Core documents the fields that have no comment.
        self._ended = None
        self._values = {}
        self._extra = {}
        self._asked = {}
        self._pending = {}
        self._parked = {}
        self._callbacks = {}
        self._fired: deque[tuple[bytes, list[Callable[[bytes], object]]]] = deque()  # callbacks that are due
        self._sequence = 0
        self._credit_bytes = self._credit_count = 0
        self._used_bytes = self._used_count = 0
        self._starved: list[Waiter] = []  # waiters for submit credit
        self._unheld: set[bytes] = set()  # ids that are in _values only for a get, without a hold
        # ids that this process holds, but for which the node has not given a hold
        self._unconfirmed: set[bytes] = set()
        # by sequence, oldest first: the refs of stored arguments that later calls may share while this call is pending
        self._shared_arguments: dict[int, object] = {}
        self._overflowing = False  # the job's inline values overflow its budget
        # the ids and sizes of such values that have arrived, oldest first
        self._overflow: deque[tuple[bytes, int]] = deque()
        self._overflow_bytes = 0
        self._unseen = {}
        self.failures = Failures(self, self._values, self._unseen, self._callbacks, unhandled)
        self._failure_watches: set[FailureWatch] = set()  # of the gets of lists that wait
        self._consumed = 0
        self._granted = RESULT_WINDOW
        self.urgent = False  # the output has a frame that must be written immediately

        # Not guarded, because finalizers append to them.
        self._released = []
        self._unpinned = deque()
        self._closed_streams = deque()

    # --- frames -------------------------------------------------------------------------------------------------------
    def append(self, data: bytes) -> None:
        """Appends a complete frame to the output. Needs the lock."""
        conn = self._conn
        conn.out_bytes += len(data)
        conn.out.append(data)

    def _consume(self, size: int) -> bool:
        """Counts received result bytes.

        When half of the window is used, it grants the node more credit and returns True. Needs the lock.
        """
        self._consumed += size
        if self._granted - self._consumed > RESULT_WINDOW // 2:
            return False
        self._granted = self._consumed + RESULT_WINDOW
        self.append(frame(frames.CREDIT, session_pb2.Credit(bytes=self._granted).SerializeToString()))
        self.urgent = True
        return True

    def _grant(self, credit_bytes: int, credit_count: int) -> None:
        """Records the total credit for submissions. Needs the lock."""
        self._credit_bytes = max(self._credit_bytes, credit_bytes)
        self._credit_count = max(self._credit_count, credit_count)
        for waiter in self._starved:
            waiter.tell()

    def _on_result(self, payload: bytes) -> None:
        """Handles a Result frame: a task's result, a stream item or the answer to a Get."""
        result = session_pb2.Result.FromString(payload)
        value = result.value
        self._consume(len(value))
        if result.overflowing:
            self._overflowing = True
            if value:
                self._cache_overflow(result.object_id, len(value))
        if not result.sequence:
            self._on_answer(result.object_id, value)
            return
        target = self._pending.get(result.sequence)
        if target is None:
            return  # already handled before an interrupt; see the package docstring
        if value[:2] == ERROR_PREFIX:
            self.failures.note(target if type(target) is bytes else target.task_id + U32(result.index), value)
        if type(target) is bytes:
            self._settle(target, value)
            del self._pending[result.sequence]
        elif isinstance(target, MultiResult):
            self._settle(target.task_id + U32(result.index), value)
            target.left.discard(result.index)
            if not target.left:
                self._shared_arguments.pop(result.sequence, None)
                del self._pending[result.sequence]
        elif isinstance(target, Stream):
            self._on_item(target, result.index, value, result.sequence)

    def _cache_overflow(self, oid: bytes, size: int) -> None:
        """Counts a value that overflows the job's budget, and drops the oldest such values to make room for it.

        Needs the lock.
        """
        while self._overflow and self._overflow_bytes + size > OVERFLOW_CACHE:
            oldest, freed = self._overflow.popleft()
            self._overflow_bytes -= freed
            if self._values.get(oldest) and oldest not in self._unheld:
                self._values[oldest] = READY
        self._overflow_bytes += size
        self._overflow.append((oid, size))

    def _on_item(self, stream: Stream, index: int, value: bytes, sequence: int) -> None:
        oid = stream.task_id + U32(index)
        if index:
            if index > stream.arrived:
                self._values[oid] = value or READY
                stream.arrived = index
            if stream.closed:
                self.close_stream(stream)
        else:
            self._settle(oid, value)
            stream.ended = True
        self.tell(stream.task_id)
        if not index:
            self._shared_arguments.pop(sequence, None)
            del self._pending[sequence]

    def _on_answer(self, oid: bytes, value: bytes) -> None:
        """Handles the answer to a Get."""
        if self._asked.get(oid) is True and not value:
            return  # it answers an earlier request for readiness, and the value was requested since
        self._asked.pop(oid, None)
        if oid not in self._values and value_pb2.Value.FromString(value).HasField("block"):
            self.unpin(oid)  # the answer pinned the object for this process, but its last ref is already gone
        self._settle(oid, value)

    def _settle(self, oid: bytes, value: bytes) -> None:
        """Stores the value of an object, or marks the object as ready if the value is empty. Needs the lock."""
        values = self._values
        old = values.get(oid, self)
        if old is self:
            return  # the object was released in the meantime
        if not old:
            values[oid] = value or READY
        # also for a known value, because an interrupt may have skipped this call; a waiter requests a missing value
        # itself
        self._tell(oid)
        if self._failure_watches and value[:2] == ERROR_PREFIX:
            for watch in self._failure_watches:
                watch.note(oid)
        if oid in self._callbacks:
            if value:
                self._fire(oid)
            elif self._asked.get(oid) is not True:
                self._append_get([oid], True)
                self.urgent = True

    # --- who waits ----------------------------------------------------------------------------------------------------
    def park(self, waiter: Waiter, key: bytes) -> None:
        """Registers a waiter for an object, or for the items of a stream if the key is a task id. Needs the lock."""
        self._parked.setdefault(key, []).append(waiter)

    def unpark(self, waiter: Waiter, keys: Iterable[bytes]) -> None:
        """Removes a waiter from the keys for which it is still registered."""
        with self._lock:
            self._unpark(waiter, keys)

    def _unpark(self, waiter: Waiter, keys: Iterable[bytes]) -> None:
        """Implements `unpark`. Needs the lock."""
        parked = self._parked
        for key in keys:
            waiters = parked.get(key)
            if waiters is not None and waiter in waiters:
                waiters.remove(waiter)
                if not waiters:
                    del parked[key]

    def call_when(self, key: bytes, callback: Callable[[bytes], object]) -> None:
        """Registers a callback for the same events as `park`. Needs the lock."""
        self._callbacks.setdefault(key, []).append(callback)

    def tell(self, key: bytes) -> None:
        """Notifies the waiters and callbacks of a key. Needs the lock."""
        self._tell(key)
        if key in self._callbacks:
            self._fire(key)

    def _fire(self, key: bytes) -> None:
        """Marks the callbacks of a key as due. Needs the lock."""
        fired = key, self._callbacks[key]
        del self._callbacks[key]
        self._fired.append(fired)

    def ask(self, ids: Iterable[bytes], want_value: bool) -> None:
        """Requests the values of objects, or only their readiness, unless they are known or already requested."""
        with self._lock:
            self._request(ids, want_value)

    def _request(self, ids: Iterable[bytes], want_value: bool) -> None:
        """Implements `ask`. Needs the lock."""
        asked = self._asked
        values = self._values
        want = []
        for oid in ids:
            value = values.get(oid, self)
            if value is self:
                if self._ended is None:
                    values[oid] = PENDING
                    self._unheld.add(oid)
                    want.append(oid)
                else:
                    values[oid] = self._lost()
                    self._unheld.add(oid)
            elif value is UNASKED:
                values[oid] = PENDING
                want.append(oid)
            elif (
                want_value and (value == READY or asked.get(oid) is False) and asked.get(oid) is not True and not value
            ):
                want.append(oid)
        if want:
            self._append_get(want, want_value)

    def _append_get(self, ids: list[bytes], want_value: bool) -> None:
        """Appends Get frames for the objects. Needs the lock."""
        for at in range(0, len(ids), IDS_MAX):
            some = ids[at : at + IDS_MAX]
            self._asked.update(dict.fromkeys(some, want_value))
            self.append(
                frame(
                    frames.GET,
                    session_pb2.Get(object_ids=b"".join(some), ready_only=not want_value).SerializeToString(),
                )
            )

    def expect(self, waiter: Waiter, oid: bytes) -> bool:
        """Registers a waiter for the value of an object.

        Returns False if the value has arrived or must be requested first.
        """
        with self._lock:
            value = self._values.get(oid, self)
            if value is not PENDING and (value is self or value or not self._asked.get(oid)):
                return False
            waiter.asked = _ASKED_ONE + oid
            self.park(waiter, oid)
            return True

    def forget_unheld(self, ids: Iterable[bytes]) -> None:
        """Drops the values of objects that were fetched without a hold."""
        if self._unheld:
            with self._lock:
                for oid in filter(self._values.get, self._unheld.intersection(ids)):
                    self._unheld.discard(oid)
                    del self._values[oid]

    # --- holds --------------------------------------------------------------------------------------------------------
    def holds(self, object_id: bytes) -> bool:
        """Reports whether this process holds an object whose value it knows. Needs the lock."""
        return object_id not in self._unheld

    def forget_place(self, object_id: bytes) -> None:
        """Forgets the location of a value in shared memory, so that the node may move it.

        The next get requests it again. Needs the lock.
        """
        if self._values.get(object_id) and self._ended is None:
            self._values[object_id] = READY
            self._unpinned.append(object_id)

    def has_value(self, object_id: bytes) -> bool:
        """Reports whether this process has the value of an object, or knows its location in shared memory."""
        return bool(self._values.get(object_id))

    def encoded(self, object_id: bytes) -> bytes:
        """Returns the encoded value of an object. It is empty if the value has not arrived."""
        return self._values.get(object_id) or b""  # type: ignore[return-value]

    def hold(self, object_id: bytes) -> None:
        """Adds a hold for this process. Each live ref has one. Another hold must cover the object during this call."""
        held = False
        try:
            with self._lock:
                if object_id in self._values and object_id not in self._unheld:
                    extra = self._extra.get(object_id, 0) + 1
                    self._extra[object_id] = extra
                    held = True
                    return
                if self._ended is None:
                    self.append(HEADER.pack(22, frames.HOLD, 0) + _ONE_OBJECT + object_id)
                self._unheld.discard(object_id)
                self._values.setdefault(object_id, UNASKED if self._ended is None else self._lost())
        except BaseException:
            if held:  # an interrupt came when the lock was released, so the caller will never drop this hold
                self.release(object_id)
            raise

    def hold_all(self, object_ids: list[bytes]) -> None:
        """Adds one hold for each object, like `hold`."""
        with self._lock:
            if self._released:
                self._append_releases()  # they may be for the same objects, which then count as new
            state = UNASKED if self._ended is None else self._lost()
            holds = []
            for at in range(0, len(object_ids) if self._ended is None else 0, IDS_MAX):
                joined = b"".join(object_ids[at : at + IDS_MAX])
                holds.append(frame(frames.HOLD, tags.OBJECT_IDS + varint(len(joined)) + joined))
            if self._hold_new(object_ids, state, holds):
                return  # the common case
        for oid in object_ids:
            self.hold(oid)

    def adopt(self, object_id: bytes) -> None:
        """Records a hold that the node has already given to this process.

        The hold is for the handle that a GetActor query returned.
        """
        with self._lock:
            self.expect_hold(object_id)
            self.confirm_hold(object_id)

    def knows(self, object_id: bytes) -> bool:
        """Reports whether this process has a hold on an object."""
        return object_id in self._values and object_id not in self._unheld

    def expect_hold(self, object_id: bytes) -> None:
        """Adds a hold that the node gives with the reply to a query. Needs the lock."""
        if self.knows(object_id):
            self._extra[object_id] = self._extra.get(object_id, 0) + 1
            return
        self._unconfirmed.add(object_id)
        self._unheld.discard(object_id)
        self._values.setdefault(object_id, UNASKED if self._ended is None else self._lost())

    def confirm_hold(self, object_id: bytes) -> None:
        """Records that the node has given such a hold. Needs the lock."""
        if object_id in self._unconfirmed:
            self._unconfirmed.discard(object_id)
        else:
            self.append(frame(frames.RELEASE, _ONE_OBJECT + object_id))  # one hold at the node is enough

    def release(self, object_id: bytes) -> None:
        """Drops a hold. It takes no lock, so finalizers may call it."""
        self._released.append(object_id)
        if not self._armed:
            self._arm()

    def unpin(self, object_id: bytes) -> None:
        """Unpins an object in shared memory that this process does not hold.

        It takes no lock, so finalizers may call it.
        """
        self._unpinned.append(object_id)
        self._arm()

    def close_stream(self, stream: Stream) -> None:
        """Releases the items of a stream that were not taken. It takes no lock, so finalizers may call it."""
        self._closed_streams.append(stream)
        self._arm()

    def _append_releases(self) -> None:
        """Appends the frames for released objects and closed streams. Needs the lock."""
        released = self._released
        streams = self._closed_streams
        while streams:
            stream = streams[0]
            if not (stream.abandoned or stream.ended or self._ended):
                consumed = session_pb2.Consumed(object_id=stream.task_id + INDEX_0, items=stream.last_count)
                self.append(frame(frames.CONSUMED, consumed.SerializeToString()))
                stream.abandoned = True  # set last, because sending the frame twice is harmless
            while stream.taken < stream.arrived:
                stream.taken += 1
                released.append(stream.task_id + U32(stream.taken))
            streams.popleft()
        if not (self._extra or self._unseen):
            self._send_releases(self._drop_released())
            return
        gone: list[bytes] = []
        taken = 0
        try:
            for oid in released[:]:
                taken += 1
                if not self._drop(oid):
                    continue
                gone.append(oid)
        finally:  # If a signal handler raises in the loop, the remaining ids stay for the next call.
            del released[:taken]
            self.failures.drop(gone)
            self._send_releases(gone)

    def _send_releases(self, gone: list[bytes]) -> None:
        """Appends the frames for objects that this process no longer holds or reads. Needs the lock."""
        unpinned = [self._unpinned.popleft() for _ in range(len(self._unpinned))]
        if self._ended is None:
            for kind, ids in ((frames.UNPIN, unpinned), (frames.RELEASE, gone)):
                for at in range(0, len(ids), IDS_MAX):
                    joined = b"".join(ids[at : at + IDS_MAX])
                    self.append(frame(kind, tags.OBJECT_IDS + varint(len(joined)) + joined))

    def _drop(self, object_id: bytes) -> bool:
        """Drops one hold of this process, and reports whether it was the last. Needs the lock."""
        more = self._extra.get(object_id, 0)
        if more > 1:
            self._extra[object_id] = more - 1
        elif more:
            del self._extra[object_id]
        return not more and self._values.pop(object_id, self) is not self

    # --- the end ------------------------------------------------------------------------------------------------------
    @property
    def closed(self) -> bool:
        """Whether the session has ended, for any reason."""
        return self._ended is not None

    @property
    def lost(self) -> bool:
        """Whether the session has ended because its node was lost."""
        return self.why().kind == value_pb2.ERROR_KIND_NODE_LOST

    def check(self) -> None:
        """Raises SessionLost when the session has ended. The error says that the caller's work was not executed."""
        if self._ended is not None:
            error = self.why()
            error.execution = value_pb2.EXECUTION_NOT_EXECUTED
            raise session_lost(error.SerializeToString())

    def why(self) -> value_pb2.ErrorValue:
        """Returns why the session has ended."""
        return value_pb2.ErrorValue.FromString(self._ended or b"")

    def _lost(self) -> bytes:
        """Returns the error that ended the session, as an encoded Value."""
        return value_pb2.Value(format=value_pb2.VALUE_FORMAT_ERROR, meta=self._ended or b"").SerializeToString()

    def _lose(self) -> None:
        """Resolves every pending object to the error that ended the session, and wakes all waiters. Needs the lock."""
        lost = self._lost()
        for oid, value in self._values.items():
            if not value:
                self._values[oid] = lost
        for target in self._pending.values():
            if isinstance(target, Stream):
                target.ended = True
        self._pending.clear()
        self._shared_arguments.clear()
        self._asked.clear()
        for waiters in [*self._parked.values(), self._starved]:
            for waiter in waiters:
                waiter.end()
        self._parked.clear()
        self._fired += self._callbacks.items()
        self._callbacks.clear()
