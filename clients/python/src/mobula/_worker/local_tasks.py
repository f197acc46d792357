"""Runs calls in an async actor's event loop without the node, which has no record of them.

To user code such a call is an ordinary task. It has a runtime context, it passes on its trace context, it is cancelled
together with its own calls, its stack is listed, and the actor waits for it before it exits.
"""

from __future__ import annotations

import asyncio
import itertools
from collections import deque
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any, cast

from mobula._calls.call import METHOD
from mobula._calls.refs import INDEX_0
from mobula._gen import session_pb2, task_pb2
from mobula._session.process import Task, current, process
from mobula._values import Packed
from mobula._worker import run, stdio
from mobula._worker.loops import Loop

if TYPE_CHECKING:
    from mobula._worker.worker import Worker

_CHILDREN_MAX = 100_000  # limits.md: localChildren
"""A cancellation reaches this many of a task's latest calls."""
_UNUSED = (1 << 32) - 1
"""Neither a template of the node nor a slot, which is the lower half of a handle, has a number near this one."""

Trace = tuple[str, str, str]
"""A traceparent, a tracestate and baggage."""


class LocalTask(Task):
    """A task of `LocalTasks`. It has no reference to its asyncio task, whose context refers to it."""

    __slots__ = ()


class LocalTasks:
    """The local tasks of this process's actor. Unless a method says otherwise, call it in the actor's event loop."""

    def __init__(self, worker: Worker, calls: Loop, class_name: str) -> None:
        self._worker = worker
        self._calls = calls
        self._class_name = class_name
        self._templates: dict[str, tuple[task_pb2.Template, bytes]] = {}  # by method, with the encoded common fields
        self._handles = itertools.count(1)

    @classmethod
    def open(cls, class_name: str) -> LocalTasks | None:
        """Returns None unless the actor has a single event loop. The tasks are named "class_name.method"."""
        worker = cast("Worker | None", process.worker)
        return cls(worker, worker.lanes, class_name) if worker and isinstance(worker.lanes, Loop) else None

    @property
    def closed(self) -> bool:
        """Whether the actor is exiting, so that no task may start."""
        return self._worker.ending.closed

    def start(
        self,
        method: str,
        name: str,
        trace: Trace | None,
        work: Callable[[], Awaitable[Any]],
        done: Callable[[Any, Packed | None], None],
    ) -> LocalTask:
        """Starts a task. ``name`` is its display name within the class, or empty.

        ``done`` gets the result of ``work``, or None and the error.
        """
        worker = self._worker
        template, common = self._templates.get(method) or self._register(method)
        execute = session_pb2.Execute.FromString(common)  # which is faster than the constructor
        execute.handle = (next(self._handles) & _UNUSED) << 32 | _UNUSED
        execute.task_id = worker.session.new_id()
        if name:
            execute.name = f"{self._class_name}.{name}"
        if trace is not None:
            execute.traceparent, execute.tracestate, execute.baggage = trace
        task = LocalTask(execute, template)
        task.children = deque(maxlen=_CHILDREN_MAX)
        worker.tasks[task.handle] = task
        self._calls.running[task.handle] = self._calls.loop.create_task(
            self._perform(task, work, done), context=self._calls.context.copy()
        )
        return task

    def cancel(self, task: LocalTask) -> None:
        """Cancels a task and its calls. Any thread may call it, so that a task that blocks the loop can notice."""
        if task.cancelled:
            return
        task.cancelled = True
        self._calls.loop.call_soon_threadsafe(self._interrupt, task)
        assert task.children is not None
        for child in task.children.copy():
            self._worker.session.cancel(child + INDEX_0, recursive=True)
        if task.on_cancel is not None:
            task.on_cancel()

    def _interrupt(self, task: LocalTask) -> None:
        # An asyncio task that is cancelled before its first step would not report its outcome.
        if task.began and (runner := self._calls.running.get(task.handle)) is not None:
            runner.cancel()

    def _register(self, method: str) -> tuple[task_pb2.Template, bytes]:
        template = task_pb2.Template(id=_UNUSED - len(self._templates), name=f"{self._class_name}.{method}")
        template.kind = METHOD  # type: ignore[assignment]
        worker = self._worker
        worker.work.templates[template.id] = template
        common = session_pb2.Execute(
            template=template.id, actor_id=worker.actor_id, attempt=1, incarnation=worker.incarnation
        )
        self._templates[method] = template, common.SerializeToString()
        return self._templates[method]

    async def _perform(
        self, task: LocalTask, work: Callable[[], Awaitable[Any]], done: Callable[[Any, Packed | None], None]
    ) -> None:
        worker = self._worker
        current.set(task)
        result = error = None
        try:
            if not task.cancelled:
                task.began = True
                result = await work()
            if task.cancelled:
                raise asyncio.CancelledError
            if task.handle in worker.ending.callers:  # The method has caught the exception of exit_actor.
                raise run.ActorExit(0)
            if worker.debug is not None:
                worker.debug.finished(task)
        except BaseException as e:  # any exception of user code is the call's outcome
            if isinstance(e, asyncio.CancelledError) and not task.cancelled and worker.ending.dismissed:
                raise
            result, error = None, self._pack_error(task, e)
        finally:
            del worker.tasks[task.handle], self._calls.running[task.handle]
            stdio.flush()
        done(result, error)

    def _pack_error(self, task: LocalTask, e: BaseException) -> Packed:
        worker = self._worker
        if isinstance(e, SystemExit) and not task.cancelled:
            if e.code != 0 or (worker.keeps_state() and not isinstance(e, run.ActorExit)):
                worker.system_exit(e)
            task.exits = True
        entry = run.Entry(task.template, None)
        parts = run.Parts()
        if task.exits:
            worker.ending.exit()
            return parts.value(run.exit_error(e, entry, task.execute))
        error = run.pack_error(e, entry, task.execute, task, worker.actor_repr, parts)
        return parts.value(error if worker.debug is None else worker.debug.failed(task, entry, e, error))
