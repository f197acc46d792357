"""The inner loops of the client, in Python. `_c/` has the same loops in C, and `hot` chooses the implementation.

This code runs for every call, result and ref. It handles only the common cases, and leaves rare cases to methods of the
subclasses.
"""

from __future__ import annotations

import _socket  # the module socket takes longer to import
import sys
import time
from collections import deque
from collections.abc import Callable
from itertools import count
from struct import Struct
from threading import Lock
from typing import TYPE_CHECKING, Any, TypeVar

from mobula._wire import tags
from mobula._wire.frames import (
    DONE,
    FRAME_MAX,
    HEADER,
    HEADER_SIZE,
    SUBMIT,
    Broken,
    ProtocolError,
    frame,
    interrupts,
    varint,
)
from mobula._wire.poller import Poller as Poller

if TYPE_CHECKING:
    import socket

    from mobula._session.session import Session
    from mobula._wire.conn import Conn

R = TypeVar("R", bound="Ref")

_BURST_SECONDS = 300e-6
"""Frames that are closer together than this form a burst.

With a shorter time, each pause of a busy machine would end the burst.
"""
_BURST_FREE = 2
"""The first frames of a burst are written immediately, so that the peer can start to work."""
_BURST_EVERY = 32
"""Later in a burst, this many frames are written together."""
_DEFER_SECONDS = 0.001
_DEFER_QUEUED_SECONDS = 0.004
"""How long a frame of a burst may wait for later frames.

The longer time applies to a worker that has more tasks queued.
"""
_RELEASES = 64
"""When this many releases are pending, the next submit sends them."""

_FILES_MAX = 16
"""How many received descriptors may wait for the frame that they belong to."""
_ANCILLARY = _socket.CMSG_SPACE(_FILES_MAX * 4) if hasattr(_socket, "CMSG_SPACE") else 0
_DONT_WAIT = _socket.MSG_DONTWAIT
_INDEX_0 = b"\0\0\0\0"
_U64 = Struct(">Q").pack
_clock = time.perf_counter
_finalizing = sys.is_finalizing
_header = HEADER.pack
_SUBMIT = b"%b" + tags.SUBMIT_SEQUENCE + b"%b" + tags.SUBMIT_TASK_ID + tags.TASK_ID + b"%b%b"
_unpack_header = HEADER.unpack_from


class Pipe:
    """The read and write buffers of a socket. It is the base class of ``Conn``, which owns the fields."""

    sock: socket.socket
    _fd: int  # the descriptor of sock
    out: list[bytes]
    out_bytes: int
    _lock: Lock
    _write_lock: Lock
    _tail: bytes | memoryview | None
    _sent: list[int]
    _files_out: list[tuple[int, int]]
    data: bytes
    at: int
    fresh: bool
    wait_ms: int  # how long the loops in C wait for input, or -1; the socket's own timeout is the same
    poller: Poller | None = None
    _buffer: bytearray
    _buffers: tuple[bytearray]
    _got: list[tuple[int, list[tuple[int, int, bytes]], int, object]]

    def _send_now(self) -> bool:
        """Writes the pending output if all of it can be sent without blocking.

        Returns False to leave the output to flush.
        """
        return False

    def _take_deferred(self) -> None:
        """Moves the output that `Core.flush_within` has taken from `out` to _tail.

        Needs _write_lock. Only the loops in C take any.
        """

    def _stop_deferring(self) -> None:
        """Discards the deferred output, and stops the thread that writes it. Call this before the socket is closed."""

    def _receive_now(self, flags: int) -> bool | None:
        """Reads once.

        Returns True if bytes arrived, False if none did, and None if the result of the read is in _got.
        """
        poller = None if int(flags) & _DONT_WAIT else self.poller
        if poller is not None:
            poller.poll(self._fd)
        try:
            self._got.extend(map(self.sock.recvmsg_into, (self._buffers,), (_ANCILLARY,), (flags,)))
        except OSError as e:
            if interrupts(e):
                raise
            if isinstance(e, BlockingIOError):
                return False
            raise Broken(str(e)) from e
        if poller is not None:
            poller.wait_ended(time.monotonic_ns())
        return None


