"""Defines a serialized value, which consists of a format, bytes and refs."""

from __future__ import annotations

from typing import NamedTuple

from mobula._values.msgpack import Buffer

MSGPACK = 1
PICKLE5 = 2
ERROR = 3
"""Formats of a value, as ValueFormat numbers them."""

ID_BYTES = 20
"""Length of an object's id."""


class Packed(NamedTuple):
    """A value that is ready to be sent."""

    format: int
    meta: bytes
    buffers: list[Buffer]
    """Contiguous out-of-band buffers whose `len` is in bytes. They may alias the user's memory until they are sent."""
    refs: list[bytes]
    """Ids of the objects and actors inside, 20 bytes each, in the order in which the metadata numbers them."""
    size: int
    """Length of the metadata and all buffers in bytes."""
    keep: object = None
    """The refs inside the value. They keep their objects alive, so they must live until the value has been sent."""
