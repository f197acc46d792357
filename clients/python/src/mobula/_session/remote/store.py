"""The object store as a remote driver uses it.

A large value is uploaded when it is put, and downloaded when it is got.
"""

from __future__ import annotations

import contextlib
import gc
import mmap
import threading
import time
from collections import deque
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, NoReturn
from weakref import WeakValueDictionary

from mobula._gen import session_pb2, value_pb2
from mobula._session.remote import transfers
from mobula._session.shared_types import FORMAT_ERROR, GetTimeout, Moved, PackedValue, Stored, Waiter, store_full
from mobula._session.store.layout import check_refs, listed_refs, read_stored, stored_parts, stored_size
from mobula._session.store.store import Pin
from mobula._wire import frames
from mobula._wire.frames import ProtocolError

if TYPE_CHECKING:
    from mobula._session.connection import Connection

_AHEAD = 8
"""A get of a list downloads at most this many further values at the same time, so that it does not wait one round trip
for each.
"""
_END_SECONDS = 60.0
"""How long a transfer that the relay has broken off waits for the session to say why."""


class _Download:
    """The download of one value, on a thread of its own.

    It continues after a get has timed out, so that a later get can succeed.
    """

    def __init__(self) -> None:
        self.memory: mmap.mmap | None = None
        self.error: OSError | None = None
        self.running = threading.Lock()  # held until the download has finished
        self.running.acquire()

    def wait(self, deadline: float | None) -> bool:
        """Waits until the download has finished. Returns False if the deadline passes first."""
        while self.running.locked():
            left = 1.0 if deadline is None else min(1.0, deadline - time.monotonic())
            if left <= 0:
                return False
            if self.running.acquire(timeout=left):
                self.running.release()
        return True


class _Get(threading.local):
    """The get that a thread is in."""

    deadline: float | None = None
    ahead: deque[bytes] | None = None  # the objects that it has not opened yet


