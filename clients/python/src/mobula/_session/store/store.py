"""The session's client of the object store."""

from __future__ import annotations

import errno
import gc
import mmap
import os
import time
import weakref
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from mobula._gen import session_pb2, value_pb2
from mobula._session.shared_types import Moved, PackedValue, Stored, StoreFull, Waiter, store_full
from mobula._session.store import private
from mobula._session.store.layout import check_refs, equals_stored, listed_refs, read_stored, stored_size, write_stored
from mobula._session.store.memory import Mapping, View, view_of
from mobula._session.store.segment import WritableSegment, check
from mobula._wire import frames, tags
from mobula._wire.frames import ProtocolError, frame, interrupts
from mobula._wire.hot import Ref

if TYPE_CHECKING:
    from mobula._session.connection import Connection

_KEEP_WARM = (2 << 30) + (64 << 20)
"""How many bytes of empty segments are kept for reuse. The limit lets two values of 1 GiB alternate.

Memory that was written before is ten times faster to write.
"""
_IDLE_SECONDS = 30.0
_READERS = 1000
"""When readers are tracked for this many objects, the entries of objects that are gone are removed."""
_READERS_OF_ONE = 16
"""When one object has this many readers, the readers that are gone are removed."""
_MEMORY_FULL = "the machine has no memory", "free some of the machine's memory"
_DISK_FULL = "the temporary directory has no room", "free some disk space, set TMPDIR to another directory"
_NO_ROOM = (
    "this process has too many open files or mappings to map the shared memory that has the value. Close files, "
    "or raise the limit "
    "(`ulimit -n`) before the program starts, and create the value again"
)


