"""Shared memory primitives: file mappings, views that track their last user, and fast copies."""

from __future__ import annotations

import ctypes
import errno
import fcntl
import mmap
import os
import resource
import threading
import weakref
from collections.abc import Callable

from mobula._platform import LINUX
from mobula._session.shared_types import Buffer
from mobula._wire.hot import copy_memory

PAGE = 4096
"""The unit of allocation: every value starts on a page of its own."""
HUGE_PAGE = 2 << 20
"""The length of a transparent huge page on a machine with pages of 4 KiB."""
HAS_HUGE_PAGES = LINUX and mmap.PAGESIZE == PAGE
_SPLIT = 4 << 20
"""A copy of at least this many bytes is split between two threads."""
_BY_ADDRESS = 64 << 10
"""A copy of at least this many bytes uses `copy_memory`. For a shorter one, finding the address takes too long."""

_DESCRIPTORS_MAX = 256  # limits.md: sharedSegments
"""How many mappings keep their descriptor. They also take at most a sixteenth of the process's limit."""

_MADV_HUGEPAGE = 14
MADV_POPULATE_WRITE = 23
MADV_COLLAPSE = 25
_PROT_NONE = 0
_MAP_FAILED = ctypes.c_void_p(-1).value
_SYS_MEMFD_CREATE = {"x86_64": 319, "aarch64": 279}

libc = ctypes.CDLL(None, use_errno=True)
libc.mmap.restype = ctypes.c_void_p
libc.mmap.argtypes = (ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int, ctypes.c_int, ctypes.c_int, ctypes.c_long)
libc.munmap.argtypes = (ctypes.c_void_p, ctypes.c_size_t)
libc.memcmp.argtypes = (ctypes.c_void_p, ctypes.c_void_p, ctypes.c_size_t)
libc.madvise.argtypes = (ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int)


def memfd_create(name: str, flags: int) -> int:
    """Creates an anonymous file and returns its descriptor. Raises OSError.

    A Python that was built against an old C library, as those of conda are, has no ``os.memfd_create``. glibc has the
    function from 2.27 on.
    """
    if hasattr(libc, "memfd_create"):
        fd: int = libc.memfd_create(name.encode(), flags)
    elif number := _SYS_MEMFD_CREATE.get(os.uname().machine):
        fd = libc.syscall(ctypes.c_long(number), name.encode(), ctypes.c_long(flags))
    else:
        raise OSError(errno.ENOSYS, "create shared memory: the C library has no memfd_create")
    if fd < 0:
        error = ctypes.get_errno()
        raise OSError(error, f"create shared memory: {os.strerror(error)}")
    return fd


def _aligned_gap(length: int) -> int | None:
    """Returns an unused address at which a mapping can have huge pages.

    If another thread takes it first, mmap chooses another address.
    """
    address: int | None = libc.mmap(None, length + HUGE_PAGE, _PROT_NONE, mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS, -1, 0)
    if address is None or address == _MAP_FAILED:
        return None
    libc.munmap(address, length + HUGE_PAGE)
    return address + -address % HUGE_PAGE


def _map(fd: int, length: int, protection: int, flags: int, offset: int) -> int:
    """Maps a file and returns the address. Raises OSError."""
    hint = _aligned_gap(length) if HAS_HUGE_PAGES and flags == mmap.MAP_SHARED and length >= HUGE_PAGE else None
    address = libc.mmap(hint, length, protection, flags, fd, offset)
    if address is None or address == _MAP_FAILED:
        error = ctypes.get_errno()
        raise OSError(error, f"map {length} bytes of shared memory: {os.strerror(error)}")
    return int(address)


_with_descriptor: set[int] = set()  # the ids of the mappings that keep a descriptor