class Core:
    """The base class of a session, with the state that the inner loops use.

    The subclasses define the private methods that are not defined here. "Needs the lock" means that the caller must
    hold `_lock`.
    """

    _root: bytes  # the first 8 bytes of the ids that this session creates
    _lock: Lock  # guards the following fields, down to _callbacks
    _conn: Conn
    _ended: bytes | None  # the encoded ErrorValue that ended the session
    _values: dict[bytes, bytes | bool | None]  # the encoded value of each held object, or a state such as PENDING
    _pending: dict[int, Any]  # by sequence number: the result's object id, a MultiResult or a Stream
    _parked: dict[bytes, list[Any]]  # Waiters by object, or by task for a stream
    _callbacks: dict[bytes, list[Callable[[bytes], object]]]
    _asked: dict[bytes, bool]  # pending Gets: True if the value was requested, False for readiness only
    _extra: dict[bytes, int]  # holds of this process beyond the first
    _leader: object  # identifies the reading thread
    _inbox: deque[Any]  # tasks and control messages, in a worker
    _sequence: int
    _used_bytes: int
    _used_count: int
    _credit_bytes: int
    _credit_count: int
    _released: list[bytes]  # ids; finalizers append to it
    _closed_streams: deque[Any]  # finalizers append to it
    _unpinned: deque[bytes]  # finalizers append to it
    _unseen: dict[bytes, bytes]  # errors that the program has not seen
    _burst: int
    _last: float  # when the last frame was appended
    _armed: bool  # whether the flusher was woken
    _bell: object  # the queue that wakes the flusher, once it runs

    def __init__(self) -> None:
        self._ids = count(1)

    def new_id(self) -> bytes:
        """Returns a fresh task id of 16 bytes."""
        return self._root + _U64(next(self._ids))

    def submit_plain(self, fields: bytes) -> bytes:
        """Submits a small call with one result and no rare fields, and returns the id of its object.

        It takes half the time of `submit`.

        fields are the encoded fields of the Submit except sequence and task_id, and may have at most 64 KiB.
        """
        task_id = self._root + _U64(next(self._ids))
        oid = task_id + _INDEX_0
        try:
            self._submit_plain(task_id, oid, fields)
            self._kick()
        except BaseException:
            if oid in self._values:  # an interrupt came after the call was queued, so the caller will never get its ref
                self._released.append(oid)
            raise
        return oid

    def _submit_plain(self, task_id: bytes, oid: bytes, fields: bytes) -> None:
        with self._lock:
            sequence = varint(self._sequence + 1)
            size = len(fields) + len(sequence) + 19
            if (
                self._used_bytes + size > self._credit_bytes
                or self._used_count >= self._credit_count
                or self._ended is not None
            ):
                self._await_credit(size + 9)  # the encoded sequence number may grow while waiting
                sequence = varint(self._sequence + 1)
                size = len(fields) + len(sequence) + 19
            data = _SUBMIT % (_header(size, SUBMIT, 0), sequence, task_id, fields)
            conn = self._conn
            length = len(data)
            self._values[oid] = None
            self._sequence = number = self._sequence + 1
            self._pending[number] = oid
            self._used_bytes += size
            self._used_count += 1
            conn.out_bytes += length
            conn.out.append(data)
            if len(self._released) >= _RELEASES:
                self._append_releases()

    def flush(self) -> None:
        """Writes the pending output, including releases."""
        if self._released or self._closed_streams or self._unpinned:
            with self._lock:
                self._append_releases()
        self._flush()

    def flush_within(self, seconds: float) -> None:
        """Arranges for the pending output to be written within `seconds`.

        In C, that limit holds whatever user code does. In Python, the flusher writes the output after its own pause,
        and needs the interpreter lock.
        """
        if not self._armed:
            self._arm()

    def _kick(self) -> None:
        """Writes the pending output, or defers the write during a burst."""
        now = _clock()
        burst = 1 if now - self._last > _BURST_SECONDS else self._burst + 1
        self._burst, self._last = burst, now
        if burst <= _BURST_FREE:
            self.flush()  # includes the releases, so a loop of call and get needs one write instead of two
        elif not burst % _BURST_EVERY or self._conn.out_bytes > 65536:
            self._flush()
        else:
            self.flush_within(_DEFER_QUEUED_SECONDS if self._inbox else _DEFER_SECONDS)

    def _dispatch(self) -> None:
        """Handles all complete frames that were received. Only the leader calls it. Needs the lock."""
        conn = self._conn
        data = conn.data
        at = conn.at
        end = len(data)
        values = self._values
        pending = self._pending
        parked = self._parked
        consumed = 0
        try:
            while True:
                if end - at < HEADER_SIZE:
                    break
                size, kind, zero = _unpack_header(data, at)
                start = at + HEADER_SIZE
                stop = start + size
                if stop > end:
                    if size > FRAME_MAX:
                        raise ProtocolError(f"a frame of {size} bytes")
                    break
                if kind != 18 or zero or not size or data[start] != 8:  # not a Result that names its submission
                    if zero:
                        raise ProtocolError("the reserved field of a header is not zero")
                    self._handle(kind, data[start:stop])
                    at = stop
                    continue
                # The fields come in ascending order: sequence, index, value, size.
                b = data[start + 1]
                start += 2
                sequence = b & 127
                shift = 7
                while True:
                    if b < 128:
                        break
                    b = data[start]
                    start += 1
                    sequence |= (b & 127) << shift
                    shift += 7
                target = pending.get(sequence)
                if type(target) is bytes and start < stop and data[start] == 34:
                    length = data[start + 1]
                    start += 2
                    if length > 127:
                        b, length, shift = length, length & 127, 7
                        while True:
                            if b < 128:
                                break
                            b = data[start]
                            start += 1
                            length |= (b & 127) << shift
                            shift += 7
                    if start + length != stop:
                        raise ProtocolError("a result has something after its value")
                    if length > 1 and data[start] == 8 and data[start + 1] == 3:  # an error, which is rare
                        self._handle(kind, data[at + HEADER_SIZE : stop])
                        at = stop
                        continue
                    consumed += length
                    if target in values:
                        values[target] = data[start:stop]
                        if parked and target in parked:
                            self._tell(target)
                        if self._callbacks and target in self._callbacks:
                            self._fire(target)
                    del pending[sequence]
                else:
                    self._handle(kind, data[stop - size : stop])
                at = stop
            conn.fresh = False
        except IndexError as e:
            if interrupts(e):
                raise
            raise ProtocolError("a result is cut off") from None
        finally:
            conn.at = at
            if consumed:
                self._consume(consumed)

    def _tell(self, key: bytes) -> None:
        """Counts one event for each waiter of a key, and wakes those that are satisfied. Needs the lock.

        After an interrupt, the remaining waiters stay registered, and are notified when the frame is handled again.
        """
        waiters = self._parked.get(key)
        while waiters:
            waiter = waiters[0]
            del waiters[0]
            waiter.need -= 1
            if waiter.need <= 0 and waiter.parked:
                waiter.parked = False
                waiter.lock.release()
        self._parked.pop(key, None)

    def _lead_for(self, object_id: bytes) -> None:
        """Reads until the outcome of a call has arrived.

        It is the fast path of get for a program that calls and gets on one thread.

        It returns immediately if another thread is reading, or if the outcome must be requested first.
        """
        values = self._values
        me = object()
        self._burst = 0  # Calls that are made one at a time are not a burst, however fast they are.
        try:
            with self._lock:
                if self._leader is None and self._pending and object_id in values and object_id not in self._asked:
                    self._leader = me
            if self._leader is me:
                self.flush()
                while True:
                    if object_id not in values or values[object_id] is not None:
                        break
                    self._read(None)
        finally:
            if self._leader is me:
                self._leader = None
                self._pass_on()

    def _lead_for_work(self) -> None:
        """Reads until the inbox has a message. It is the fast path of next_execute for an idle worker.

        It returns immediately if another thread is reading, or if the session has ended.
        """
        inbox = self._inbox
        try:
            with self._lock:
                if self._leader is None and self._ended is None and not inbox:
                    self._leader = inbox
            if self._leader is inbox:
                self.flush()
                while True:
                    if inbox or self._ended is not None:
                        break
                    self._read(None)
        finally:
            if self._leader is inbox:
                self._leader = None
                self._pass_on()

    def _hold_new(self, ids: list[bytes], state: bytes | bool | None, frames: list[bytes]) -> bool:
        """Adds ids to the values, and appends their Hold frames.

        Does nothing and returns False unless all ids are new. Needs the lock.
        """
        fresh = dict.fromkeys(ids, state)
        if len(fresh) != len(ids) or not self._values.keys().isdisjoint(fresh):
            return False
        conn = self._conn
        conn.out += frames
        self._values.update(fresh)  # last, so that an interrupt can leave an extra hold but never a missing one
        conn.out_bytes += sum(map(len, frames))
        return True

    def _drop_released(self) -> list[bytes]:
        """Removes the released ids from the values, and returns those that were present.

        Needs the lock, and no id may have a second hold.
        """
        released = self._released
        ids = released[:]
        del released[: len(ids)]
        pop = self._values.pop
        return [oid for oid in ids if pop(oid, self) is not self]

    if TYPE_CHECKING:  # defined by the subclasses

        def _await_credit(self, size: int) -> None: ...
        def _append_releases(self) -> None: ...
        def _handle(self, kind: int, payload: bytes) -> None: ...
        def _fire(self, key: bytes) -> None: ...
        def _consume(self, size: int) -> bool: ...
        def _read(self, timeout: float | None) -> None: ...
        def _pass_on(self) -> None: ...
        def _flush(self) -> None: ...
        def _arm(self) -> None: ...


