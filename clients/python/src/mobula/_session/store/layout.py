"""Reads and writes the stored layout of a value in its block, as docs/internals/values.md defines it."""

from __future__ import annotations

from struct import Struct

from mobula._session.shared_types import REFS_MAX, Buffer, PackedValue
from mobula._session.store.memory import copy_all, same_bytes
from mobula._wire.frames import ProtocolError
from mobula._wire.hot import split_ids

_MAGIC = b"MOBULAV\x01"
_HEAD = Struct("<8sQQII32x")
_HEAD_SIZE = 64
_REFS_PER_FRAME = 50_000


def check_refs(packed: PackedValue) -> None:
    """Raises ValueError if a value has more refs than the node accepts."""
    if len(packed.refs) > REFS_MAX:
        raise ValueError(
            f"a value with {len(packed.refs):,} refs cannot be sent; the limit is {REFS_MAX:,}: put parts, "
            "and pass their refs"
        )


def listed_refs(packed: PackedValue) -> bytes:
    """Returns the field ``refs`` of a stored value.

    If the ids do not fit in a frame, an id of zeros refers the node to the stored layout.
    """
    return b"".join(packed.refs) if len(packed.refs) <= _REFS_PER_FRAME else bytes(20)


def stored_size(packed: PackedValue) -> int:
    """Returns the length of a value in the stored layout."""
    end = _HEAD_SIZE + 8 * len(packed.buffers) + 20 * len(packed.refs) + len(packed.meta)
    for buffer in packed.buffers:
        end = (end + 63 & ~63) + len(buffer)
    return end


def write_stored(packed: PackedValue, memory: memoryview, address: int) -> None:
    """Writes a value in the stored layout. The memory starts at address, and its length must be stored_size(packed)."""
    at = _HEAD_SIZE
    _HEAD.pack_into(memory, 0, _MAGIC, len(memory), len(packed.meta), len(packed.buffers), len(packed.refs))
    lengths = b"".join(len(buffer).to_bytes(8, "little") for buffer in packed.buffers)
    parts: list[tuple[int, Buffer]] = []
    for part in (lengths, b"".join(packed.refs), packed.meta):
        parts.append((at, part))
        at += len(part)
    for buffer in packed.buffers:
        start = at + 63 & ~63
        memory[at:start] = bytes(start - at)
        parts.append((start, buffer))
        at = start + len(buffer)
    copy_all(memory, address, parts)


def stored_parts(packed: PackedValue) -> list[Buffer]:
    """Returns the bytes that `write_stored` writes, as parts for a stream.

    The metadata and the buffers are not copied.
    """
    head = _HEAD.pack(_MAGIC, stored_size(packed), len(packed.meta), len(packed.buffers), len(packed.refs))
    head += b"".join(len(buffer).to_bytes(8, "little") for buffer in packed.buffers) + b"".join(packed.refs)
    parts: list[Buffer] = [head, packed.meta]
    at = len(head) + len(packed.meta)
    for buffer in packed.buffers:
        parts += (bytes(-at % 64), buffer)
        at += -at % 64 + len(buffer)
    return parts


def equals_stored(packed: PackedValue, memory: memoryview) -> bool:
    """Reports whether memory has exactly the bytes that `write_stored` would write."""
    at = 0
    for part in stored_parts(packed):
        if not same_bytes(memory[at : at + len(part)], part):
            return False
        at += len(part)
    return at == len(memory)


def read_stored(memory: memoryview) -> tuple[memoryview, list[memoryview], list[bytes]]:
    """Returns the metadata and buffers of a stored value as views, and its refs.

    Raises ProtocolError if the layout is invalid.
    """
    if len(memory) < _HEAD_SIZE:
        raise ProtocolError("a stored value is shorter than its header")
    magic, total, meta, count, refs = _HEAD.unpack_from(memory)
    at = _HEAD_SIZE + 8 * count
    if magic != _MAGIC or total != len(memory) or at + 20 * refs + meta > total:
        raise ProtocolError("a stored value has a corrupt header")
    lengths = memory[_HEAD_SIZE:at].cast("Q")  # hosts are little-endian, as the layout is
    ids = memory[at : at + 20 * refs].tobytes()
    at += 20 * refs
    meta_view = memory[at : at + meta]
    at += meta
    buffers = []
    for length in lengths:
        at = at + 63 & ~63
        if at + length > total:
            raise ProtocolError("a stored value has a buffer beyond its end")
        buffers.append(memory[at : at + length])
        at += length
    return meta_view, buffers, split_ids(ids)
