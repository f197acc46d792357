"""Object payloads, which travel inline in a frame or, if they are large, through shared memory."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from mobula._gen import session_pb2, value_pb2
from mobula._session.shared_types import Stored
from mobula._wire import frames
from mobula._wire.hot import split_ids
from mobula._wire.locks import Lock

if TYPE_CHECKING:
    from mobula._session.connection import Connection
    from mobula._session.remote.store import RemoteStore
    from mobula._session.store import Store

_INLINE_MAX = 100 << 10
_new_tuple = tuple.__new__  # creates a Stored in half the time of its constructor


class Payloads:
    """Opens encoded values. Owns the session's client of the object store, which is created on first use.

    Attributes:
        inline_max: the size in bytes of the largest inline value. A larger value is written to the store.
        store: the client of the object store, or None before its first use.
        exiting: whether the process is exiting together with its node, so that nothing will reuse the store's memory.
    """

    def __init__(self, connection: Connection, limits: session_pb2.Limits) -> None:
        self._connection = connection
        self.inline_max = min(_INLINE_MAX, limits.inline_bytes or _INLINE_MAX)
        self._store_bytes = limits.store_bytes
        self.store: Store | RemoteStore | None = None
        self.exiting = False
        # guards setting store; take no other lock under it, because frame handlers hold the connection's lock
        self._making = Lock()
        for kind in (frames.SEGMENT, frames.GRANT, frames.FREED, frames.SEGMENT_GONE, frames.COLLECT):
            connection.handlers[kind] = partial(self._on_frame, kind)

    def open(self, oid: bytes, encoded: bytes, handle: int | None = None) -> Stored:
        """Returns the value of an object, or an argument of the task with the given handle. Raises Moved."""
        # only a format and metadata, like nearly all small values
        if encoded[0] == 8 and len(encoded) > 3 and encoded[2] == 18:
            size = encoded[3]
            if size < 128:
                if len(encoded) == size + 4:
                    return _new_tuple(Stored, (encoded[1], encoded[4:], (), (), None))
            elif encoded[4] < 128 and len(encoded) == (size & 127 | encoded[4] << 7) + 5:
                return Stored(encoded[1], encoded[5:], (), (), None)
        value = value_pb2.Value.FromString(encoded)
        if value.HasField("block"):
            return self.shared().open(oid, handle, value)
        return Stored(value.format, value.meta, list(value.buffers), split_ids(value.refs), None)

    def discard(self, encoded: bytes) -> None:
        """Frees the shared memory of an encoded value that was never sent to the node."""
        if self.store is not None:
            self.store.discard(encoded)

    def shared(self) -> Store | RemoteStore:
        """Returns the session's client of the object store."""
        if self.store is None:
            from mobula._session.store import Store

            store = Store(self._connection, self._store_bytes)
            with self._making:  # two threads may get here at the same time, and both must use one store
                if self.store is None:
                    self.store = store
        return self.store

    def _on_frame(self, kind: int, payload: bytes) -> None:
        self.shared().handle(kind, payload)

    def tend(self) -> None:
        """Collects garbage that may pin shared memory, if the node has requested it."""
        if self.store is not None:
            self.store.tend()

    def detach(self) -> None:
        """Makes the tensors of this process independent of the store, because the session's pins are about to end."""
        if self.store is not None and not self.exiting:
            from mobula._session.store import private

            private.detach_all()

    def end(self) -> None:
        """Wakes the threads that wait for store space, because the session has ended. Needs the lock."""
        if self.store is not None:
            self.store.fail()
            self.detach()

    def leave(self) -> None:
        """Drops the store in a forked child process."""
        self._making = Lock()
        self.store = None
