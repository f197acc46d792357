"""Types and constants that the components of a session share: encoded values, errors and waiters."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from struct import Struct
from threading import Lock
from typing import NamedTuple, Protocol

from google.protobuf import message as protobuf

from mobula import exceptions
from mobula._gen import session_pb2, task_pb2, value_pb2
from mobula._task_error import EXECUTIONS
from mobula._wire import tags
from mobula._wire.frames import FRAME_MAX, varint

FORMAT_MSGPACK = 1
FORMAT_PICKLE5 = 2
FORMAT_ERROR = 3

Buffer = bytes | bytearray | memoryview
Message = session_pb2.Execute | session_pb2.CancelTask | session_pb2.ActorGone | session_pb2.Exit | task_pb2.Template

RESULT_WINDOW = 64 << 20
"""How many bytes of results the node may send before this process has consumed them."""
OVERFLOW_CACHE = 64 << 20
"""How many bytes this process keeps of the inline values that overflow the job's budget.

It requests older ones again.
"""
CACHED_MAX = 256
"""The size up to which this process keeps a copy of every value that it puts."""
ITEM_OVERHEAD = 512
"""The item credit that each stream item uses in addition to its size in bytes."""
READER_LEFT = 3 << 62
"""Like NOBODY_READS, and also asks the producer to finish at its next item."""
NOBODY_READS = 1 << 63
"""The count of read items that is reported when a stream is dropped."""
ASKED_MAX = 16
"""A task that starts to wait tells the node which objects it waits for, if there are at most this many."""
IDS_MAX = 40_000
"""The most ids in one frame."""
REFS_MAX = 1 << 20
"""The most refs in one value. The limit leaves room for the other fields of the frame."""
INDEX_0 = b"\0\0\0\0"
U32 = Struct(">I").pack
U64 = Struct(">Q").pack

# The states of an object whose value has not arrived. Values are never empty, so `if values.get(id)` tests whether the
# value has arrived.
PENDING = None  # its outcome was requested, or the node sends it without a request
READY = b""  # it is ready on the node
UNASKED = False  # its outcome was not requested


class PackedValue(Protocol):
    """A value that is ready to be sent, such as `_values.Packed`."""

    @property
    def format(self) -> int: ...
    @property
    def meta(self) -> bytes: ...
    @property
    def buffers(self) -> Sequence[Buffer]: ...
    @property
    def refs(self) -> Sequence[bytes]: ...
    @property
    def size(self) -> int: ...
    @property
    def keep(self) -> object: ...


class Stored(NamedTuple):
    """A value that has arrived and is not unpacked yet.

    Attributes:
        format: one of the FORMAT_ constants. With FORMAT_ERROR, meta is an encoded ErrorValue.
        meta: bytes, or a read-only memoryview of shared memory.
        buffers: each is bytes, or a read-only memoryview of shared memory.
        refs: the ids of the refs inside the value, 20 bytes each.
        pin: None, or an object that keeps the shared memory valid. Every view of the memory also keeps it valid.
    """

    format: int
    meta: bytes | memoryview
    buffers: Sequence[bytes | memoryview]
    refs: Sequence[bytes]
    pin: object


class SessionError(exceptions.RayError):
    """A failure of the session that programs can catch as a RayError. It is created from an encoded ErrorValue."""

    def __init__(self, encoded: bytes) -> None:
        value = value_pb2.ErrorValue.FromString(encoded)
        Exception.__init__(self, value.message)
        self.message = value.message
        self.hint = value.hint
        self.execution = EXECUTIONS[value.execution]
        self._text = f"{value.message}\nHint: {value.hint}." if value.hint else value.message
        self._encoded = encoded


class SessionLost(SessionError):
    """The session has ended."""


class NodeLost(SessionLost, exceptions.NodeDiedError):
    """The session has ended because its node was lost."""


class SessionClosed(SessionLost, exceptions.SessionClosedError):
    """The session was closed by this process."""


def session_lost(encoded: bytes) -> SessionLost:
    """Returns the exception for the encoded ErrorValue that ended a session."""
    kind = value_pb2.ErrorValue.FromString(encoded).kind
    return (NodeLost if kind == value_pb2.ERROR_KIND_NODE_LOST else SessionClosed)(encoded)


class StoreFull(SessionError, exceptions.ObjectStoreFullError):
    """The object store has no room."""


class StoreFullOnDisk(StoreFull, exceptions.OutOfDiskError):
    """The object store has no room, because the disk to which it spills is full."""


def store_full(error: value_pb2.ErrorValue) -> StoreFull:
    """Returns the exception for the error with which the node has refused to store a value."""
    return (StoreFullOnDisk if error.kind == value_pb2.ERROR_KIND_OUT_OF_DISK else StoreFull)(error.SerializeToString())


class Moved(Exception):
    """A stored value has moved since its location was looked up. The reader must ask the node again."""


class Refused(SessionError):
    """The node refused the session."""


class GetTimeout(exceptions.GetTimeoutError):
    """A result did not arrive in time."""


def error_value(kind: value_pb2.ErrorKind, message: str, hint: str, execution: value_pb2.Execution) -> bytes:
    """Returns an encoded ErrorValue."""
    return value_pb2.ErrorValue(kind=kind, message=message, hint=hint, execution=execution).SerializeToString()


class Waiter:
    """A waiting thread. `need` counts the events that it still waits for. Guarded by the session's lock."""

    __slots__ = ("asked", "blocked_task", "lock", "need", "parked", "pause")

    def __init__(self, need: int = 1) -> None:
        self.need = need
        self.lock = Lock()
        self.lock.acquire()
        self.parked = False  # True while the thread is blocked on self.lock; releasing the lock wakes it
        # returns how long the thread may let results collect before a read; see `batching`
        self.pause: Callable[[], float] | None = None
        self.blocked_task: int | None = None  # the handle of the task that has released its CPU for this wait
        # the encoded field of Blocked that names the awaited result, which the node may already have sent
        self.asked = b""

    def wake(self) -> None:
        """Wakes the thread if it is parked."""
        if self.parked:
            self.parked = False
            self.lock.release()

    def tell(self) -> None:
        """Counts one event, and wakes the thread after the last one."""
        self.need -= 1
        if self.need <= 0:
            self.wake()

    def end(self) -> None:
        """Wakes the thread because no more events will come."""
        self.need = 0
        self.wake()


