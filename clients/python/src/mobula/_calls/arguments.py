"""Stores the large arguments of calls as objects. Unfinished calls share the object of an equal argument.

docs/adr/0008-arguments.md explains the design.
"""

from __future__ import annotations

import weakref
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple

from mobula._calls.refs import ObjectRef

if TYPE_CHECKING:
    from mobula._session.session import Session
    from mobula._session.shared_types import PackedValue
    from mobula._values import Packed

_SAMPLED_PARTS = 8
_SAMPLED_BYTES = 32
_COPIES_MAX = 512 << 20  # limits.md: argumentCopies
"""The most bytes that a remote driver keeps in copies. An argument that does not fit is uploaded for each call."""


class _Stored(NamedTuple):
    """An argument that this process has stored, for as long as a call keeps its ref."""

    ref: weakref.ref[ObjectRef[Any]]
    equals: Callable[[PackedValue], bool] | None  # None if this process has no bytes with which it could compare
    copy_bytes: int


class StoredArguments:
    """Finds the object of an equal argument in one session. It holds no object. Any thread may use it."""

    def __init__(self) -> None:
        # The newest argument of each fingerprint. Each use of the dict is one atomic operation.
        self._stored: dict[object, _Stored] = {}

    def put(self, s: Session, packed: Packed, *, for_call: bool) -> ObjectRef[Any]:
        """Returns a ref to an object with these bytes. Raises as `Session.put` does."""
        key = _fingerprint(packed)
        earlier = self._stored.get(key)
        ref = None if earlier is None else earlier.ref()  # This keeps the object during the comparison.
        if ref is not None and earlier is not None and earlier.equals is not None and earlier.equals(packed):
            if s.adoptions is not None:
                s.adoptions.adopt(packed.keep)
            return ref
        ref = None  # The earlier object must not be held while this one waits for room.
        comparisons: list[Callable[[PackedValue], bool]] = []
        copy_bytes = 0
        if not s.gateway:
            oid = s.put(packed, for_call=for_call, comparisons=comparisons)
        elif earlier is not None and self._has_room(packed.size):
            # A remote driver cannot read the store. It pays for a copy only when an argument seems to repeat.
            copy = packed._replace(buffers=[bytes(buffer) for buffer in packed.buffers])
            comparisons.append(partial(_equals_copy, copy._replace(keep=None)))
            copy_bytes = packed.size
            oid = s.put(copy, for_call=for_call)
        else:
            oid = s.put(packed, for_call=for_call)
        ref = ObjectRef(oid, s)
        # The callback runs no Python code, in which a Ctrl-C would be lost.
        weak = weakref.ref(ref, partial(self._stored.pop, key))
        self._stored[key] = _Stored(weak, comparisons[0] if comparisons else None, copy_bytes)
        return ref

    def _has_room(self, size: int) -> bool:
        return size + sum(stored.copy_bytes for stored in list(self._stored.values())) <= _COPIES_MAX


def put_argument(s: Session, packed: Packed, shared: list[object], *, for_call: bool = False) -> ObjectRef[Any]:
    """Returns a ref to an argument. If later calls may share its object, the ref is also added to ``shared``."""
    if packed.size <= s.payloads.inline_max:  # Such a value travels with each call anyway.
        return ObjectRef(s.put(packed, for_call=for_call), s)
    if s.stored_arguments is None:
        s.stored_arguments = StoredArguments()
    ref = s.stored_arguments.put(s, packed, for_call=for_call)
    shared.append(ref)
    return ref


def _fingerprint(packed: Packed) -> object:
    """Returns a key that equal values share. It reads a few hundred bytes, which tell most other values apart."""
    buffers = packed.buffers
    samples: list[bytes] = []
    for part in (packed.meta, *buffers[:: len(buffers) // _SAMPLED_PARTS + 1]):
        view = memoryview(part)
        # An odd step reaches every byte position of the elements of an array.
        spread = view[:: len(view) // _SAMPLED_BYTES | 1]
        samples += (view[:_SAMPLED_BYTES].tobytes(), spread.tobytes(), view[-_SAMPLED_BYTES:].tobytes())
    return packed.format, packed.size, b"".join(samples)


def _equals_copy(copy: Packed, packed: PackedValue) -> bool:
    from mobula._session.store.memory import same_bytes

    return (
        (copy.meta, copy.refs) == (packed.meta, packed.refs)
        and len(copy.buffers) == len(packed.buffers)
        and all(map(same_bytes, copy.buffers, packed.buffers))
    )
