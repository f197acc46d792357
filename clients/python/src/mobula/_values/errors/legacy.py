"""Reason codes and ids for errors from nodes that are older than those fields.

This is the only place where the client matches the text of a node's error. The patterns describe messages that older
nodes send or have stored, so they never change. A new reason needs no pattern here.
"""

from __future__ import annotations

import re

from mobula._gen import value_pb2 as pb

_ACTOR = re.compile(r'actor (\S+) (?:"(.*)" )?\(([0-9a-f]{32})\) ')
_ACTOR_ID = re.compile(r"\(([0-9a-f]{32})\)|\bactor_id=([0-9a-f]{32})")
_OBJECT_ID = re.compile(r"\b[0-9a-f]{40}\b")

# The words that follow the actor in the message.
_DEATHS = {
    "died: ": pb.ERROR_REASON_ACTOR_PROCESS_DIED,
    "was killed": pb.ERROR_REASON_ACTOR_KILLED,
    "ended itself": pb.ERROR_REASON_ACTOR_EXITED,
    "ended because no handle of it was left": pb.ERROR_REASON_ACTOR_OUT_OF_SCOPE,
    "was ended: ": pb.ERROR_REASON_ACTOR_STOPPED,
    "was given up with the node that had it made": pb.ERROR_REASON_ACTOR_OWNER_DIED,
}

# The words that follow the last semicolon in the message.
_LOSSES = {
    "its task has no retries left": pb.ERROR_REASON_RETRIES_EXHAUSTED,
    "its job had no room for its lineage": pb.ERROR_REASON_LINEAGE_EVICTED,
}


def with_reason_from_text(original: pb.ErrorValue) -> pb.ErrorValue:
    """Return a copy of an error that has no reason code, with the reason and the ids that its message gives."""
    v = pb.ErrorValue()
    v.CopyFrom(original)
    if v.HasField("cause") and v.message.startswith(f"{v.function} did not run because its argument failed"):
        v.reason = pb.ERROR_REASON_ARGUMENT_FAILED
    elif v.kind == pb.ERROR_KIND_OBJECT_LOST and not v.object_id:
        v.reason = _LOSSES.get(v.message.rpartition("; ")[2], pb.ERROR_REASON_UNSPECIFIED)
        if found := _OBJECT_ID.search(v.message):
            v.object_id = bytes.fromhex(found[0])
    elif v.kind in (pb.ERROR_KIND_ACTOR_DIED, pb.ERROR_KIND_ACTOR_UNAVAILABLE):
        _add_actor(v)
    return v


def _add_actor(v: pb.ErrorValue) -> None:
    if found := _ACTOR.match(v.message):
        v.actor_class, v.actor_name, v.actor_id = found[1], found[2] or "", bytes.fromhex(found[3])
        rest = v.message[found.end() :]
        for words, reason in _DEATHS.items():
            if rest.startswith(words):
                v.reason, v.detail = reason, rest.removeprefix(words)
    elif not v.actor_id:
        cause = v.cause
        while cause.kind == pb.ERROR_KIND_ACTOR_DIED and cause.HasField("cause"):
            cause = cause.cause
        # The first line of a constructor's traceback has the actor's id.
        if found := _ACTOR_ID.search(v.message) or _ACTOR_ID.search(cause.stack):
            v.actor_id = bytes.fromhex(found[1] or found[2])
