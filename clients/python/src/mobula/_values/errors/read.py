"""Converts ErrorValue messages to exceptions."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from mobula import exceptions as x
from mobula._gen import value_pb2 as pb
from mobula._names import split_name
from mobula._task_error import EXECUTIONS, TITLES, header, prefix
from mobula._values import interactive_source
from mobula._values.errors.legacy import with_reason_from_text
from mobula._values.errors.pickling import RELATIONS, class_name, open_exception
from mobula._values.msgpack import Buffer

known: dict[str, Callable[[pb.ErrorLink], BaseException]] = {}
"""Exception factories by registered name. Generated packages declare them for the errors of other languages."""


def unpack_error(meta: Buffer, fetch: Callable[[bytes], bytes | None] | None = None) -> BaseException:
    """Return the exception that get raises for an encoded ErrorValue.

    Each call returns a new exception, because raising an exception adds a traceback to it.

    `fetch` returns the stored pickle of a large exception by its object id, or None if that object is lost. Without
    `fetch`, the shortened exception is returned.
    """
    from google.protobuf.message import DecodeError

    try:
        v = pb.ErrorValue.FromString(bytes(meta))
    except DecodeError as e:
        return x.RaySystemError(f"an error that cannot be read: {e}")
    if fetch is not None:
        _complete(v, fetch)
    return from_error_value(v)


def _complete(v: pb.ErrorValue, fetch: Callable[[bytes], bytes | None]) -> None:
    """Replace the shortened pickles of an error by the stored ones."""
    for link in v.chain:
        if link.payload.refs and (whole := fetch(link.payload.refs)) is not None:
            link.payload.meta = link.payload.meta[:1] + whole
            link.payload.refs = b""
    if v.HasField("cause"):
        _complete(v.cause, fetch)


def from_error_value(v: pb.ErrorValue) -> BaseException:
    """Return the exception for an ErrorValue."""
    kind = v.kind
    if kind != pb.ERROR_KIND_TASK_FAILED and v.reason == pb.ERROR_REASON_UNSPECIFIED:
        v = with_reason_from_text(v)
    if kind == pb.ERROR_KIND_TASK_FAILED or (v.reason == pb.ERROR_REASON_ARGUMENT_FAILED and v.HasField("cause")):
        return _task_error(v).as_instanceof_cause()
    if kind == pb.ERROR_KIND_CANCELLED and v.stack:
        return _interrupted(v).as_instanceof_cause()
    make = _MAKERS.get(kind)
    return _plain(x.RaySystemError, v) if make is None else make(v)


def _known(e: x.RayError, v: pb.ErrorValue) -> Any:
    """Copy the details of an ErrorValue to its exception."""
    e._encoded = v.SerializeToString()
    e.hint = v.hint
    e.execution = EXECUTIONS[v.execution] if v.execution < len(EXECUTIONS) else ""
    e.call_site = v.call_site
    return e


def text_of(v: pb.ErrorValue) -> str:
    """Return the full text of a runtime error: its message and its notes."""
    return "\n".join([v.message or "an error without a message", *_notes(v)])


def _notes(v: pb.ErrorValue) -> list[str]:
    """Return the lines that follow an error's message: the last output of the process, the hint and the call site."""
    parts: list[str] = []
    lines = v.stack or v.cause.stack
    if lines.startswith(TITLES):
        parts.append(lines.rstrip())
    elif lines and (v if v.stack else v.cause).kind != pb.ERROR_KIND_TASK_FAILED:
        parts.append("Its last lines of output were:\n" + "\n".join(f"    {s}" for s in lines.rstrip().split("\n")))
    if v.hint:
        parts.append(f"Hint: {v.hint}.")
    if v.call_site:
        parts.append(f"It was submitted at {v.call_site}.")
    return parts


def _plain(cls: type[x.RayError], v: pb.ErrorValue, begin: str = "") -> Any:
    """Return a runtime error. Its text starts with `begin`, the words that programs written for Ray look for."""
    e = cls.__new__(cls)
    e.args = (v.message,)
    e.__dict__.update(
        _text=begin + text_of(v), message=v.message, error_message=v.message, client_exc=v.message, traceback_str=None
    )
    return _known(e, v)


