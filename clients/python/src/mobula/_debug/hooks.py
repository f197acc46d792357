"""Connects a worker's tasks to debuggers and to the files of failed tasks.

A worker imports this module only if it needs one of them.
"""

from __future__ import annotations

import os
import sys
import threading
from bdb import BdbQuit
from types import FrameType
from typing import TYPE_CHECKING, cast

from mobula._calls.call import CONNECT, FUNCTION
from mobula._debug import frames
from mobula._gen import value_pb2
from mobula._session.process import Task, current, process
from mobula.exceptions import RayError, RayTaskError

if TYPE_CHECKING:
    from mobula._debug.debugger import Debugger
    from mobula._worker.run import Entry
    from mobula._worker.worker import Worker

_installing = threading.Lock()
_KINDS_OF_OTHER_WORK = (
    value_pb2.ERROR_KIND_TIME_LIMIT_EXCEEDED,
    value_pb2.ERROR_KIND_WORKER_CRASHED,
    value_pb2.ERROR_KIND_OUT_OF_MEMORY,
    value_pb2.ERROR_KIND_CANCELLED,
    value_pb2.ERROR_KIND_NODE_LOST,
    value_pb2.ERROR_KIND_WORKER_START,
    value_pb2.ERROR_KIND_RUNTIME_ENV,
    value_pb2.ERROR_KIND_PLACEMENT_GROUP_REMOVED,
    value_pb2.ERROR_KIND_ACTOR_DIED,
    value_pb2.ERROR_KIND_ACTOR_UNAVAILABLE,
    value_pb2.ERROR_KIND_OBJECT_LOST,
)


class Hooks:
    """The debuggers of a worker. The worker calls it before it sends each outcome."""

    def __init__(self, worker: Worker) -> None:
        self._worker = worker
        self._debuggers: dict[int, dict[int, Debugger]] = {}  # by task handle and thread
        directory = os.environ.get("MOBULA_SAVE_FAILED_TASKS")
        self._directory = directory and os.path.abspath(directory)

    def debugger(self) -> Debugger:
        """Returns the debugger of the calling thread.

        It lasts until the task finishes, so a terminal stays attached between breakpoints.
        """
        from mobula._debug.debugger import Debugger

        task = current.get()
        thread = threading.get_ident()
        if task is None or task.handle not in self._worker.tasks:
            stepping = getattr(sys.gettrace(), "__self__", None)
            return stepping if isinstance(stepping, Debugger) else Debugger(None)
        debuggers = self._debuggers.setdefault(task.handle, {})
        if thread not in debuggers:
            debuggers[thread] = Debugger(task)
        return debuggers[thread]

    def finished(self, task: Task, reason: str = "The task has finished.") -> None:
        """Closes the debuggers of a task."""
        for debugger in list(self._debuggers.pop(task.handle, {}).values()):
            debugger.close(reason)

    def failed(self, task: Task, entry: Entry, e: BaseException, encoded: bytes) -> bytes:
        """Saves a task and starts the post-mortem debugger, if the variables request that.

        Returns the task's encoded error.
        """
        try:
            try:
                if _is_own_failure(task, e) and not _is_internal(task, entry, e):
                    encoded = self._save(task, entry, encoded)
                    if wants_post_mortem() and (tb := frames.user_traceback(e)):
                        self.debugger().examine(e, tb)
            finally:
                self.finished(task, "The task has failed.")
        except KeyboardInterrupt:
            pass  # the task was cancelled while it was paused
        except BaseException as problem:  # it must not replace the task's error
            print(f"mobula: {entry.name} cannot be debugged: {problem!r}", file=sys.stderr)
        return encoded

    def _save(self, task: Task, entry: Entry, encoded: bytes) -> bytes:
        if not self._directory or entry.kind != FUNCTION or entry.function is None:
            return encoded
        from mobula._debug.save import save

        error = value_pb2.ErrorValue.FromString(encoded)
        if error.kind == value_pb2.ERROR_KIND_TASK_FAILED:
            error.hint = save(self._worker.session, self._directory, task, entry.function, error.message)
        return error.SerializeToString()


def _is_own_failure(task: Task, e: BaseException) -> bool:
    """Reports whether a task has failed by itself.

    A failure because of another task, a cancellation or pdb's ``quit`` does not count.
    """
    return (
        task.began
        and not task.cancelled
        and not any(isinstance(cause, BdbQuit) or _is_of_other_work(cause) for cause in frames.causes(e))
    )


def _is_of_other_work(e: BaseException) -> bool:
    """Reports whether an error says that another task has failed, or that an actor or an object was lost."""
    return isinstance(e, RayTaskError) or (
        isinstance(e, RayError) and e.error is not None and e.error.kind in _KINDS_OF_OTHER_WORK
    )


def _is_internal(task: Task, entry: Entry, e: BaseException) -> bool:
    """Reports whether a failure belongs to a task that Mobula has submitted for itself.

    Such tasks also fail in normal operation.
    """
    if task.template.name.endswith(CONNECT):
        return True
    return str(getattr(entry.function, "__module__", "")).startswith("mobula.") and frames.user_traceback(e) is None


def wants_post_mortem() -> bool:
    """Reports whether tasks pause at uncaught exceptions."""
    return os.environ.get("RAY_DEBUG_POST_MORTEM") == "1"


def install() -> Hooks:
    """Returns the hooks of this worker. Raises RuntimeError in a process that a worker has forked."""
    if process.worker is None:
        raise RuntimeError(
            "a debugger cannot attach to a forked process, because it has no session: "
            "set the breakpoint in the task's own process"
        )
    worker = cast("Worker", process.worker)
    with _installing:
        if worker.debug is None:
            worker.debug = Hooks(worker)
        return worker.debug


def break_at(frame: FrameType, header: str | None = None) -> None:
    """Pauses a worker in a frame. Raises RuntimeError in a process that a worker has forked."""
    install().debugger().break_at(frame, header)


def set_trace(breakpoint_uuid: bytes | None = None) -> None:
    """Pauses like ``breakpoint()``, whatever ``PYTHONBREAKPOINT`` says. Raises RuntimeError in a forked process.

    Ray uses ``breakpoint_uuid`` to step into remote calls. Mobula cannot do that, so any value but None raises
    NotImplementedError.
    """
    import pdb

    if breakpoint_uuid is not None:
        raise NotImplementedError("breakpoint_uuid is not supported: set a breakpoint in the remote function instead")
    if process.worker is None and not process.forked:
        pdb.Pdb().set_trace(sys._getframe(1))
    else:
        break_at(sys._getframe(1))


def post_mortem() -> None:
    """Pauses in the frames of the exception that is being handled.

    Raises ValueError if there is none, and RuntimeError in a forked process.
    """
    import pdb

    error = sys.exception()
    if error is None or error.__traceback__ is None:
        raise ValueError("post_mortem must be called while an exception is being handled")
    if process.worker is None and not process.forked:
        pdb.post_mortem(error.__traceback__)
    else:
        install().debugger().examine(error, error.__traceback__)
