"""Copy-on-write mappings of stored values, for readers that may write.

The design is explained in docs/adr/0031-shared-tensors.md.

A page of such a mapping shows the segment until this process writes to the page. So the mapping must pin its value, or
else the writer of the segment could reuse the block. To detach a mapping means to copy all of its pages and to release
the pin. Its address stays the same.
"""

from __future__ import annotations

import mmap
import os
import weakref
from functools import cache

from mobula._session.store.memory import MADV_POPULATE_WRITE, Mapping, address_of, libc, writable_view_of
from mobula._wire.frames import interrupts

_MAPPINGS_MAX = 8192  # limits.md: sharedTensors
"""The most private mappings of a process. Linux allows 65,530 mappings of all kinds by default."""


class _Source:
    """The private mappings of one segment.

    The segment's memory exists for as long as any of them does, even after they are detached.
    """

    __slots__ = ("__weakref__", "length")

    def __init__(self, length: int) -> None:
        self.length = length


class _PrivateMapping(Mapping):
    """A copy-on-write mapping of one buffer."""

    __slots__ = ("pin", "source")

    pin: memoryview | None  # a view of the stored value, or None after the mapping was detached
    source: _Source


# The dictionaries are read through `valuerefs`, which other threads cannot disturb.
_mappings: weakref.WeakValueDictionary[int, _PrivateMapping] = weakref.WeakValueDictionary()  # by address
_sources: weakref.WeakValueDictionary[int, _Source] = weakref.WeakValueDictionary()  # by the inode of the segment


def map_buffer(segment: Mapping, bytes_max: int, buffer: memoryview) -> memoryview | None:
    """Returns a writable view with the content of a buffer in a segment.

    Returns None if the caller must copy the buffer instead.

    bytes_max limits the total length of the segments of which this process has private mappings.
    """
    if segment.fd < 0 or len(_mappings) >= _MAPPINGS_MAX or not _can_detach():
        return None
    start = address_of(buffer) - segment.address
    padding = start % mmap.PAGESIZE
    try:
        source = _source_of(segment, bytes_max)
        if source is None:
            return None
        mapping = _PrivateMapping(
            segment.fd, padding + len(buffer), mmap.PROT_READ | mmap.PROT_WRITE, mmap.MAP_PRIVATE, start - padding
        )
    except OSError as e:
        if interrupts(e):
            raise
        return None
    mapping.pin, mapping.source = buffer, source
    _mappings[mapping.address] = mapping
    return writable_view_of(mapping, padding, len(buffer), None)[0]


def _source_of(segment: Mapping, bytes_max: int) -> _Source | None:
    """Counts a segment against the limit. Returns None if it does not fit."""
    inode = os.fstat(segment.fd).st_ino
    source = _sources.get(inode)
    if source is None:
        used = sum(other.length for ref in _sources.valuerefs() if (other := ref()) is not None)
        if used + segment.length <= bytes_max:
            source = _sources[inode] = _Source(segment.length)
    return source


def detach_all() -> None:
    """Makes all private mappings independent of the store. Other threads may read and write them meanwhile."""
    for ref in _mappings.valuerefs():
        mapping = ref()
        if (
            mapping is not None
            and mapping.pin is not None
            and libc.madvise(mapping.address, mapping.length, MADV_POPULATE_WRITE) == 0
        ):
            mapping.pin = None


@cache
def _can_detach() -> bool:
    """Reports whether the kernel can copy the pages of a mapping on request, as Linux can from 5.14 on."""
    page = Mapping(-1, mmap.PAGESIZE, mmap.PROT_READ | mmap.PROT_WRITE, mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS)
    return bool(libc.madvise(page.address, page.length, MADV_POPULATE_WRITE) == 0)


os.register_at_fork(before=detach_all)  # the child has no session with which it could pin the values
