"""Gives a task's array arguments memory of their own, into which collectives may write.

A collective changes its array in place, and the views of that array must show the result. Other readers of the same
object must not, even in this process. The address of an array cannot change once it has views, so the choice is made
when the arguments are opened: if the process has imported the collectives, each value gets a copy-on-write mapping or
a copy. Its arrays stay read-only for all other code.

Such a mapping costs as much memory as a shared view, and pins its value in the same way. So it is never detached, and
does not count against the limits of the mappings of tensors (store/private.py).
"""

from __future__ import annotations

import mmap
import sys
import weakref
from functools import partial
from typing import Any

from mobula._session.shared_types import Buffer, Stored
from mobula._wire.frames import interrupts

_COPIED_MAX = 64 << 20
"""The most bytes that a process holds in copies of stored values that it could not map. Further values stay shared."""
_MAPPINGS_MAX = 8192
"""The most mappings of arguments in a process. Linux allows 65,530 mappings of all kinds by default."""

# By id. They are read through `valuerefs`, which other threads cannot disturb.
_copies: weakref.WeakValueDictionary[int, Any] = weakref.WeakValueDictionary()
_mappings: weakref.WeakValueDictionary[int, Any] = weakref.WeakValueDictionary()


class _Copy(bytearray):
    is_private = True


def separated(stored: Stored) -> Stored:
    """Returns an argument with private buffers, if this process may pass it to a collective."""
    if not stored.buffers or "mobula.util.collective" not in sys.modules:
        return stored
    shared = stored.pin
    if not isinstance(shared, memoryview):
        return stored._replace(buffers=list(map(_copied, stored.buffers)))
    from mobula._session.store import read_stored

    private = _mapped(shared)
    if private is None and len(shared) + sum(len(ref() or b"") for ref in _copies.valuerefs()) <= _COPIED_MAX:
        private = _copied(shared)
        _copies[id(private.obj)] = private.obj
    return stored if private is None else stored._replace(buffers=read_stored(private)[1])


def _copied(data: Buffer) -> memoryview:
    return memoryview(_Copy(data)).toreadonly()


def _mapped(shared: memoryview) -> memoryview | None:
    from mobula._session.store.memory import Mapping, address_of, view_of

    segment: Mapping | None = getattr(shared.obj, "segment", None)
    if segment is None or segment.fd < 0 or len(_mappings) >= _MAPPINGS_MAX:
        return None
    start = address_of(shared) - segment.address
    padding = start % mmap.PAGESIZE
    try:
        mapping = Mapping(
            segment.fd, padding + len(shared), mmap.PROT_READ | mmap.PROT_WRITE, mmap.MAP_PRIVATE, start - padding
        )
    except OSError as e:
        if interrupts(e):
            raise
        return None
    _mappings[id(mapping)] = mapping
    mapped = view_of(mapping, padding, len(shared), hold=shared)[0]
    owner: Any = mapped.obj
    owner.is_private = True
    if hasattr(shared.obj, "map_private"):
        owner.map_private = partial(_map_again, weakref.ref(shared.obj), address_of(mapped))
    return mapped


def _map_again(shared: weakref.ref[Any], start: int, part: memoryview) -> Any:
    """Gives a tensor a mapping of its own, for its part of the private mapping that begins at ``start``."""
    from mobula._session.store.memory import address_of

    owner = shared()
    offset = address_of(part) - start
    return None if owner is None else owner.map_private(memoryview(owner).cast("B")[offset : offset + part.nbytes])


def memory_of(array: object) -> memoryview | None:
    """Returns the writable memory of which a NumPy array is a part, or None unless that is a private argument."""
    owner: Any = array
    while owner is not None and not getattr(owner, "is_private", False):
        owner = owner.obj if isinstance(owner, memoryview) else getattr(owner, "base", None)
    return None if owner is None else memoryview(owner)
