"""The tags of protobuf fields that are written by hand, where a message of the library would cost too much: what stands ahead of a field's value."""

from __future__ import annotations


def _number(field: int) -> bytes:
    """Returns the tag of a field that is a varint."""
    return bytes((field << 3,))


def _bytes(field: int) -> bytes:
    """Returns the tag of a field that has its length, a varint, ahead of it."""
    return bytes((field << 3 | 2,))


TASK_ID = b"\x10"
OBJECT_ID = b"\x14"
"""The length of an id, which follows the tag of its field."""

VALUE_FORMAT, VALUE_META, VALUE_BUFFERS, VALUE_REFS = _number(1), _bytes(2), _bytes(3), _bytes(4)

SUBMIT_SEQUENCE, SUBMIT_TASK_ID, SUBMIT_TEMPLATE, SUBMIT_ARGS = _number(1), _bytes(2), _number(3), _bytes(4)
SUBMIT_ACTOR_ID, SUBMIT_CALL_SITE, SUBMIT_PARENT = _bytes(6), _number(10), _number(11)
SUBMIT_NAME = b"\xaa\x01"  # the tag of field 21 has two bytes

PUT_OBJECT_ID, PUT_VALUE, PUT_CALL_SITE = _bytes(1), _bytes(2), _number(3)

DONE_HANDLE, DONE_RESULTS, DONE_FAILED, DONE_RUN_NS = _number(1), _bytes(2), _number(3), _number(4)
DONE_EXIT_ACTOR, DONE_ERROR_NAMES, DONE_EXIT_WORKER = _number(5), _bytes(6), _number(7)

YIELD_HANDLE, YIELD_INDEX, YIELD_VALUE = _number(1), _number(2), _bytes(3)

TEMPLATE_ID = _number(1)

BLOCKED_HANDLE, BLOCKED_ASKED, BLOCKED_ROOM = _number(1), _bytes(4), _number(5)
UNBLOCKED_HANDLE = _number(1)

OBJECT_IDS = _bytes(1)
"""Of every frame that is a list of objects: Hold, Release, Unpin."""

TRUE = b"\x01"