class Ref:
    """An object id and its hold in a session. It is the base class of ``ObjectRef``."""

    __slots__ = ("__weakref__", "_id", "_method", "_session")

    def __init__(self, id: bytes, _session: Session | None = None, _method: bool = False) -> None:
        """Creates a ref. If a session is given, the ref takes over the caller's hold. Otherwise it adds a hold."""
        if _session is None:
            _session = self._hold(id)
        self._id = id
        self._session = _session
        self._method = _method  # whether the object is the result of an actor method

    def _hold(self, id: bytes) -> Session:
        """Adds a hold on an id, and returns the session of this process. ``ObjectRef`` implements it."""
        raise NotImplementedError

    def __del__(self) -> None:
        if _finalizing():
            return  # the node releases all holds of this process
        try:
            s = self._session
            s._released.append(self._id)  # an inlined copy of s.release
            if not s._armed:
                s._arm()
        except AttributeError:  # __init__ failed, or the ref has no session
            pass

    def __hash__(self) -> int:
        return hash(self._id)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Ref) and other._id == self._id


def make_refs(cls: type[R], ids: list[bytes], s: Session) -> list[R]:
    """Creates refs for ids that the session already holds."""
    return [cls(id, s) for id in ids]


def ref_ids(refs: list[Any], cls: type[Ref]) -> list[bytes] | None:
    """Returns the ids of a list of refs, or None if any item is not exactly of this class."""
    return [ref._id for ref in refs] if not refs or set(map(type, refs)) == {cls} else None


