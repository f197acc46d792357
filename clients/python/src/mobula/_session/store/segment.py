"""Creates writable segments and allocates in them, and validates the segments of other processes."""

from __future__ import annotations

import ctypes
import errno
import fcntl
import mmap
import os
import sys
import time
from bisect import bisect_left

from mobula._session.store.memory import (
    HAS_HUGE_PAGES,
    HUGE_PAGE,
    MADV_COLLAPSE,
    MADV_POPULATE_WRITE,
    PAGE,
    Mapping,
    libc,
    memfd_create,
    split,
)
from mobula._wire.frames import ProtocolError

_SHARED_MAX = 64 << 20
"""The largest segment that several values share. A larger segment has only one value."""
_STEP = 1 << 20
"""The first step by which the memory that backs a segment grows."""
_STEP_MAX = 8 << 20
"""The largest step. Each request for huge pages waits for the other CPUs, so a request should cover several pages."""

_SEAL_SEAL = 1
_SEAL_SHRINK = 2
_SEAL_GROW = 4
_SEAL_WRITE = 8
_SEAL_FUTURE_WRITE = 16
_ADD_SEALS = 1033
_GET_SEALS = 1034
_MFD_CLOEXEC = 1
_MFD_ALLOW_SEALING = 2
_MFD_NOEXEC_SEAL = 8


class Extents:
    """The free pages of a segment, as runs in ascending order. No two runs are adjacent."""

    def __init__(self, pages: int) -> None:
        self.pages = pages
        self.runs = [0], [pages]  # the first page and the length of each run

    @property
    def empty(self) -> bool:
        """Whether all pages are free."""
        return self.runs[1] == [self.pages]

    def take(self, count: int) -> int | None:
        """Allocates from the first run with enough pages, and returns the first page.

        Returns None if no run is long enough.
        """
        starts, lengths = self.runs
        for i, length in enumerate(lengths):
            if length >= count:
                start = starts[i]
                if length == count:
                    del starts[i], lengths[i]
                else:
                    starts[i], lengths[i] = start + count, length - count
                return start
        return None

    def give(self, start: int, count: int) -> None:
        """Frees pages that were allocated."""
        self.runs = self.after(start, count)

    def after(self, start: int, count: int) -> tuple[list[int], list[int]]:
        """Returns the runs as they are after these pages are freed.

        The caller stores them in one assignment, which an interrupt cannot split.
        """
        starts = self.runs[0][:]
        lengths = self.runs[1][:]
        i = bisect_left(starts, start)
        if i < len(starts) and start + count == starts[i]:
            count += lengths[i]
            del starts[i], lengths[i]
        if i and starts[i - 1] + lengths[i - 1] == start:
            lengths[i - 1] += count
        else:
            starts.insert(i, start)
            lengths.insert(i, count)
        return starts, lengths


