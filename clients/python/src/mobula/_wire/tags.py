"""The tags of the protobuf fields that are encoded by hand, because the protobuf library would be too slow.

A tag precedes a field's value.
"""

from __future__ import annotations


def _number(field: int) -> bytes:
    """Returns the tag of a field that is a varint."""
    return bytes((field << 3,))


def _bytes(field: int) -> bytes:
    """Returns the tag of a length-delimited field, whose value is preceded by its length as a varint."""
    return bytes((field << 3 | 2,))


TASK_ID = b"\x10"
OBJECT_ID = b"\x14"
"""The encoded lengths of the two kinds of ids. The length follows the tag of the id's field."""

VALUE_FORMAT = _number(1)
VALUE_META = _bytes(2)
VALUE_BUFFERS = _bytes(3)
VALUE_REFS = _bytes(4)

SUBMIT_SEQUENCE = _number(1)
SUBMIT_TASK_ID = _bytes(2)
SUBMIT_TEMPLATE = _number(3)
SUBMIT_ARGS = _bytes(4)
SUBMIT_ACTOR_ID = _bytes(6)
SUBMIT_CALL_SITE = _number(10)
SUBMIT_PARENT = _number(11)
SUBMIT_NAME = b"\xaa\x01"  # the tag of field 21 has two bytes

PUT_OBJECT_ID = _bytes(1)
PUT_VALUE = _bytes(2)
PUT_CALL_SITE = _number(3)

DONE_HANDLE = _number(1)
DONE_RESULTS = _bytes(2)
DONE_FAILED = _number(3)
DONE_RUN_NS = _number(4)
DONE_EXIT_ACTOR = _number(5)
DONE_ERROR_NAMES = _bytes(6)
DONE_EXIT_WORKER = _number(7)

YIELD_HANDLE = _number(1)
YIELD_INDEX = _number(2)
YIELD_VALUE = _bytes(3)

TEMPLATE_ID = _number(1)

BLOCKED_HANDLE = _number(1)
BLOCKED_ASKED = _bytes(4)
BLOCKED_ROOM = _number(5)
UNBLOCKED_HANDLE = _number(1)

OBJECT_IDS = _bytes(1)
"""The tag of the ids in the frames that are lists of objects: Hold, Release and Unpin."""

TRUE = b"\x01"