class Mapping:
    """A mapped segment, unmapped when nothing refers to it any more."""

    __slots__ = ("__weakref__", "_close", "_munmap", "address", "fd", "length")

    def __init__(self, fd: int, length: int, protection: int, flags: int = mmap.MAP_SHARED, offset: int = 0) -> None:
        self._munmap = libc.munmap
        self._close = libc.close
        self.length = 0
        self.fd = -1
        self.address = _map(fd, length, protection, flags, offset)
        self.length = length
        if LINUX:
            libc.madvise(self.address, length, _MADV_HUGEPAGE)  # a failure is harmless

    def keep_descriptor(self, fd: int) -> None:
        """Keeps a duplicate of the segment's descriptor in `fd`, for private mappings.

        Does nothing if descriptors are scarce, or without Linux.
        """
        if LINUX and len(_with_descriptor) < min(_DESCRIPTORS_MAX, resource.getrlimit(resource.RLIMIT_NOFILE)[0] // 16):
            _with_descriptor.add(id(self))
            self.fd = libc.fcntl(fd, fcntl.F_DUPFD_CLOEXEC, 3)

    def __del__(self, with_descriptor: set[int] = _with_descriptor) -> None:
        if self.length:
            self._munmap(self.address, self.length)
        with_descriptor.discard(id(self))
        if self.fd >= 0:
            self._close(self.fd)


# Array types by the exponent of their length: views are slices of an array that is longer than its block, so that few
# types are needed.
_arrays: dict[int, type[ctypes.Array[ctypes.c_ubyte]]] = {}


class View(weakref.ref["ctypes.Array[ctypes.c_ubyte]"]):
    """Keeps the mapping and the hold of a value until the value's last view is gone."""

    __slots__ = ("hold", "mapping")

    mapping: Mapping
    hold: object  # the value's hold; its finalizer takes no lock

    __hash__ = object.__hash__  # a weak reference uses the hash of its target, and arrays are not hashable
    __eq__ = object.__eq__


# All live views. The weak reference callback only removes the entry and runs no Python code. An interrupt in Python
# code there would leak the memory.
_alive: dict[weakref.ref[ctypes.Array[ctypes.c_ubyte]], View] = {}


def view_of(mapping: Mapping, offset: int, length: int, hold: object) -> tuple[memoryview, View]:
    """Returns a read-only view of part of a mapping, and an object.

    That object keeps the mapping and the hold while the view exists.
    """
    memory, view = writable_view_of(mapping, offset, length, hold)
    return memory.toreadonly(), view


def writable_view_of(mapping: Mapping, offset: int, length: int, hold: object) -> tuple[memoryview, View]:
    """Is like `view_of`, for a mapping that may be written."""
    exponent = length.bit_length()
    kind = _arrays.get(exponent)
    if kind is None:
        kind = _arrays[exponent] = ctypes.c_ubyte * (1 << exponent)
    array = kind.from_address(mapping.address + offset)
    view = View(array, _alive.pop)
    view.mapping, view.hold = mapping, hold
    _alive[view] = view
    return memoryview(array).cast("B")[:length], view


class _PyBuffer(ctypes.Structure):
    """Py_buffer of the C API. It gives the address of read-only memory."""

    _fields_ = (
        ("buf", ctypes.c_void_p),
        ("obj", ctypes.c_void_p),
        ("len", ctypes.c_ssize_t),
        ("itemsize", ctypes.c_ssize_t),
        ("readonly", ctypes.c_int),
        ("ndim", ctypes.c_int),
        ("format", ctypes.c_void_p),
        ("shape", ctypes.c_void_p),
        ("strides", ctypes.c_void_p),
        ("suboffsets", ctypes.c_void_p),
        ("internal", ctypes.c_void_p),
    )


def address_of(source: Buffer) -> int:
    """Returns the address of a buffer's first byte."""
    buffer = _PyBuffer()
    ctypes.pythonapi.PyObject_GetBuffer(ctypes.py_object(source), ctypes.byref(buffer), 0)
    try:
        return int(buffer.buf or 0)
    finally:
        ctypes.pythonapi.PyBuffer_Release(ctypes.byref(buffer))


def same_bytes(first: Buffer, second: Buffer) -> bool:
    """Reports whether two contiguous buffers have the same bytes. It stops at the first difference."""
    one, other = memoryview(first), memoryview(second)  # no other thread can resize a buffer while its view exists
    if one.nbytes != other.nbytes:
        return False
    if one.nbytes < _BY_ADDRESS:
        return one.tobytes() == other.tobytes()
    return not libc.memcmp(address_of(one), address_of(other), one.nbytes)


def split(start: int, length: int, work: Callable[[int, int], object]) -> None:
    """Calls work(start, length), in two halves on two threads if the range is long.

    Raises the exception of either half.
    """
    if length < _SPLIT:
        work(start, length)
        return
    # madvise needs the machine's pages, which may be longer than PAGE
    half = length // 2 // mmap.PAGESIZE * mmap.PAGESIZE
    errors: list[BaseException] = []

    def second() -> None:
        try:
            work(start + half, length - half)
        except BaseException as e:
            errors.append(e)

    helper = threading.Thread(target=second, name="mobula-copy", daemon=True)
    helper.start()
    try:
        work(start, half)
    finally:
        helper.join()
    if errors:
        raise errors[0]


def copy_all(memory: memoryview, address: int, sources: list[tuple[int, Buffer]]) -> None:
    """Copies each source to its offset in memory, which begins at address. The offsets must ascend."""
    large: list[tuple[int, int, memoryview]] = []  # no other thread can resize a source while its view exists
    for offset, source in sources:
        view = memoryview(source)
        if view.nbytes < _BY_ADDRESS:
            memory[offset : offset + view.nbytes] = view
        else:
            large.append((offset, address_of(view), view))

    def copy_range(start: int, length: int) -> None:
        for offset, base, view in large:
            low = max(start, offset)
            high = min(start + length, offset + view.nbytes)
            if low < high:
                copy_memory(address + low, base + low - offset, high - low)

    if large:
        first = large[0][0]
        (last, _, view) = large[-1]
        split(first, last + view.nbytes - first, copy_range)
