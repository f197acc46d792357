"""Reports the error of a failed call if the program drops the last ref of its result without seeing the error.

One failure can be the error of many objects: of several results, of the tasks that take them as arguments, and of all
calls of a dead actor. It is reported at most once, and not at all if the program has read one of those errors.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Mapping
from typing import TYPE_CHECKING, TypeVar

from mobula._gen import value_pb2 as pb

if TYPE_CHECKING:
    from mobula._gen import session_pb2
    from mobula._session.objects import Objects

_V = TypeVar("_V")

_REMEMBERED_MAX = 10_000
_LIBRARY_PREFIX = "mobula."
_REQUESTED = (
    pb.ERROR_KIND_CANCELLED,
    pb.ERROR_KIND_DEADLINE_EXCEEDED,
    pb.ERROR_KIND_SESSION_CLOSED,
    pb.ERROR_KIND_PLACEMENT_GROUP_REMOVED,
    pb.ERROR_KIND_ALREADY_EXISTS,
)


class Failures:
    """The errors of this process's calls that the program has not seen."""

    def __init__(
        self,
        objects: Objects,
        values: Mapping[bytes, object],
        unseen: dict[bytes, bytes],
        awaited: Container[bytes],
        report: Callable[[bytes], None] | None,
    ) -> None:
        self._objects = objects
        # These two belong to Objects, and this class only reads them.
        self._values = values
        self._awaited = awaited  # the objects that futures wait for
        self._report = report
        # Guarded by the lock of the objects.
        self._unseen = unseen  # errors by object id; the C loops check whether it is empty
        # ids of pending results whose errors will be seen, and whether this process sees them, oldest first
        self._handled: dict[bytes, bool] = {}
        self._settled: dict[bytes, None] = {}  # the failures that were read or reported, oldest first

    def note(self, oid: bytes, value: bytes) -> None:
        """Records that a call has failed. Needs the lock."""
        if self._report is None:
            return
        is_read = self._handled.pop(oid, None)
        if is_read or oid in self._awaited:
            self._settle(_origin_of(value))
        elif is_read is None and oid in self._values:
            self._unseen[oid] = value
        elif is_read is None:
            self._abandon(value)

    def note_constructor(self, warning: session_pb2.Notice) -> None:
        """Takes the node's warning of a failed constructor, whose source is the actor. Needs the lock."""
        error = pb.ErrorValue(
            kind=pb.ERROR_KIND_ACTOR_DIED,
            reason=pb.ERROR_REASON_ACTOR_CREATION_FAILED,
            actor_id=bytes.fromhex(warning.source),
            message="\n".join(warning.lines),
        )
        self._abandon(pb.Value(format=pb.VALUE_FORMAT_ERROR, meta=error.SerializeToString()).SerializeToString())

    def drop(self, gone: Iterable[bytes]) -> None:
        """Reports the unseen errors of the objects whose last ref is gone. Needs the lock."""
        for oid in gone:
            value = self._unseen.pop(oid, None)
            if value is not None and not self._objects.closed:
                self._abandon(value)

    def seen(self, ids: Iterable[bytes]) -> None:
        """Records that the program has seen the outcomes of these objects."""
        if self._unseen:
            self.handled(ids, is_read=True)

    def sent(self, oid: bytes) -> None:
        """Records that a ref is sent inside a value, so that another process may read its error."""
        if oid in self._unseen or not self._values.get(oid):
            self.handled((oid,))

    def handled(self, ids: Iterable[bytes], *, is_read: bool = False) -> None:
        """Records that the errors of these objects were seen or will be seen, so they are not reported.

        With ``is_read``, the other errors of the same failures are not reported either.
        """
        if self._report is None:
            return
        with self._objects.lock:
            self._mark_handled(ids, is_read)

    def _mark_handled(self, ids: Iterable[bytes], is_read: bool) -> None:
        """Implements `handled`. Needs the lock."""
        values = self._values
        for oid in ids:
            error = self._unseen.pop(oid, None)
            if error is not None and is_read:
                self._settle(_origin_of(error))
            if not values.get(oid):
                _remember(self._handled, oid, is_read)

    def _settle(self, error: pb.ErrorValue) -> bool:
        """Records that a failure needs no further report, and returns whether that is new. Needs the lock."""
        key = error.actor_id if error.kind == pb.ERROR_KIND_ACTOR_DIED else error.task_id
        if key in self._settled:
            return False
        if key:
            _remember(self._settled, key, None)
        return True

    def _abandon(self, value: bytes) -> None:
        """Reports an error that nobody will read, if that is worth a warning. Needs the lock."""
        error = _origin_of(value)
        if self._report is not None and _is_unexpected(error) and not _is_of_library(error) and self._settle(error):
            self._report(value)


def _remember(known: dict[bytes, _V], key: bytes, value: _V) -> None:
    known[key] = value
    if len(known) > _REMEMBERED_MAX:
        del known[next(iter(known))]


def _origin_of(value: bytes) -> pb.ErrorValue:
    return _origin(pb.ErrorValue.FromString(pb.Value.FromString(value).meta))


def _origin(error: pb.ErrorValue) -> pb.ErrorValue:
    """Returns the error that an error passes on from a failed argument, or else the error itself."""
    while error.reason == pb.ERROR_REASON_ARGUMENT_FAILED and error.HasField("cause"):
        error = error.cause
    return error


def _is_unexpected(error: pb.ErrorValue) -> bool:
    """Reports whether no program has asked for an error, as one does with a cancellation or a kill."""
    if error.kind not in (pb.ERROR_KIND_ACTOR_DIED, pb.ERROR_KIND_ACTOR_UNAVAILABLE):
        return error.kind not in _REQUESTED
    if error.reason == pb.ERROR_REASON_ACTOR_CREATION_FAILED:
        return not error.HasField("cause") or _is_unexpected(_origin(error.cause))
    return error.reason == pb.ERROR_REASON_ACTOR_PROCESS_DIED


def _is_of_library(error: pb.ErrorValue) -> bool:
    """Reports whether the runtime has failed a library's own task or actor, which the library replaces or reports."""
    return error.kind != pb.ERROR_KIND_TASK_FAILED and (error.actor_class or error.function).startswith(_LIBRARY_PREFIX)