def _task_error(v: pb.ErrorValue) -> x.RayTaskError:
    """Return the RayTaskError of a task that raised an exception, or whose argument came from a failed task."""
    title = split_name(v.function)[1] or "task"
    if not v.chain and v.HasField("cause"):
        inner = from_error_value(v.cause)
        cause = inner.cause if isinstance(inner, x.RayTaskError) else inner
        text = (
            f"{header(title)}\n  At least one of the input arguments for this task could not be computed:\n"
            f"{class_name(type(inner))}: {inner}"
        )
    else:
        cause = _cause(v)
        if _is_python(v) or v.stack.startswith(TITLES):
            text = interactive_source.with_lines(v.stack)
        else:
            text = f"{header(title, v.pid)}\n{v.message}\n{v.stack}".rstrip()
        if v.hint:
            text = f"{text.rstrip()}\nHint: {v.hint}"
    return _known(x.RayTaskError(v.function, text, cause, prefix() + title, v.pid), v)  # type: ignore[no-any-return]


def _is_python(v: pb.ErrorValue) -> bool:
    return bool(v.chain) and v.chain[0].payload.format == pb.VALUE_FORMAT_PICKLE5


def _cause(v: pb.ErrorValue) -> BaseException:
    """Rebuild the exception that the task raised, with its causes."""
    if not _is_python(v):
        if known and (link := _known_link(v)) is not None:
            return known[link.registered](link)
        if not v.stack.startswith(TITLES):
            e = x.CrossLanguageError(v.message)
            e.type_name = v.chain[0].type_name if v.chain else ""
            return e
        return x.UnserializableException(v.stack or v.message)
    outermost: BaseException | None = None
    inner: BaseException | None = None
    for link in v.chain:
        meta = link.payload.meta
        if not meta:
            break
        try:
            e2 = open_exception(meta[1:])
        except Exception as failed:
            if outermost is None:
                return _unreadable(v, failed)
            break
        if link.payload.refs and isinstance(e2, BaseException):
            vars(e2).setdefault("__notes__", []).append(
                "Its large arguments and attributes were stored as an object, which is not available here."
            )
        if inner is None:
            outermost = e2
        elif meta[:1] == RELATIONS["cause"]:
            inner.__cause__ = e2
        else:
            inner.__context__ = e2
        inner = e2
    if not isinstance(outermost, BaseException):
        return x.UnserializableException(v.stack or v.message)
    return outermost


def _known_link(v: pb.ErrorValue) -> pb.ErrorLink | None:
    """Return the first error that a generated package declares, in the task's chain or in the chains of its causes."""
    for _ in range(_CAUSES_MAX):
        for link in v.chain:
            if link.registered in known:
                return link
        if not v.HasField("cause"):
            return None
        v = v.cause
    return None


_CAUSES_MAX = 100


def _unreadable(v: pb.ErrorValue, failed: Exception) -> BaseException:
    e = x.UnserializableException(v.stack or v.message)
    e.add_note(f"{v.chain[0].type_name} cannot be unpickled here: {type(failed).__name__}: {failed}")
    return e


def _interrupted(v: pb.ErrorValue) -> x.RayTaskError:
    """Return the error of a task that was cancelled while it ran, with its traceback at that moment."""
    cause = x.TaskCancelledError(v.task_id.hex() or None, None)
    title = split_name(v.function)[1] or "task"
    return _known(x.RayTaskError(v.function, v.stack, cause, prefix() + title, v.pid), v)  # type: ignore[no-any-return]


def _cancelled(v: pb.ErrorValue) -> x.RayError:
    e = x.TaskCancelledError(v.task_id.hex() or None, v.message)
    e._text = text_of(v)
    return _known(e, v)  # type: ignore[no-any-return]


def _out_of_memory(v: pb.ErrorValue) -> x.RayError:
    e: x.OutOfMemoryError = _plain(x.OutOfMemoryError, v)
    if v.memory_limit_bytes:
        e.memory_limit, e.peak_memory = v.memory_limit_bytes, v.peak_memory_bytes
    return e


