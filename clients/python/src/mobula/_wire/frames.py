"""Frames of the session protocol: docs/internals/protocol/README.md.

A frame is a header of 8 bytes (length of the payload, kind, zero; little-endian) and a payload.
"""

from __future__ import annotations

from struct import Struct

PROTOCOL_VERSION = 1
FRAME_MAX = 1 << 20
"""The maximum length of a payload, in bytes."""
HEADER = Struct("<IHH")
HEADER_SIZE = 8

# Kinds of frames, as FrameKind of session.proto names them.
HELLO = 1
WELCOME = 2
REFUSED = 3
GOODBYE = 4
(
    TEMPLATE,
    CALL_SITE,
    SUBMIT,
    PUT,
    HOLD,
    RELEASE,
    GET,
    CANCEL,
    KILL_ACTOR,
    CREDIT,
    RESULT,
    QUERY,
    REPLY,
    NOTICE,
    CONSUMED,
) = range(8, 23)
SEGMENT, GRANT_REQUEST, GRANT, FREED, UNPIN, SEGMENT_GONE, COLLECT = range(32, 39)
EXECUTE, DONE, BLOCKED, UNBLOCKED, REVOKE, REVOKED, CANCEL_TASK, EXIT, ACTOR_GONE, YIELD, CHECKPOINT = range(48, 59)

NO_ARGUMENTS = b"\x08\x01\x12\x01\x90"
"""The encoded Value of a call without arguments: an empty list in the portable form."""

_LAST = tuple(bytes((n,)) for n in range(128))
_CONTINUED = tuple(bytes((n | 128,)) for n in range(128))
_VARINTS = (*_LAST, *[low + high for high in _LAST[1:] for low in _CONTINUED])


class ProtocolError(Exception):
    """The peer violated the protocol."""


class Broken(ProtocolError):
    """The connection was closed or has failed.

    Only this class means that. An OSError does not, because a signal handler may raise one during any system call.
    """


def interrupts(e: BaseException) -> bool:
    """Reports whether a signal handler or another thread raised an exception while this package's code was running.

    Such an exception belongs to the program, whatever its class, so the caller must raise it again.
    """
    trace = e.__traceback__
    while trace is not None and trace.tb_next is not None:
        trace = trace.tb_next
    return not e.args or (trace is not None and not trace.tb_frame.f_globals.get("__name__", "").startswith("mobula."))


def varint(n: int) -> bytes:
    """Returns a non-negative integer as a protobuf varint."""
    if n < 16384:
        return _VARINTS[n]
    head = _CONTINUED[n & 127]
    n >>= 7
    while n >= 16384:
        head += _CONTINUED[n & 127]
        n >>= 7
    return head + _VARINTS[n]


def frame(kind: int, payload: bytes) -> bytes:
    """Returns a whole frame. Raises ValueError when the payload is too long."""
    size = len(payload)
    if size > FRAME_MAX:
        raise ValueError(f"a frame of {size:,} bytes exceeds 1 MiB")
    return HEADER.pack(size, kind, 0) + payload
