"""The global state of this process: its session and the current task."""

from __future__ import annotations

import os
import sys
import threading
import time
from collections.abc import Callable, Mapping
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any

from mobula import exceptions
from mobula._names import split_name

if TYPE_CHECKING:
    from collections import deque

    from mobula._gen import session_pb2, task_pb2
    from mobula._program.logs import Printer
    from mobula._program.reconnect import Reconnector
    from mobula._session.protocols import Span, Tracer, Worker
    from mobula._session.session import Session


class Process:
    """The default session of a process and, in a worker process, the worker."""

    __slots__ = (
        "allows_reinit",
        "capture",
        "created_groups",
        "forked",
        "info",
        "kept",
        "lock",
        "node",
        "on_open",
        "open",
        "printer",
        "reconnector",
        "session",
        "tracer",
        "worker",
    )

    def __init__(self) -> None:
        self.session: Session | None = None
        self.worker: Worker | None = None  # set in a worker process
        self.capture: Capture | None = None  # the placement group that the running task's or actor's children inherit
        # the placement groups that this process has created and not detached; None unless a library collects them
        self.created_groups: list[Any] | None = None
        self.tracer: Tracer | None = None  # None while tracing is off
        self.open: Callable[[], None]  # opens the session when there is none; `_program.init` sets it
        self.on_open: list[Callable[[], None]] = []  # called whenever a driver has opened a session
        self.info: dict[str, Any] = {}  # the address_info that init returned
        self.node: Any = None  # the embedded node or the relay, when this driver started one
        self.printer: Printer | None = None  # prints worker output
        self.reconnector: Reconnector | None = None  # set in a driver that replaces a lost session
        # refs and handles that user code pickled itself, by id; kept until the session ends
        self.kept: dict[bytes, object] = {}
        self.forked = False  # the parent had a session at the fork, and this process has not opened its own
        # init returns the open session, because a worker imports a module that was written for a driver
        self.allows_reinit = False
        self.lock = threading.RLock()  # serializes init and shutdown


process = Process()

IMPORTED_AT = time.time()
"""When this process imported the package, in seconds since the epoch."""


FILES_WANTED = 65_536


def raise_file_limit() -> None:
    """Raises the limit on open files to the system's hard limit, but at most to 65,536, as Ray does.

    The usual 1,024 is too few for many values and actors.
    """
    import resource

    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = FILES_WANTED if hard == resource.RLIM_INFINITY else min(hard, FILES_WANTED)
    while soft != resource.RLIM_INFINITY and soft < wanted:
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
            return
        except (OSError, ValueError):
            wanted //= 2  # macOS has a maximum below the hard limit, or a sandbox forbids it


def _after_fork() -> None:
    """Resets a forked child to an ordinary process. It cannot use its parent's session, and it is not a worker."""
    process.lock = threading.RLock()
    process.forked = process.forked or process.session is not None
    process.session = process.worker = process.node = process.printer = process.tracer = process.capture = (
        process.reconnector
    ) = None
    process.info, process.kept = {}, {}


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)


def session() -> Session:
    """Returns the session of this process. In a driver without a session, it calls ``init()`` first."""
    s = process.session
    if s is None:
        check_running()
        process.open()
        s = process.session
        assert s is not None
    return s


def successor(s: Session) -> Session:
    """Returns the session that has replaced ``s`` after a loss or a drain, or else ``s``."""
    now = process.session
    return now if now is not None and now.adoptions is not None and now.adoptions.follows(s) else s


def check_running() -> None:
    """Raises SessionClosedError in a forked child, and during interpreter shutdown, when nothing can be imported."""
    if sys.is_finalizing():
        raise exceptions.SessionClosedError(
            "the interpreter is shutting down, so a finalizer can no longer use Mobula's session"
        )
    if process.forked:
        raise exceptions.SessionClosedError(
            "this process was forked from one that uses Mobula: it has no session, and cannot share its parent's. "
            "Start it with multiprocessing's 'spawn' method, or call init() in it"
        )


class Capture:
    """The placement group of a task or an actor whose child tasks run in the same group."""

    __slots__ = ("id",)

    def __init__(self, id: bytes) -> None:
        self.id = id


class Task:
    """One attempt of a task while it runs in this process."""

    __slots__ = (
        "actor_id", "began", "cancelled", "children", "execute", "exits", "handle", "interrupt_lost", "on_cancel",
        "span", "template",
    )  # fmt: skip

    def __init__(self, execute: session_pb2.Execute, template: task_pb2.Template) -> None:
        self.execute = execute  # the node's message; rarely used fields are read from it on demand
        self.handle: int = execute.handle
        self.actor_id: bytes = execute.actor_id
        self.template = template
        self.began = False  # user code was called, so the task may have had side effects
        self.cancelled = False
        self.interrupt_lost = False  # a finalizer has discarded the KeyboardInterrupt of the cancellation
        self.exits = False  # the actor exits in this call
        self.span: Span | None = None  # None while tracing is off
        # the ids of its latest calls, if the node does not know this task and so cannot cancel them with it
        self.children: deque[bytes] | None = None
        self.on_cancel: Callable[[], None] | None = None  # is called when the call of an async actor is cancelled

    @property
    def display_name(self) -> str:
        """The value of the option ``name``, or an empty string."""
        return self.execute.name or self.template.options.name

    @property
    def attempt(self) -> int:
        """The number of the attempt, counted from 1."""
        return self.execute.attempt

    @property
    def traceparent(self) -> str:
        """The caller's span, or an empty string if the caller is not traced."""
        return self.execute.traceparent

    @property
    def tracestate(self) -> str:
        """The W3C trace state that accompanies traceparent."""
        return self.execute.tracestate

    @property
    def task_id(self) -> bytes:
        """The task's id, 16 bytes."""
        return self.execute.task_id

    @property
    def incarnation(self) -> int:
        """The incarnation of the actor, counted from 1. Each restart adds 1."""
        return self.execute.incarnation

    @property
    def resources(self) -> Mapping[str, int]:
        """The resources that the node assigned, as units by name. It is empty for exactly one CPU."""
        return self.execute.resources


current: ContextVar[Task | None] = ContextVar("mobula_task", default=None)
"""The task in which the calling code runs. It is None in a driver and in threads that user code started."""


def running() -> Task | None:
    """Returns the task of the calling code.

    In a thread that user code started, returns the process's task if exactly one is running.
    """
    task = current.get()
    if task is None and process.worker is not None:
        return process.worker.sole_task()
    return task


def short_name(name: str) -> str:
    """Returns a function's name without its module and without the functions in which it was defined."""
    return name.rpartition("<locals>.")[2] if "<locals>." in name else split_name(name)[1]
