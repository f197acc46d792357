"""What this process is: its session, and the task that runs at the moment."""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Callable, Mapping
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any

from mobula import exceptions

if TYPE_CHECKING:
    from mobula._calls.tracing import Span, Tracer
    from mobula._gen import session_pb2, task_pb2
    from mobula._program.logs import Printer
    from mobula._session.session import Session
    from mobula._worker.worker import Worker


class Process:
    """The one default session of a process, and whether the process is a worker."""

    __slots__ = ("capture", "forked", "info", "kept", "lock", "node", "on_open", "open", "printer", "session", "tracer", "worker")

    def __init__(self) -> None:
        self.session: Session | None = None
        self.worker: Worker | None = None  # set in a worker process
        self.capture: Capture | None = None  # where the running task or actor has what it submits run
        self.tracer: Tracer | None = None  # of spans; None while tracing is off
        self.open: Callable[[], None]  # opens the session when there is none; `_program.init` sets it
        self.on_open: list[Callable[[], None]] = []  # called whenever a driver has opened a session
        self.info: dict[str, Any] = {}  # what init returned as address_info
        self.node: Any = None  # the embedded node, when this driver started one
        self.printer: Printer | None = None  # of what workers print
        self.kept: dict[bytes, object] = {}  # refs and handles in pickles that user code made itself, by id, until the session ends
        self.forked = False  # from a process that had a session, and without one of its own
        self.lock = threading.RLock()  # orders init and shutdown


process = Process()


FILES_WANTED = 65_536


def raise_file_limit() -> None:
    """Lets this process open as many files as the system allows it, 65,536 at most, as Ray does: 1,024 are few where values and actors are many."""
    import resource

    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = FILES_WANTED if hard == resource.RLIM_INFINITY else min(hard, FILES_WANTED)
    if soft != resource.RLIM_INFINITY and soft < wanted:
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
        except (OSError, ValueError):
            pass  # a sandbox that forbids it


def _after_fork() -> None:
    """A forked child is an ordinary process without a session: its parent's is not its own, and it is no worker."""
    process.lock = threading.RLock()
    process.forked = process.forked or process.session is not None
    process.session = process.worker = process.node = process.printer = process.tracer = process.capture = None
    process.info, process.kept = {}, {}


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)


def session() -> Session:
    """Returns the session of this process; a driver without one gets it by ``init()``."""
    s = process.session
    if s is None:
        check_running()
        process.open()
        s = process.session
        assert s is not None
    return s


def check_running() -> None:
    """Refuses to use a session that cannot be: in a finaliser at the interpreter's end, when nothing can be imported, and in a forked child."""
    if sys.is_finalizing():
        raise exceptions.SessionClosedError("the interpreter is ending, and Mobula's session with it: a finaliser came too late to use it")
    if process.forked:
        raise exceptions.SessionClosedError(
            "this process was forked from one that uses Mobula: it has no session, and cannot share its parent's. "
            "Start it with multiprocessing's 'spawn' method, or call init() in it"
        )


class Capture:
    """The placement group of a task or actor that has what it submits run there too."""

    __slots__ = ("id",)

    def __init__(self, id: bytes) -> None:
        self.id = id


class Task:
    """One attempt of a task while it runs in this process."""

    __slots__ = ("actor_id", "began", "cancelled", "execute", "exits", "handle", "span", "template")

    def __init__(self, execute: session_pb2.Execute, template: task_pb2.Template) -> None:
        self.execute = execute  # the message of the node; what is asked rarely is read out of it then
        self.handle: int = execute.handle
        self.actor_id: bytes = execute.actor_id
        self.template = template
        self.began = False  # user code was called: whatever goes wrong from then on, it may have had effects
        self.cancelled = False
        self.exits = False  # whether the actor ends itself in this call
        self.span: Span | None = None  # of the trace, while tracing is on

    @property
    def attempt(self) -> int:
        """The attempt, from 1."""
        return self.execute.attempt

    @property
    def traceparent(self) -> str:
        """The span of the caller, empty when it is not traced."""
        return self.execute.traceparent

    @property
    def tracestate(self) -> str:
        """What goes with traceparent."""
        return self.execute.tracestate

    @property
    def task_id(self) -> bytes:
        """The task's id, 16 bytes."""
        return self.execute.task_id

    @property
    def incarnation(self) -> int:
        """The life of the actor, from 1."""
        return self.execute.incarnation

    @property
    def resources(self) -> Mapping[str, int]:
        """What the node says is assigned, name to units; empty when it is one CPU."""
        return self.execute.resources


current: ContextVar[Task | None] = ContextVar("mobula_task", default=None)
"""The task in which the calling code runs; None in a driver, and in threads that user code started."""


def running() -> Task | None:
    """Returns the task of the calling code; in a thread that user code started, the one that the process runs, if it is one."""
    task = current.get()
    if task is None and process.worker is not None:
        return process.worker.sole_task()
    return task


def short_name(name: str) -> str:
    """Returns a function's name without its module and without the functions in which it was defined."""
    return name.rpartition("<locals>.")[2] if "<locals>." in name else name.rpartition(".")[2]