class RemoteStore:
    """A remote driver's client of the object store. It has the interface of `Store`.

    A copy lives as long as the program has a view of it. The node keeps a value pinned until it asks for a collection,
    as it does for any driver.
    """

    def __init__(self, session: Connection, directory: str) -> None:
        self._session = session
        self._directory = directory
        self._get = _Get()
        # Guarded by the session's lock.
        self._downloads: dict[bytes, _Download] = {}  # running, or finished and not yet opened
        self._copies: WeakValueDictionary[bytes, mmap.mmap] = WeakValueDictionary()
        self._pinned: set[bytes] = set()  # the held objects that were opened since the last collection
        self._pinned_max = 1000
        self._wanted = False  # the node has requested a collection

    @contextlib.contextmanager
    def getting(self, ids: Sequence[bytes], timeout: float | None) -> Iterator[None]:
        """Tells `open` on this thread how long it may wait, and which objects follow.

        A timeout of 0 only asks whether a value is ready, as after `mobula.wait` or in a future. It does not limit the
        download.
        """
        get = self._get
        outer = get.deadline, get.ahead
        get.deadline, get.ahead = time.monotonic() + timeout if timeout and timeout > 0 else None, deque(ids)
        try:
            yield
        finally:
            get.deadline, get.ahead = outer

    def open(self, oid: bytes, handle: int | None, value: value_pb2.Value) -> Stored:
        """Returns views of a copy of a stored value. Raises Moved or GetTimeout."""
        session = self._session
        with session.lock:
            held = session.holds(oid)
            memory = self._copies.get(oid)
        if memory is None:
            download = self._start(oid, value.block)
            self._start_ahead(oid)
            if not download.wait(self._get.deadline):
                raise GetTimeout(f"object {oid.hex()} is still being downloaded")
            with session.lock:
                if self._downloads.get(oid) is download:
                    del self._downloads[oid]
                if (memory := download.memory) is not None:
                    self._copies[oid] = memory
            if download.error is not None:
                raise download.error
            if memory is None:
                self._await_end()
                return Stored(FORMAT_ERROR, session.why().SerializeToString(), (), (), None)
        meta, buffers, refs = read_stored(memoryview(memory).toreadonly())
        return Stored(value.format, meta, buffers, refs, None if held else Pin(session, oid))

    def _start(self, oid: bytes, block: value_pb2.Block) -> _Download:
        """Returns the download of an object, which it starts if necessary. Raises Moved."""
        session = self._session
        fresh = _Download()
        with session.lock:
            if not session.has_value(oid):
                raise Moved  # it was just unpinned
            download = self._downloads.setdefault(oid, fresh)
            if session.holds(oid):
                self._note_pin(oid)
        if download is fresh:
            try:
                threading.Thread(
                    target=self._run, args=(download, oid, block), name="mobula-download", daemon=True
                ).start()
            except RuntimeError as e:
                if "new thread" not in str(e):  # a signal handler raised it
                    raise
                self._run(download, oid, block)  # the interpreter is shutting down
        return download

    def _start_ahead(self, oid: bytes) -> None:
        """Starts to download the next objects of this thread's get, as far as their locations have arrived."""
        ahead = self._get.ahead
        while ahead and ahead.popleft() != oid:
            pass
        for at in range(min(_AHEAD, len(ahead or ()))):
            following = (ahead or ())[at]
            encoded = self._session.encoded(following)
            if encoded and following not in self._downloads and following not in self._copies:
                value = value_pb2.Value.FromString(encoded)
                if value.HasField("block"):
                    with contextlib.suppress(Moved):
                        self._start(following, value.block)

    def _run(self, download: _Download, oid: bytes, block: value_pb2.Block) -> None:
        session = self._session
        try:
            download.memory = transfers.download_value(
                self._directory, block, lambda: session.has_value(oid) and not session.closed
            )
        except OSError as e:  # this machine has no memory or no descriptor left
            download.error = e
        finally:
            with session.lock:
                if download.memory is None and self._downloads.get(oid) is download:
                    del self._downloads[oid]  # The next get starts again.
            download.running.release()

    def _note_pin(self, oid: bytes) -> None:
        """Records that the node has pinned an object, and occasionally forgets the objects that are gone.

        Needs the lock.
        """
        if len(self._pinned) >= self._pinned_max:
            self._pinned = set(filter(self._session.has_value, self._pinned))
            self._pinned_max = max(1000, 2 * len(self._pinned))
        self._pinned.add(oid)

    def write(self, packed: PackedValue, comparisons: object = None) -> bytes:
        """Uploads a value, and returns the encoded Value with its location.

        It may wait for store space. Raises as `Store.write` does. It adds no comparison, because it keeps no bytes.
        """
        check_refs(packed)
        session = self._session
        size = stored_size(packed)
        session.check()
        session.flush()  # sends pending releases
        grant = transfers.upload_value(self._directory, size, stored_parts(packed), self._keep_reading)
        if grant is None:
            self._raise_end()
        if grant.HasField("error"):
            raise store_full(grant.error)
        block = value_pb2.Block(segment=grant.segment, size=size)
        return value_pb2.Value(format=packed.format, refs=listed_refs(packed), block=block).SerializeToString()  # type: ignore[arg-type]

    def _keep_reading(self) -> None:
        """Handles the node's frames while an upload waits, because the node may need this process to free memory."""
        self._session.read_ready()
        self._session.check()

    def _await_end(self) -> None:
        """Waits for the end of the session, which is why the relay breaks off a transfer.

        Raises ProtocolError if the session goes on.
        """
        session = self._session
        waiter = Waiter()
        with session.lock:
            if session.closed:
                return
            session.park(waiter, b"")  # no object has this id, so only the end of the session wakes the waiter
        session.wait_for(waiter, time.monotonic() + _END_SECONDS)
        if not session.closed:
            raise ProtocolError("the relay has broken off the transfer of a value")

    def _raise_end(self) -> NoReturn:
        self._await_end()
        self._session.check()
        raise AssertionError("the session has ended, but check has not raised")

    def discard(self, encoded: bytes) -> None:
        """Frees a value that `write` uploaded but that was never put."""
        block = value_pb2.Value.FromString(encoded).block
        if block.size:
            self._session.post(frames.SEGMENT_GONE, session_pb2.SegmentGone(segment=block.segment).SerializeToString())

    def keep(self, handle: int) -> None:
        """Does nothing, because a driver runs no tasks."""

    def handle(self, kind: int, payload: bytes) -> None:
        """Handles a frame of the object store. Needs the lock."""
        if kind != frames.COLLECT:
            raise ProtocolError(f"a frame of kind {kind} for a driver without shared memory")
        self._wanted = True
        self._session.arm()

    def tend(self) -> None:
        """Drops the downloads of released objects.

        If the node is short of memory, frees what it can. The flusher calls it without the lock.
        """
        session = self._session
        wanted, self._wanted = self._wanted, False
        if wanted:
            gc.collect()
        if not (wanted or self._downloads):
            return
        session.flush()
        with session.lock:
            self._downloads = {oid: self._downloads[oid] for oid in filter(session.has_value, self._downloads)}
            if wanted:
                for oid in self._pinned - self._downloads.keys():
                    session.forget_place(oid)
                self._pinned.intersection_update(self._downloads)

    def fail(self) -> None:
        """Does nothing: transfers notice the end of the session themselves. Existing views stay valid."""