class Store:
    """The session's client of the object store. The session creates it on first use."""

    def __init__(self, session: Connection, store_bytes: int) -> None:
        self._session = session
        self._private_max = store_bytes // 2
        # Guarded by the session's lock.
        self._writable: dict[int, WritableSegment] = {}  # oldest first
        # segments that the node announced; None if this process could not map the segment
        self._readable: dict[int, Mapping | None] = {}
        self._asking: dict[int, tuple[Waiter, list[session_pb2.Grant]]] = {}  # pending requests for store space
        self._requests = 0
        self._files: dict[int, int] = {}  # the descriptors of granted files on disk that are not mapped yet, by segment
        self._last_file = 0  # the last such segment
        self._returned = 0  # the last granted segment that was returned unused
        self._arguments: dict[int, list[tuple[bytes, View]]] = {}  # by task handle: the arguments' object ids and views
        self._readers: dict[bytes, list[weakref.ref[Any]]] = {}  # the views of each held object whose location is known
        self._readers_max = _READERS
        self._wanted = False  # the node has requested a garbage collection

    # --- reading ------------------------------------------------------------------------------------------------------
    def open(self, oid: bytes, handle: int | None, value: value_pb2.Value) -> Stored:
        """Returns views of a stored value: the result of a get, or an argument of the task with the given handle.

        Raises:
            Moved: the value has moved.
            ProtocolError: the node has not announced the value's segment.
        """
        session = self._session
        block = value.block
        opening = _Opening()
        session.watch_lazily()
        with session.lock:
            held = handle is None and session.holds(oid)
            if held:
                if not session.has_value(oid):
                    raise Moved  # it was just unpinned
                self._readers_of(oid).append(weakref.ref(opening))
            mapping = self._mapping_of(oid, block)
        hold = self._hold(oid) if held else Pin(session, oid) if handle is None else None
        memory, view = view_of(mapping, block.offset, block.size, hold)
        if held:
            # refers to the array, because the view object would keep the hold
            self._readers[oid].append(weakref.ref(view()))
        elif handle is not None:
            with session.lock:
                self._arguments.setdefault(handle, []).append((oid, view))
        meta, buffers, refs = read_stored(memory)
        if buffers:
            memory.obj.segment = mapping  # type: ignore[attr-defined]  # for private_arguments.py
        # a private mapping would keep the objects and actors of the refs alive
        if buffers and not refs and not block.prefer_copy:
            memory.obj.map_private = partial(private.map_buffer, mapping, self._private_max)  # type: ignore[attr-defined]
        return Stored(value.format, meta, buffers, refs, memory)

    def _mapping_of(self, oid: bytes, block: value_pb2.Block) -> Mapping:
        """Returns the mapping of the segment that contains an object. Needs the lock."""
        own = self._writable.get(block.segment)
        mapping = self._readable.get(block.segment) if own is None else own.mapping
        if mapping is None and block.segment in self._readable:
            raise OSError(errno.EMFILE, _NO_ROOM)
        if mapping is None or not oid:
            raise ProtocolError(f"a value has no id, or its segment {block.segment} was not announced to this process")
        if block.offset + block.size > mapping.length:
            raise ProtocolError("a value extends beyond the end of its segment")
        return mapping

    def _readers_of(self, oid: bytes) -> list[weakref.ref[Any]]:
        """Returns weak references to the readers of an object, some of which may be dead. Needs the lock."""
        readers = self._readers
        if len(readers) >= self._readers_max:
            for known in [
                known for known in readers if not self._session.has_value(known) and not _alive(readers[known])
            ]:
                del readers[known]
            self._readers_max = max(_READERS, 2 * len(readers))
        those = readers.setdefault(oid, [])
        if len(those) >= _READERS_OF_ONE:
            those[:] = [reader for reader in those if reader() is not None]
        return those

    def _unpin_unread(self) -> None:
        """Unpins the values that have no readers, so that the node may spill them to disk. Needs the lock."""
        for oid in [oid for oid, readers in self._readers.items() if not _alive(readers)]:
            self._session.forget_place(oid)
            del self._readers[oid]

    def _hold(self, oid: bytes) -> Ref:
        """Adds a hold on an object, and returns the ref that owns the hold."""
        self._session.hold(oid)
        return Ref(oid, self._session)  # type: ignore[arg-type]

    def keep(self, handle: int) -> None:
        """Holds each argument of a task that still has views, until the views are gone.

        Call it before reporting that the task is done.
        """
        kept = set()
        for oid, view in self._arguments.pop(handle, ()):
            array = view()
            if array is not None:
                view.hold = self._hold(oid)
                kept.add(oid)
            del array  # this may be the last reference
        if kept:  # these holds replace the task's pins on the arguments
            data = frame(frames.HOLD, session_pb2.Hold(object_ids=b"".join(kept), pin=True).SerializeToString())
            with self._session.lock:
                self._session.append(data)

    # --- writing ------------------------------------------------------------------------------------------------------
    def write(self, packed: PackedValue, comparisons: list[Callable[[PackedValue], bool]] | None = None) -> bytes:
        """Writes a value to shared memory, and returns the encoded Value with its location.

        It may wait for store space. It adds a function to ``comparisons`` that reports whether another value has the
        same bytes. After the node has freed or spilled the written value, that function returns False.

        Raises:
            StoreFull: there is no room.
            SessionLost: the session has ended.
            ValueError: the value has too many refs.
        """
        check_refs(packed)
        size = stored_size(packed)
        self._session.watch_lazily()
        self._session.flush()  # sends pending releases
        self._session.read_ready()  # learns which blocks were freed, because reused memory is faster than new memory
        claim = _Claim(size)
        try:
            self._place(claim)
            segment, offset = claim.place or (None, 0)
            assert segment is not None
            segment.back(offset + size, offset)
            write_stored(packed, segment.memory[offset : offset + size], segment.mapping.address + offset)
            if comparisons is not None:
                mark = segment.marks[offset] = object()
                comparisons.append(partial(self._equals, segment.id, offset, size, mark))
            block = value_pb2.Block(segment=segment.id, offset=offset, size=size)
            return value_pb2.Value(format=packed.format, refs=listed_refs(packed), block=block).SerializeToString()  # type: ignore[arg-type]
        except BaseException as e:
            if claim.place is not None:
                self._free(*claim.place)
            if not isinstance(e, OSError) or interrupts(e):
                raise
            segment = claim.place = e.__traceback__ = None  # the exception must not keep the segment's space
            with self._session.lock:
                self._trim(0, _IDLE_SECONDS)
            problem, remedy = _DISK_FULL if self._session.portable else _MEMORY_FULL
            raise StoreFull(
                value_pb2.ErrorValue(
                    kind=value_pb2.ERROR_KIND_STORE_FULL,
                    message=f"{problem} for a value of {size:,} bytes: {e.strerror}",
                    execution=value_pb2.EXECUTION_NOT_EXECUTED,
                    hint=f"{remedy}, or start the node with a smaller store",
                ).SerializeToString()
            ) from e

    def _equals(self, number: int, offset: int, size: int, mark: object, packed: PackedValue) -> bool:
        """Compares a value with a block of this process, without the lock.

        The mark is checked last, because another thread may free the block and write to it during the comparison.
        """
        segment = self._writable.get(number)
        return (
            segment is not None
            and equals_stored(packed, segment.memory[offset : offset + size])
            and segment.marks.get(offset) is mark
        )

    def discard(self, encoded: bytes) -> None:
        """Frees the block of a value that `write` stored but that was never sent to the node."""
        block = value_pb2.Value.FromString(encoded).block
        segment = self._writable.get(block.segment)
        if block.size and segment is not None:
            self._free(segment, block.offset)

    def _free(self, segment: WritableSegment, offset: int) -> None:
        with self._session.lock:
            segment.give(offset)

    def _take(self, size: int) -> tuple[WritableSegment, int] | None:
        """Allocates in an existing segment. Needs the lock."""
        for segment in self._writable.values():
            if segment.fits(size):
                offset = segment.take(size)
                if offset is not None:
                    return segment, offset
        return None

    def _place(self, claim: _Claim) -> None:
        """Allocates a block, and requests a new segment from the node if no segment has room."""
        session = self._session
        size = claim.size
        with session.lock:
            claim.place = self._take(size)
            if claim.place is not None:
                return
            session.check()
            self._requests += 1
            number = self._requests
            answer: list[session_pb2.Grant] = []
            waiter = Waiter()
            self._asking[number] = waiter, answer
            session.append(
                frame(
                    frames.GRANT_REQUEST,
                    session_pb2.GrantRequest(id=number, bytes=size, takes_file=True).SerializeToString(),
                )
            )
        try:
            while True:
                waiter.asked = tags.BLOCKED_ROOM + tags.TRUE
                session.wait_for(waiter, None)
                with session.lock:
                    session.check()
                    claim.place = self._take(size)  # a recent release may have freed a block
                    if claim.place is not None:
                        return
                    if not answer:
                        waiter = Waiter()
                        self._asking[number] = waiter, answer
                if not answer:
                    continue
                self._add(answer[0], claim)
                return
        finally:
            with session.lock:
                if self._asking.pop(number, None) is not None and not session.closed:
                    self._withdraw(number, answer)

    def _withdraw(self, number: int, answer: list[session_pb2.Grant]) -> None:
        """Withdraws a request for store space, or returns the granted segment if it is unused. Needs the lock."""
        if not answer:
            withdrawal = session_pb2.GrantRequest(id=number, withdraw=True)
            self._session.append(frame(frames.GRANT_REQUEST, withdrawal.SerializeToString()))
        elif not answer[0].HasField("error") and answer[0].segment not in self._writable:
            self._return(answer[0].segment)
        self._session.arm()

    def _return(self, segment: int) -> None:
        """Returns an unused granted segment to the node. Needs the lock.

        An interrupt may make the grant be handled twice. The segment is returned only once, because the node closes a
        session that returns a segment that it does not own.
        """
        data = frame(frames.SEGMENT_GONE, session_pb2.SegmentGone(segment=segment).SerializeToString())
        out = self._session.conn.out
        if segment != self._returned:
            self._returned = segment
            out.append(data)
        if (fd := self._files.pop(segment, -1)) >= 0:
            os.close(fd)

    def _add(self, grant: session_pb2.Grant, claim: _Claim) -> None:
        """Creates the granted segment and allocates in it. Raises StoreFull."""
        if grant.HasField("error"):
            raise store_full(grant.error)
        session = self._session
        try:
            file = self._files.pop(grant.segment, -1) if grant.file else None
            segment = WritableSegment(
                grant.segment, grant.bytes, sealed=not (session.portable or grant.file), file=file
            )
            with session.lock:
                session.check()
                if not grant.file:
                    payload = session_pb2.Segment(segment=segment.id, size=segment.length).SerializeToString()
                    session.conn.append_file(frames.SEGMENT, payload, segment.fd)
                self._writable[segment.id] = segment
                offset = segment.take(claim.size)
                if offset is None:
                    raise ProtocolError(f"the node granted {grant.bytes} bytes for a value of {claim.size}")
                claim.place = segment, offset
        except (OSError, AttributeError) as e:
            if interrupts(e):
                raise
            raise StoreFull(
                value_pb2.ErrorValue(
                    kind=value_pb2.ERROR_KIND_STORE_FULL,
                    message=f"a segment of {grant.bytes:,} bytes could not be created: {e}",
                    execution=value_pb2.EXECUTION_NOT_EXECUTED,
                ).SerializeToString()
            ) from e

    def _trim(self, keep: int, idle: float) -> None:
        """Returns empty segments to the node, starting with the segment that has been empty longest. Needs the lock.

        Afterwards, at most `keep` bytes are empty, and no segment has been empty for more than `idle` seconds.
        """
        empty = sorted((s for s in self._writable.values() if not s.blocks), key=lambda s: s.emptied)
        total = sum(s.length for s in empty)
        now = time.monotonic()
        for segment in empty:
            if total <= keep and now - segment.emptied < idle:
                break
            total -= segment.length
            del self._writable[segment.id]
            self._session.append(
                frame(frames.SEGMENT_GONE, session_pb2.SegmentGone(segment=segment.id).SerializeToString())
            )
            self._session.arm()

    # --- frames -------------------------------------------------------------------------------------------------------
    def handle(self, kind: int, payload: bytes) -> None:
        """Handles a frame of the object store. Needs the lock."""
        if kind == frames.SEGMENT:
            announced = session_pb2.Segment.FromString(payload)
            if announced.segment not in self._readable:
                self._on_segment(announced)
        elif kind == frames.GRANT:
            self._on_grant(session_pb2.Grant.FromString(payload))
        elif kind == frames.FREED:
            freed = session_pb2.Freed.FromString(payload)
            for block in freed.blocks:
                segment = self._writable.get(block.segment)
                if segment is not None:
                    segment.give(block.offset)
            for waiter, _ in self._asking.values():
                waiter.tell()
            self._trim(0 if freed.give_back else _KEEP_WARM, _IDLE_SECONDS)
        elif kind == frames.SEGMENT_GONE:
            self._readable.pop(session_pb2.SegmentGone.FromString(payload).segment, None)
        else:
            self._wanted = True
            self._session.arm()

    def _on_segment(self, announced: session_pb2.Segment) -> None:
        number = announced.segment
        length = announced.size
        files = self._session.conn.files_in
        if not files:
            raise ProtocolError("a segment without its descriptor")
        fd = files[0]
        own = self._writable.get(number)
        mapping = None if own is None else own.mapping
        if fd >= 0 and mapping is None:
            check(fd, length, sealed=not (announced.file or self._session.portable))
            try:
                mapping = Mapping(fd, length, mmap.PROT_READ)
                if not announced.file:
                    mapping.keep_descriptor(fd)
            except OSError as e:  # too many mappings; reading a value from this segment raises an error
                if interrupts(e):
                    raise
        self._readable[number] = mapping
        files.popleft()
        if fd >= 0:
            os.close(fd)

    def _on_grant(self, grant: session_pb2.Grant) -> None:
        if grant.file and grant.segment != self._last_file:  # an interrupt may make the frame be handled twice
            files = self._session.conn.files_in
            if not files:
                raise ProtocolError("a granted file without its descriptor")
            self._files[grant.segment], self._last_file = files[0], grant.segment
            files.popleft()
        asking = self._asking.get(grant.id)
        if asking is not None:
            waiter, answer = asking
            answer.append(grant)
            waiter.tell()
        elif not grant.HasField("error") and grant.segment not in self._writable:
            # the request was withdrawn in the meantime
            self._return(grant.segment)
            self._session.urgent = True

    def tend(self) -> None:
        """Collects garbage that pins memory, if the node is short of memory and has requested it.

        The flusher calls it without the lock.
        """
        if not self._wanted:
            return
        self._wanted = False
        gc.collect()
        private.detach_all()
        self._session.flush()
        with self._session.lock:
            self._unpin_unread()
            self._trim(0, _IDLE_SECONDS)
        self._session.arm()

    def fail(self) -> None:
        """Wakes the threads that wait for store space, because the session has ended.

        Existing views stay valid. Needs the lock.
        """
        for waiter, _ in self._asking.values():
            waiter.tell()
        self._writable = {}
        self._readable = {}


class _Opening:
    """Counts as a reader of a value until the value's first view exists."""

    __slots__ = ("__weakref__",)


def _alive(readers: list[weakref.ref[Any]]) -> bool:
    """Reports whether any reader is alive."""
    return any(reader() is not None for reader in readers)


class _Claim:
    """A pending allocation. Its location is recorded immediately, so that an interrupted writer can free it."""

    __slots__ = ("place", "size")

    def __init__(self, size: int) -> None:
        self.size = size
        self.place: tuple[WritableSegment, int] | None = None


class Pin:
    """Pins an object for which this process has a view but no hold."""

    __slots__ = ("_oid", "_session")

    def __init__(self, session: Connection, oid: bytes) -> None:
        self._session = session
        self._oid = oid

    def __del__(self) -> None:
        self._session.unpin(self._oid)
