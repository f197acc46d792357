"""Gives a task's array arguments memory of their own, into which collectives may write.

A collective changes its array in place, and the views of that array must show the result. Other readers of the same
object must not, even in this process. The address of an array cannot change once it has views, so the choice is made
when the arguments are opened: if the process has imported the collectives, each value gets a copy-on-write mapping or
a copy. Its arrays stay read-only for all other code.
"""

from __future__ import annotations

import sys
import weakref
from functools import partial
from typing import Any

from mobula._session.shared_types import Buffer, Stored

_COPIED_MAX = 64 << 20
"""A larger value stays shared if it cannot be mapped privately."""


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
    if private is None and len(shared) <= _COPIED_MAX:
        private = _copied(shared)
    return stored if private is None else stored._replace(buffers=read_stored(private)[1])


def _copied(data: Buffer) -> memoryview:
    return memoryview(_Copy(data)).toreadonly()


def _mapped(shared: memoryview) -> memoryview | None:
    from mobula._session.store.memory import address_of
    from mobula._session.store.private import keep_attached

    map_private = getattr(shared.obj, "map_private", None)
    mapped: memoryview | None = None if map_private is None else map_private(shared)
    if mapped is None:
        return None
    keep_attached(mapped)  # Otherwise a fork would copy every array argument that the process holds.
    owner: Any = mapped.obj
    owner.is_private = True
    owner.map_private = partial(_map_again, weakref.ref(shared.obj), address_of(mapped))
    return mapped.toreadonly()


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