class MultiResult:
    """The pending results of a call with several return values."""

    __slots__ = ("left", "task_id")

    def __init__(self, task_id: bytes, count: int) -> None:
        self.task_id = task_id
        self.left = set(range(count))


def too_long(what: str, message: protobuf.Message) -> ValueError:
    """Returns the error for a message that does not fit in a frame.

    The error names the largest field, because users do not know about frames.
    """
    size, name = max(_leaves(message))
    return ValueError(
        f"{name} of {what} has {size:,} bytes, but the limit for all fields is {FRAME_MAX:,}: put large data, "
        "and pass its ref"
    )


def _leaves(message: protobuf.Message) -> Iterator[tuple[int, str]]:
    for field, value in message.ListFields():
        if isinstance(value, protobuf.Message):
            yield from _leaves(value)
        elif isinstance(value, Mapping):
            yield from ((len(str(v)), f"{field.name}[{k!r}]") for k, v in value.items())
        else:
            yield len(value) if isinstance(value, (str, bytes)) else len(str(value)), field.name


_PLAIN = tags.VALUE_FORMAT + b"%c" + tags.VALUE_META + b"%b%b"
"""The encoding of a value that has only metadata."""


def encode_value(packed: PackedValue) -> bytes:
    """Returns the encoded inline Value."""
    meta = packed.meta
    if not packed.buffers and not packed.refs:
        return _PLAIN % (packed.format, varint(len(meta)), meta)
    parts: list[Buffer] = [tags.VALUE_FORMAT, varint(packed.format), tags.VALUE_META, varint(len(meta)), meta]
    for buffer in packed.buffers:
        parts += (tags.VALUE_BUFFERS, varint(len(buffer)), buffer)
    if packed.refs:
        refs = b"".join(packed.refs)
        parts += (tags.VALUE_REFS, varint(len(refs)), refs)
    return b"".join(parts)


def asked_for(ids: Sequence[bytes], need: int) -> bytes:
    """Returns Waiter.asked for a wait for `need` of these objects."""
    if not need <= len(ids) <= ASKED_MAX:
        return b""
    return session_pb2.Blocked(asked=session_pb2.Awaited(object_ids=b"".join(ids), need=need)).SerializeToString()


def rare_fields(
    ref_args: Sequence[tuple[int, bytes]],
    keywords: Sequence[str],
    traceparent: str,
    tracestate: str = "",
    name: str = "",
    baggage: str = "",
) -> bytes:
    """Returns the encoded fields of a Submit that few calls use."""
    m = session_pb2.Submit(
        keywords=keywords, traceparent=traceparent, tracestate=tracestate, name=name, baggage=baggage
    )
    for position, oid in ref_args:
        m.ref_args.add(position=position, object_id=oid)
    return m.SerializeToString()
