"""Converts exceptions to ErrorValue messages."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator

from mobula import exceptions as x
from mobula._gen import value_pb2 as pb
from mobula._names import split_name
from mobula._task_error import header
from mobula._values.errors.pickling import RELATIONS, class_name, pickle_exception
from mobula._values.errors.text import clip, clip_text, format_exception, one_line

_CHAIN_MAX = 32
_PAYLOAD_MAX = 256 << 10  # limits.md: errorTotal
"""The maximum total size of the pickles in one error, because an error must fit into a frame."""


def pack_exception(
    exc: BaseException,
    *,
    function: str = "",
    task_id: bytes = b"",
    attempt: int = 0,
    pid: int = 0,
    node: str = "",
    call_site: str = "",
    title: str = "",
    actor_id: str = "",
    actor_repr: str = "",
    cancelled: bool = False,
    ran: bool = True,
    store: Callable[[bytes], bytes | None] | None = None,
) -> bytes:
    """Return the encoded ErrorValue for an exception that a task raised. No exception makes this function fail.

    A KeyboardInterrupt means that the task was cancelled. A SystemExit means that the task ended its process.

    `function` is the full name of the task's function, and `ran` says whether that function was called. `title`, such
    as "f" or "Counter.add", appears above the traceback, with the id and the repr of the actor. `store` puts a pickle
    that is too large for the error. It returns the object's id, or None if there is no room.
    """
    v = pb.ErrorValue(
        kind=_kind_of(exc, cancelled),  # type: ignore[arg-type]
        message=clip(one_line(exc)),
        execution=pb.EXECUTION_FAILED if ran else pb.EXECUTION_NOT_EXECUTED,
        function=function[:1024],
        task_id=task_id,
        attempt=attempt,
        pid=pid or os.getpid(),
        node=node,
        call_site=call_site,
    )
    if isinstance(exc, SystemExit):
        v.message = f"the task ended its process with sys.exit({'' if exc.code is None else repr(exc.code)})"
    if isinstance(exc, x.RayError) and exc._encoded:
        v.cause.ParseFromString(exc._encoded)
        if v.cause.ByteSize() > _PAYLOAD_MAX:
            v.ClearField("cause")
    notes: list[str] = []
    _write_chain(v, exc, notes, store)
    above = header(title or split_name(function)[1] or "task", v.pid, actor_id, clip_text(actor_repr, 200))
    v.stack = clip(_headed(above, format_exception(exc)) + "".join(f"(mobula: {n})\n" for n in notes))
    return v.SerializeToString()


def _headed(above: str, text: str) -> str:
    """Replace Python's "Traceback" line by the header `above`, which says which task ran and where."""
    lines = text.split("\n")
    if _HEAD not in lines:
        return f"{above}\n{text}"
    return "\n".join([above if line == _HEAD else line for line in lines])


_HEAD = "Traceback (most recent call last):"


def _kind_of(exc: BaseException, cancelled: bool) -> int:
    if cancelled or (
        isinstance(exc, (KeyboardInterrupt, x.TaskCancelledError)) and not isinstance(exc, x.RayTaskError)
    ):
        return pb.ERROR_KIND_CANCELLED
    if isinstance(exc, SystemExit):
        return pb.ERROR_KIND_WORKER_CRASHED
    return pb.ERROR_KIND_TASK_FAILED


def _write_chain(
    v: pb.ErrorValue, exc: BaseException, notes: list[str], store: Callable[[bytes], bytes | None] | None
) -> None:
    """Write an exception and its causes as links."""
    room = _PAYLOAD_MAX
    for relation, e in _causes(exc):
        if isinstance(e, x.RayTaskError):
            e = e.cause
        stream, left_behind = pickle_exception(e, room) if store is None else pickle_exception(e)
        link = v.chain.add(message=clip_text(clip(one_line(e)), 8192), type_name=class_name(type(e)))
        if store is not None and stream is not None and len(stream) > room:
            stored = store(stream)
            stream, shortened = pickle_exception(e, room)
            if stored is None:
                left_behind = shortened
            else:
                link.payload.refs = stored
                stream = stream or b""
        if relation == "":
            notes.extend(left_behind)
        if stream is None:
            continue
        room -= len(stream)
        link.payload.format = pb.VALUE_FORMAT_PICKLE5
        link.payload.meta = RELATIONS[relation] + stream


def _causes(exc: BaseException) -> Iterator[tuple[str, BaseException]]:
    """Yield an exception and its causes or contexts, outermost first. These are the ones that Python prints."""
    seen: set[int] = set()
    relation = ""
    e: BaseException | None = exc
    while e is not None and id(e) not in seen and len(seen) < _CHAIN_MAX:
        seen.add(id(e))
        yield relation, e
        if e.__cause__ is not None:
            relation = "cause"
            e = e.__cause__
        elif not e.__suppress_context__:
            relation = "context"
            e = e.__context__
        else:
            e = None
