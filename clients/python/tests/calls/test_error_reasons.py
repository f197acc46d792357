"""Reason codes and ids choose the exception.

The text of a node's error matters only if the node is too old to send them.
"""

from __future__ import annotations

import os
from typing import Any

import pytest

import mobula
from mobula import exceptions
from mobula._gen import session_pb2
from mobula._gen import value_pb2 as pb
from mobula._session.process import session
from mobula._values import errors

ACTOR = "ab" * 16
OBJECT = "cd" * 20


@mobula.remote(num_cpus=0)
class Victim:
    def __init__(self, argument: object = None) -> None:
        pass

    def crash(self) -> None:
        os._exit(3)

    def leave(self) -> None:
        mobula.exit_actor()

    def ping(self) -> None:
        pass


@mobula.remote
def same(value: object) -> object:
    return value


def failure(ref: Any) -> tuple[Any, pb.ErrorValue]:
    """Return the exception of a ref and the error value behind it, as the client has read it."""
    with pytest.raises(exceptions.RayError) as caught:
        mobula.get(ref)
    return caught.value, pb.ErrorValue.FromString(caught.value._encoded)


@pytest.fixture
def no_fallback(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep the client from reading any message."""
    monkeypatch.setattr(errors.read, "with_reason_from_text", lambda v: v)


@pytest.mark.usefixtures("node", "no_fallback")
def test_the_node_says_which_actor_died_and_why() -> None:
    killed = Victim.options(name="the first").remote()
    crashed = Victim.remote()
    left = Victim.remote()
    mobula.get(killed.ping.remote())
    mobula.kill(killed)
    for actor, ref, reason, words in [
        (
            killed,
            killed.ping.remote(),
            pb.ERROR_REASON_ACTOR_KILLED,
            "\tname: the first\nThe actor is dead because it was killed by `ray.kill`",
        ),
        (
            crashed,
            crashed.crash.remote(),
            pb.ERROR_REASON_ACTOR_PROCESS_DIED,
            "its worker process has died: the worker exited by itself with code 3",
        ),
        (left, left.leave.remote(), pb.ERROR_REASON_ACTOR_EXITED, "exit_actor()"),
    ]:
        e, v = failure(ref)
        assert (type(e), v.reason, e.actor_id) == (exceptions.ActorDiedError, reason, actor._actor_id.hex())
        assert words in str(e)


@pytest.mark.usefixtures("node", "no_fallback")
def test_a_failed_argument_differs_from_a_failed_creation() -> None:
    dead = Victim.remote()
    argument = dead.crash.remote()
    with pytest.raises(exceptions.RayTaskError, match="one of the input arguments"):
        mobula.get(same.remote(argument))
    dependent = Victim.remote(argument)
    e, v = failure(dependent.ping.remote())
    assert (type(e), v.reason, e.actor_id) == (
        exceptions.ActorDiedError,
        pb.ERROR_REASON_ACTOR_CREATION_FAILED,
        dependent._actor_id.hex(),
    )


@pytest.mark.parametrize(
    ("reason", "old_ending", "cls"),
    [
        (pb.ERROR_REASON_UNSPECIFIED, "; it was drained", exceptions.ObjectLostError),
        (
            pb.ERROR_REASON_RETRIES_EXHAUSTED,
            "; its task has no retries left",
            exceptions.ObjectReconstructionFailedMaxAttemptsExceededError,
        ),
        (
            pb.ERROR_REASON_LINEAGE_EVICTED,
            "; its job had no room for its lineage",
            exceptions.ObjectReconstructionFailedLineageEvictedError,
        ),
    ],
)
def test_a_lost_object_has_its_class_and_id(reason: Any, old_ending: str, cls: type) -> None:
    new = pb.ErrorValue(
        kind=pb.ERROR_KIND_OBJECT_LOST, reason=reason, object_id=bytes.fromhex(OBJECT), message="other words"
    )
    old = pb.ErrorValue(
        kind=pb.ERROR_KIND_OBJECT_LOST, message=f"object {OBJECT} is lost with its node: it was lost{old_ending}"
    )
    for v in new, old:
        e: Any = errors.from_error_value(v)
        assert (type(e), e.object_ref_hex) == (cls, OBJECT)


@pytest.mark.parametrize(
    ("reason", "old_words", "detail"),
    [
        (pb.ERROR_REASON_ACTOR_PROCESS_DIED, "died: ", "it crashed"),
        (pb.ERROR_REASON_ACTOR_KILLED, "was killed", ""),
        (pb.ERROR_REASON_ACTOR_EXITED, "ended itself", ""),
        (pb.ERROR_REASON_ACTOR_OUT_OF_SCOPE, "ended because no handle of it was left", ""),
        (pb.ERROR_REASON_ACTOR_STOPPED, "was ended: ", "by hand"),
        (pb.ERROR_REASON_ACTOR_OWNER_DIED, "was given up with the node that had it made", ""),
    ],
)
def test_a_dead_actor_reads_the_same_from_an_older_node(reason: Any, old_words: str, detail: str) -> None:
    new = pb.ErrorValue(
        kind=pb.ERROR_KIND_ACTOR_DIED,
        reason=reason,
        actor_id=bytes.fromhex(ACTOR),
        actor_class="m.A",
        actor_name="a",
        detail=detail,
        message="other words",
    )
    old = pb.ErrorValue(kind=pb.ERROR_KIND_ACTOR_DIED, message=f'actor m.A "a" ({ACTOR}) {old_words}{detail}')
    text = str(errors.from_error_value(new))
    assert f"\tclass_name: A\n\tactor_id: {ACTOR}\n\tname: a\nThe actor is dead because " in text
    assert text.endswith(detail)
    assert str(errors.from_error_value(old)) == text


def test_an_unknown_reason_leaves_the_class_to_the_kind() -> None:
    unknown: Any = 1000
    e = errors.from_error_value(
        pb.ErrorValue(kind=pb.ERROR_KIND_ACTOR_DIED, reason=unknown, actor_class="m.A", message="a new way to die")
    )
    assert type(e) is exceptions.ActorDiedError
    assert "a new way to die" in str(e)


@pytest.mark.usefixtures("node")
def test_only_an_unknown_request_is_ignored_when_an_orphan_must_give_way(monkeypatch: pytest.MonkeyPatch) -> None:
    queries = session().queries
    ask = queries.ask
    refusal = pb.ErrorValue(kind=pb.ERROR_KIND_QUEUE_FULL, message="too many queries wait")

    def refuse(query: session_pb2.Query, **options: Any) -> session_pb2.Reply:
        return session_pb2.Reply(error=refusal) if query.state.method == "ReplaceOrphan1" else ask(query, **options)

    monkeypatch.setattr(type(queries), "ask", lambda _, query, **options: refuse(query, **options))
    with pytest.raises(exceptions.RayError, match="too many queries wait"):
        Victim.options(name="successor").remote()
    refusal.kind = pb.ERROR_KIND_INVALID_ARGUMENT  # as from a node of an earlier version
    mobula.get(Victim.options(name="successor").remote().ping.remote())


@pytest.mark.parametrize(
    ("kind", "reason", "classes"),
    [
        (
            pb.ERROR_KIND_OBJECT_LOST,
            pb.ERROR_REASON_OBJECT_NOT_RECONSTRUCTED,
            ("ObjectLostError", "ObjectReconstructionFailedError"),
        ),
        (pb.ERROR_KIND_OBJECT_LOST, pb.ERROR_REASON_OBJECT_OWNER_DIED, ("ObjectLostError", "OwnerDiedError")),
        (
            pb.ERROR_KIND_OBJECT_LOST,
            pb.ERROR_REASON_OBJECT_UNREACHABLE,
            ("ObjectLostError", "ObjectFetchTimedOutError"),
        ),
        (pb.ERROR_KIND_OBJECT_LOST, pb.ERROR_REASON_OBJECT_FREED, ("ObjectLostError", "ObjectFreedError")),
        (pb.ERROR_KIND_WORKER_START, pb.ERROR_REASON_UNSPECIFIED, ("WorkerStartError", "RaySystemError")),
    ],
)
def test_an_error_also_has_the_class_that_ray_raises(kind: Any, reason: Any, classes: tuple[str, ...]) -> None:
    e = errors.from_error_value(
        pb.ErrorValue(kind=kind, reason=reason, object_id=bytes.fromhex(OBJECT), message="words")
    )
    assert all(isinstance(e, getattr(exceptions, name)) for name in classes) and str(e) == "words"
