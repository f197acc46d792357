"""Collects the refs inside a value while it is packed, and looks them up by index while it is unpacked."""

from __future__ import annotations

import os
import pickle
import threading
from collections.abc import Callable, Sequence
from typing import Any

from mobula._values import msgpack
from mobula._values.kinds import KINDS, REF, arguments


class Frame:
    """The refs of a value that is being packed."""

    __slots__ = ("ids", "owners")

    def __init__(self) -> None:
        self.ids: list[bytes] = []
        self.owners: list[object] = []


class Local(threading.local):
    """The refs of the innermost values that this thread is packing and unpacking."""

    packing: Frame | None = None
    unpacking: Sequence[bytes] | None = None


local = Local()


def ref_hooks(
    is_ref: type | tuple[type, ...],
    to_wire: Callable[[Any], tuple[bytes, str | None]],
    from_wire: Callable[[bytes, str | None], object],
    argument: type,
) -> None:
    """Set the functions that encode and decode refs and actor handles. The ref module calls this on import.

    `is_ref` has the classes of refs and handles. `argument` is the class whose instances the node resolves when they
    are top-level arguments. `to_wire` returns the id (20 bytes), and for an actor handle also the class name.
    `from_wire` creates a ref, or the handle of an actor of the named class.
    """
    hooks = msgpack.HOOKS
    hooks.is_ref = is_ref if isinstance(is_ref, tuple) else (is_ref,)
    hooks.to_wire = to_wire
    hooks.from_wire = from_wire
    for kind in [k for k, what in KINDS.items() if what is REF]:
        del KINDS[kind]
    arguments.clear()
    arguments.append(argument)
    KINDS[argument] = REF


def session_hooks(
    many_from_wire: Callable[[Sequence[bytes]], list[Any]], keep: Callable[[bytes, object], None]
) -> None:
    """Sets the two functions for refs that the session provides.

    `many_from_wire` creates many refs at once, which can be cheaper than creating them one by one. `keep` keeps a ref
    until the session ends.
    """
    msgpack.HOOKS.many_from_wire = many_from_wire
    msgpack.HOOKS.keep = keep


def collect_ref(object_id: bytes, owner: object) -> int | bytes:
    """Returns the value that represents a ref in a pickle.

    While this thread is packing a value, the result is the ref's index in that value's list. `owner` then stays alive
    until the value has been sent.

    Otherwise, as in a user's own pickle, the result is the id. This process then keeps `owner` from now on, because it
    cannot know where the bytes go. If RAY_allow_out_of_band_object_ref_serialization is 0, it raises instead.
    """
    frame = local.packing
    if frame is None:
        return _keep(object_id, owner)
    frame.ids.append(object_id)
    frame.owners.append(owner)
    return len(frame.ids) - 1


def _keep(object_id: bytes, owner: object) -> bytes:
    if os.environ.get("RAY_allow_out_of_band_object_ref_serialization", "1").lower() in ("0", "false"):
        from mobula.exceptions import OufOfBandObjectRefSerializationException

        raise OufOfBandObjectRefSerializationException(
            f"{type(owner).__name__} {object_id.hex()} cannot be pickled here: outside of arguments, "
            "results and put nothing "
            "would keep its object alive. Pass the ref itself to a task or actor, or get its value first."
        )
    msgpack.HOOKS.keep(object_id, owner)
    return object_id


def ref_at(number: int | bytes) -> bytes:
    """Returns the id of a ref, given the value that represents the ref in a pickle.

    That value is either the id itself, or an index into the refs of the value that this thread is unpacking.
    """
    if isinstance(number, bytes):
        return number
    refs = local.unpacking
    if refs is None or not 0 <= number < len(refs):
        raise pickle.UnpicklingError(
            "a ref was unpickled outside of get and of a task's arguments; "
            "do not store the pickled bytes of a value that contains refs"
        )
    return refs[number]


def load_ref(number: int | bytes) -> object:
    """Create a ref from its id, or from its index in the value that is being unpacked.

    Pickles of refs name this function.
    """
    try:
        object_id = local.unpacking[number]  # type: ignore[index]
    except (TypeError, IndexError):
        object_id = ref_at(number)  # returns an id unchanged, and raises a clear error for a bad index
    return msgpack.HOOKS.from_wire(object_id, None)