def _task_removed(v: pb.ErrorValue) -> x.RayError:
    had_started = v.execution != pb.EXECUTION_NOT_EXECUTED
    return _plain(x._RunningTaskRemovedError if had_started else x.TaskPlacementGroupRemoved, v)  # type: ignore[no-any-return]


def _actor_removed(v: pb.ErrorValue, *, had_started: bool) -> x.RayError:
    e: x.RayError = _plain(x._StartingActorRemovedError if had_started else x.ActorPlacementGroupRemoved, v)
    if had_started:
        vars(e).update(vars(x.ActorDiedError(str(e))), actor_id=v.actor_id.hex() or None)
    return e


def _actor_died(v: pb.ErrorValue) -> x.RayError:
    cause = v.cause
    while cause.kind == pb.ERROR_KIND_ACTOR_DIED and cause.HasField("cause"):
        cause = cause.cause
    if cause.kind == pb.ERROR_KIND_TASK_FAILED:
        e = x.ActorDiedError(_task_error(cause))
        if v.hint and v.hint not in e.error_msg:
            e.error_msg += f"\nHint: {v.hint}."
    else:
        if cause.kind == pb.ERROR_KIND_UNSCHEDULABLE:
            return _plain(x.ActorUnschedulableError, v, "The actor is not schedulable: ")  # type: ignore[no-any-return]
        if cause.kind == pb.ERROR_KIND_RUNTIME_ENV:
            return _plain(x.RuntimeEnvSetupError, v)  # type: ignore[no-any-return]
        if cause.kind == pb.ERROR_KIND_OUT_OF_MEMORY:
            return _out_of_memory(v)
        if cause.kind == pb.ERROR_KIND_PLACEMENT_GROUP_REMOVED:
            return _actor_removed(v, had_started=cause.execution != pb.EXECUTION_NOT_EXECUTED)
        e = x.ActorDiedError()
        e.error_msg = _actor_died_text(v)
        e._why = v.detail if v.reason == pb.ERROR_REASON_ACTOR_PROCESS_DIED else _why_dead(v)
    e.actor_id = v.actor_id.hex() or None
    return _known(e, v)  # type: ignore[no-any-return]


# Each phrase continues the sentence "The actor is dead because", and the error's detail follows it.
_DEATHS: dict[int, str] = {
    pb.ERROR_REASON_ACTOR_PROCESS_DIED: "its worker process has died: ",
    pb.ERROR_REASON_ACTOR_KILLED: "it was killed by `ray.kill`",
    pb.ERROR_REASON_ACTOR_EXITED: "it ended itself",
    pb.ERROR_REASON_ACTOR_OUT_OF_SCOPE: "it ended because no handle of it was left",
    pb.ERROR_REASON_ACTOR_STOPPED: "it was ended: ",
    pb.ERROR_REASON_ACTOR_OWNER_DIED: "its owner node was declared dead",
}


def _why_dead(v: pb.ErrorValue) -> str:
    """Return why an actor is dead, or "" if only the error's message can say it."""
    return _DEATHS[v.reason] + v.detail if v.reason in _DEATHS and v.actor_class else ""


def _actor_died_text(v: pb.ErrorValue) -> str:
    """Return which actor died and why, in the words that programs written for Ray look for."""
    lines = ["The actor died unexpectedly before finishing this task."]
    why = _why_dead(v)
    if not why:
        return f"{lines[0]}\n{text_of(v)}"
    lines += [f"\tclass_name: {v.actor_class.rpartition('.')[2]}", f"\tactor_id: {v.actor_id.hex()}"]
    if v.pid:
        lines.append(f"\tpid: {v.pid}")
    if v.actor_name:
        lines.append(f"\tname: {v.actor_name}")
    return "\n".join([*lines, f"The actor is dead because {why}", *_notes(v)])


def _actor_unavailable(v: pb.ErrorValue) -> x.RayError:
    e = x.ActorUnavailableError(v.message, v.actor_id.hex() or None)
    e._text = f"The actor {v.actor_id.hex()} is unavailable: {text_of(v)}"
    if v.memory_limit_bytes:
        e.memory_limit, e.peak_memory = v.memory_limit_bytes, v.peak_memory_bytes
    return _known(e, v)  # type: ignore[no-any-return]


