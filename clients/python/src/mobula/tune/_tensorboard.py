"""TensorBoard's event files: records with checksums, each an Event in protobuf's encoding. Only scalars are written."""

from __future__ import annotations

import functools
import math
import struct
from collections.abc import Mapping

_FLOAT32_MAX = 3.4028234663852886e38


def _remainder(byte: int) -> int:
    for _ in range(8):
        byte = byte >> 1 ^ (0x82F63B78 if byte & 1 else 0)
    return byte


_REMAINDERS = [_remainder(byte) for byte in range(256)]


def _checked(data: bytes) -> bytes:
    """Returns data followed by its masked CRC-32C."""
    crc = 0xFFFFFFFF
    table = _REMAINDERS
    for byte in data:
        crc = table[crc & 0xFF ^ byte] ^ crc >> 8
    crc ^= 0xFFFFFFFF
    return data + struct.pack("<I", ((crc >> 15 | crc << 17) + 0xA282EAD8) & 0xFFFFFFFF)


@functools.lru_cache(maxsize=1024)
def _varint(number: int) -> bytes:
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + _varint(number >> 7)


@functools.lru_cache(maxsize=256)
def _length(size: int) -> bytes:
    return _checked(struct.pack("<Q", size))


@functools.lru_cache(maxsize=4096)
def _value_head(name: str) -> bytes:
    """Returns a Summary.value (field 1) with its tag (1), up to the four bytes of its simple_value (2)."""
    tag = f"ray/tune/{name}".encode(errors="replace")
    head = b"\x0a" + _varint(len(tag)) + tag + b"\x15"
    return b"\x0a" + _varint(len(head) + 4) + head


def _float32(value: float) -> float:
    """Returns a value that struct can pack. One that is too large becomes infinite, as in any conversion to float32."""
    return math.inf if value > _FLOAT32_MAX else -math.inf if value < -_FLOAT32_MAX else value


def _record(wall_time: float, fields: bytes) -> bytes:
    event = b"\x09" + struct.pack("<d", wall_time) + fields
    return _length(len(event)) + _checked(event)


def opening(wall_time: float) -> bytes:
    """Returns the first record of a file: an Event with file_version (field 3)."""
    return _record(wall_time, b"\x1a\x0dbrain.Event:2")


def scalars(wall_time: float, step: int, values: Mapping[str, float]) -> bytes:
    """Returns the record of an Event with step (field 2) and summary (5)."""
    summary = b"".join([_value_head(name) + struct.pack("<f", _float32(value)) for name, value in values.items()])
    return _record(wall_time, b"\x10" + _varint(step % 2**64) + b"\x2a" + _varint(len(summary)) + summary)