class WritableSegment:
    """A segment that this process writes.

    It is a sealed memfd or, for a portable node, a temporary file without a name.

    If the store has no memory, it is a file on disk that the node has created. The segment then takes over the
    descriptor `file`.
    """

    __slots__ = (
        "backed", "blocks", "emptied", "extents", "fd", "huge", "id", "length", "mapping", "marks", "memory", "sealed",
    )  # fmt: skip

    def __init__(self, number: int, length: int, *, sealed: bool = True, file: int | None = None) -> None:
        self.id = number
        self.sealed = sealed
        self.length = length
        self.fd = -1
        if file is None:
            self.fd = _memfd(f"mobula-{number}") if sealed else _unnamed_file(f"mobula-{number}")
            os.ftruncate(self.fd, length)
        elif file < 0:
            raise OSError(errno.EMFILE, os.strerror(errno.EMFILE))
        else:
            self.fd = file
        self.mapping = Mapping(self.fd, length, mmap.PROT_READ | mmap.PROT_WRITE)
        if sealed:
            _seal(self.fd)
        if file is None:
            self.mapping.keep_descriptor(self.fd)
        self.memory = memoryview((ctypes.c_ubyte * length).from_address(self.mapping.address)).cast("B")
        self.backed = 0
        self.huge = HAS_HUGE_PAGES  # whether to ask for huge pages
        self.extents = Extents(length // PAGE)
        self.blocks: dict[int, int] = {}  # offset to pages
        self.marks: dict[int, object] = {}  # by offset: what identifies a block's value until the block is freed
        self.emptied = time.monotonic()

    def __del__(self) -> None:
        if self.fd >= 0:
            os.close(self.fd)

    def fits(self, size: int) -> bool:
        """Reports whether a value of this size may use this segment.

        A segment for one large value is reused only for another large value.
        """
        if self.length > _SHARED_MAX or size > self.length // 2:
            return not self.blocks and self.length // 2 < size <= self.length
        return True

    def take(self, size: int) -> int | None:
        """Allocates a block and returns its offset, or None if there is no room."""
        pages = -(-size // PAGE)
        start = self.extents.take(pages)
        if start is None:
            return None
        self.blocks[start * PAGE] = pages
        return start * PAGE

    def give(self, offset: int) -> None:
        """Frees a block that `take` returned. Any other offset is ignored."""
        self.marks.pop(offset, None)
        pages = self.blocks.get(offset, 0)
        if pages:
            now = time.monotonic()
            runs = self.extents.after(offset // PAGE, pages)
            del self.blocks[offset]
            self.extents.runs, self.emptied = runs, now

    def back(self, end: int, block: int = 0) -> None:
        """Backs the first `end` bytes with memory.

        If the machine is out of memory, this raises OSError, which avoids a fatal signal later.

        A file is backed by writing zeros. Other threads may be filling their blocks, so only the caller's is written,
        which starts at `block`.
        """
        start = self.backed  # read once, because another thread may raise it
        if end <= start:
            return
        if sys.platform == "linux" and self.sealed:
            step = _STEP if end <= _STEP or not self.huge else HUGE_PAGE if end <= _STEP_MAX else _STEP_MAX
            end = min(self.length, -(-end // step) * step)
            if self.huge and end - start <= _STEP_MAX:  # a second thread would cost more than it saves
                self._populate(start, end - start)
            else:
                split(start, end - start, self._populate)
        else:
            start = max(self.backed, block)
            end = -(-end // PAGE) * PAGE
            zeros = memoryview(bytes(_STEP))
            while start < end:
                start += os.pwrite(self.fd, zeros[: end - start], start)
            if block > self.backed:
                return  # an earlier block has no disk space yet, and its writer must still take that space
        self.backed = max(self.backed, end)
        # One large value fills the segment, so no other thread uses the descriptor.
        if self.backed == self.length and not self.extents.runs[0] and len(self.blocks) == 1:
            # the node has its own descriptor, and many large values must not exhaust this process's limit
            fd, self.fd = self.fd, -1
            os.close(fd)

    def _populate(self, start: int, length: int) -> None:
        """Allocates the memory of a range, and maps it. Raises OSError."""
        if sys.platform == "linux":
            self._collapse(start + -start % HUGE_PAGE, (start + length) // HUGE_PAGE * HUGE_PAGE)
            os.posix_fallocate(self.fd, start, length)
            libc.madvise(self.mapping.address + start, length, MADV_POPULATE_WRITE)  # only saves time

    def _collapse(self, start: int, end: int) -> None:
        """Tries to back an aligned range with huge pages.

        Each of them is allocated, mapped and freed in one step instead of 512.

        By default, Linux gives shared memory huge pages only through MADV_COLLAPSE, which it has from 6.1 on. If memory
        is fragmented, an attempt is slow and fails. So the segment makes no further attempt after a failure.
        """
        for at in range(start, end, _STEP_MAX):
            if sys.platform != "linux" or not self.huge:
                return
            length = min(_STEP_MAX, end - at)
            for page in range(at, at + length, HUGE_PAGE):
                os.posix_fallocate(self.fd, page, PAGE)  # the kernel does not collapse a range without any page
            if libc.madvise(self.mapping.address + at, length, MADV_COLLAPSE) and ctypes.get_errno() != errno.EAGAIN:
                self.huge = False


def _seal(fd: int) -> None:
    seals = _SEAL_SHRINK | _SEAL_GROW | _SEAL_SEAL
    try:
        fcntl.fcntl(fd, _ADD_SEALS, seals | _SEAL_FUTURE_WRITE)
    except OSError:  # a kernel before 5.1
        fcntl.fcntl(fd, _ADD_SEALS, seals)


def _unnamed_file(name: str) -> int:
    """Creates a file in the temporary directory, and removes its name. Raises OSError."""
    path = os.path.join(os.environ.get("TMPDIR") or "/tmp", f"{name}-{os.urandom(8).hex()}")
    fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o600)
    os.unlink(path)
    return fd


def _memfd(name: str) -> int:
    """Creates an anonymous file that can be sealed. Raises OSError."""
    flags = _MFD_CLOEXEC | _MFD_ALLOW_SEALING
    try:
        return memfd_create(name, flags | _MFD_NOEXEC_SEAL)
    except OSError:  # before Linux 6.3
        return memfd_create(name, flags)


def check(fd: int, length: int, *, sealed: bool = True) -> None:
    """Checks that a descriptor is a segment of this length that cannot shrink while it is read. Raises ProtocolError.

    A file on disk has no seals. Only the node can write it, and the node never truncates it.
    """
    needed = _SEAL_SHRINK | _SEAL_GROW | _SEAL_SEAL if sealed else 0
    seals = fcntl.fcntl(fd, _GET_SEALS) if sealed else 0
    if seals & needed != needed or os.fstat(fd).st_size != length or length <= 0 or length % PAGE:
        raise ProtocolError(f"a descriptor is not a sealed segment of {length} bytes")