def unique_ids(refs: list[Any], cls: type[Ref]) -> list[bytes] | None:
    """Is like `ref_ids`, but also returns None if there are duplicates."""
    ids = ref_ids(refs, cls)
    return ids if ids is not None and len(set(ids)) == len(ids) else None


def has_ids(refs: list[Any], cls: type[Ref], ids: list[bytes]) -> bool:
    """Reports whether all refs are exactly of this class, and their ids are the same objects as those in ids."""
    return len(refs) == len(ids) and all(
        type(ref) is cls and ref._id is oid for ref, oid in zip(refs, ids, strict=True)
    )


def first_ready(values: dict[bytes, bytes | bool | None], ids: list[bytes], wanted: int) -> list[int]:
    """Returns the positions of the first ready ids in a list, at most ``wanted`` of them."""
    chosen = []
    for at, oid in enumerate(ids):
        value = values.get(oid)
        if value is not None and value is not False:
            chosen.append(at)
            if len(chosen) >= wanted:
                break
    return chosen


def done_frame(handle: int, format: int, meta: bytes, run_ns: int) -> bytes:
    """Returns the Done frame for a single result that has only metadata, of at most 512 KiB."""
    value = tags.VALUE_FORMAT + varint(format) + tags.VALUE_META + varint(len(meta)) + meta
    fields = (
        tags.DONE_HANDLE,
        varint(handle),
        tags.DONE_RESULTS,
        varint(len(value)),
        value,
        tags.DONE_RUN_NS,
        varint(run_ns),
    )
    return frame(DONE, b"".join(fields))


# The following shortcuts for scalars save time only in C. Here they always decline, so the caller takes the general
# path. `_c/scalars.c` defines which values are scalars.


def encode_scalar(value: object) -> bytes | None:
    """Returns the metadata of a scalar in the portable form, or declines with None."""
    return None


def decode_scalar(meta: object) -> object:
    """Returns the scalar that metadata in the portable form consists of, or declines with Ellipsis."""
    return ...


def encode_arguments(args: tuple[Any, ...], cls: type[Ref]) -> tuple[bytes, bool] | None:
    """Encodes arguments that are scalars or refs of exactly this class, or declines with None.

    It returns the fields args and ref_args of a Submit, and whether there are refs.
    """
    return None


def decode_arguments(encoded: bytes) -> list[Any] | None:
    """Returns the items of an encoded Value that is a list of scalars in the portable form, or declines with None."""
    return None


def split_ids(joined: bytes) -> list[bytes]:
    """Splits concatenated object ids. Leftover bytes are ignored."""
    return [joined[i : i + 20] for i in range(0, len(joined) - 19, 20)]


def copy_memory(target: int, source: int, length: int, /) -> None:
    """Copies bytes between two addresses whose ranges do not overlap. A long copy releases the GIL."""
    import ctypes

    ctypes.memmove(target, source, length)