_LOSSES: dict[int, type[x.ObjectLostError]] = {
    pb.ERROR_REASON_RETRIES_EXHAUSTED: x.ObjectReconstructionFailedMaxAttemptsExceededError,
    pb.ERROR_REASON_LINEAGE_EVICTED: x.ObjectReconstructionFailedLineageEvictedError,
    pb.ERROR_REASON_OBJECT_NOT_RECONSTRUCTED: x.ObjectReconstructionFailedError,
    pb.ERROR_REASON_OBJECT_OWNER_DIED: x.OwnerDiedError,
    pb.ERROR_REASON_OBJECT_UNREACHABLE: x.ObjectFetchTimedOutError,
    pb.ERROR_REASON_OBJECT_FREED: x.ObjectFreedError,
}


def _object_lost(v: pb.ErrorValue) -> x.RayError:
    e = _LOSSES.get(v.reason, x.ObjectLostError)(v.object_id.hex(), call_site=v.call_site)
    e._text = text_of(v)
    return _known(e, v)  # type: ignore[no-any-return]


def _maker(cls: type[x.RayError], begin: str = "") -> Callable[[pb.ErrorValue], x.RayError]:
    return lambda v: _plain(cls, v, begin)


_MAKERS: dict[int, Callable[[pb.ErrorValue], x.RayError]] = {
    pb.ERROR_KIND_WORKER_CRASHED: _maker(
        x.WorkerCrashedError, "The worker died unexpectedly while executing this task: "
    ),
    pb.ERROR_KIND_ACTOR_DIED: _actor_died,
    pb.ERROR_KIND_ACTOR_UNAVAILABLE: _actor_unavailable,
    pb.ERROR_KIND_CANCELLED: _cancelled,
    pb.ERROR_KIND_DEADLINE_EXCEEDED: _maker(x.GetTimeoutError),
    pb.ERROR_KIND_UNSCHEDULABLE: _maker(x.TaskUnschedulableError, "The task is not schedulable: "),
    pb.ERROR_KIND_QUEUE_FULL: _maker(x.QueueFullError),
    pb.ERROR_KIND_STORE_FULL: _maker(x.ObjectStoreFullError),
    pb.ERROR_KIND_OBJECT_LOST: _object_lost,
    pb.ERROR_KIND_NODE_LOST: _maker(x.NodeDiedError),
    pb.ERROR_KIND_INVALID_ARGUMENT: _maker(x.InvalidArgumentError),
    pb.ERROR_KIND_NOT_FOUND: _maker(x.NotFoundError),
    pb.ERROR_KIND_ALREADY_EXISTS: _maker(x.AlreadyExistsError),
    pb.ERROR_KIND_STALE_STUBS: _maker(x.StaleStubsError),
    pb.ERROR_KIND_BAD_VALUE: _maker(x.BadValueError),
    pb.ERROR_KIND_OUT_OF_DISK: _maker(x.OutOfDiskError),
    pb.ERROR_KIND_INTERNAL: _maker(x.RaySystemError),
    pb.ERROR_KIND_WORKER_START: _maker(x.WorkerStartError),
    pb.ERROR_KIND_PENDING_CALLS_LIMIT: _maker(x.PendingCallsLimitExceeded),
    pb.ERROR_KIND_PERMISSION_DENIED: _maker(x.AuthenticationError),
    pb.ERROR_KIND_UNAVAILABLE: _maker(x.UnavailableError),
    pb.ERROR_KIND_SESSION_CLOSED: _maker(x.SessionClosedError),
    pb.ERROR_KIND_OUT_OF_MEMORY: _out_of_memory,
    pb.ERROR_KIND_TIME_LIMIT_EXCEEDED: _maker(x.TimeLimitExceededError),
    pb.ERROR_KIND_RUNTIME_ENV: _maker(x.RuntimeEnvSetupError),
    pb.ERROR_KIND_PLACEMENT_GROUP_REMOVED: _task_removed,
}
