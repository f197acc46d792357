"""The standard pdb, adapted to a worker."""

from __future__ import annotations

import os
import pdb
import sys
import threading
import traceback
from types import FrameType, TracebackType
from typing import Any

from mobula._debug import frames, source
from mobula._debug.channel import Channel, NoTerminal
from mobula._session.process import Task


class Debugger(pdb.Pdb):
    """Debugs one thread of a task. It never stops in the runtime, in code that the runtime calls, or in another task.

    Without a task, it closes when the thread continues.
    """

    def __init__(self, task: Task | None) -> None:
        self._channel = Channel()
        file: Any = self._channel
        super().__init__(stdin=file, stdout=file, nosigint=True, readrc=False)
        self._task = task
        self._pid = os.getpid()
        self._outermost: FrameType | None = None  # of the user's frames at the latest breakpoint
        self._paused = False
        self._closed = False

    def break_at(self, frame: FrameType, header: str | None) -> None:
        """Pauses in a frame as soon as control returns to it."""
        if self._closed or self._paused:
            return
        if header is not None:
            self.message(header)
        self._outermost = [frame, *frames.callers(frame)][-1]
        self.set_trace(frame)
        if sys.version_info >= (3, 14):
            pdb.Pdb._last_pdb_instance = None  # it would keep this debugger and the task's variables alive

    def examine(self, error: BaseException, tb: TracebackType) -> None:
        """Pauses in the frames of an exception."""
        if self._closed or self._paused:
            return
        self._stop_tracing()
        self.message("".join(traceback.format_exception_only(error)).rstrip())
        self.reset()
        self.interaction(None, tb)

    def close(self, reason: str) -> None:
        """Disconnects the terminal. The debugger ignores later breakpoints."""
        if not self._closed:
            self._closed = True
            self.clear_all_breaks()  # they are global, so the worker's next debugger would find them
            self._stop_tracing()
            self._drop_frames()
            self._channel.finish(reason)

    def _drop_frames(self) -> None:
        """Breaks the cycles through ``f_trace``, which would keep the task's refs and handles alive.

        pdb's fields differ between versions.
        """
        for name, value in list(vars(self).items()):
            if isinstance(value, FrameType):
                setattr(self, name, None)
            elif isinstance(value, dict) and any(isinstance(key, FrameType) for key in value):
                value.clear()

    def _stop_tracing(self) -> None:
        self._outermost = None
        if sys.gettrace() == self.trace_dispatch:
            sys.settrace(None)
        for frame, _ in traceback.walk_stack(sys._getframe()):
            if frame.f_trace == self.trace_dispatch:
                frame.f_trace = None  # it would keep this debugger and the task's variables alive

    def trace_dispatch(self, frame: FrameType, event: str, arg: Any) -> Any:
        """Passes only the events of the task's own code to pdb."""
        if self._closed or os.getpid() != self._pid:
            self._stop_tracing()
        elif self._outermost is not None and self._outermost in frames.callers(frame):
            return super().trace_dispatch(frame, event, arg)
        return None

    def get_stack(self, f: FrameType | None, t: TracebackType | None) -> tuple[list[tuple[FrameType, int]], int]:
        """Returns the stack without the worker's frames, and the index of the current frame."""
        stack, index = super().get_stack(f, t)
        first = next((i for i, (frame, _) in enumerate(stack) if frame is self._outermost), 0)
        for filename in {frame.f_code.co_filename for frame, _ in stack[first:]}:
            source.find(filename)
        frame, line = stack[index]
        self._channel.location = f"{frame.f_code.co_filename}:{line}"
        return stack[first:], index - first

    def interaction(self, *args: Any, **kwargs: Any) -> None:
        """Reads commands until one of them resumes the task, or until the task must continue without a terminal."""
        task = self._task
        self._paused = True
        try:
            super().interaction(*args, **kwargs)
        except NoTerminal as e:
            reason = f"mobula: the debugger has left {self._channel.location}, because {e}"
            print(reason, file=sys.stderr, flush=True)
            self.forget()
            self.close(reason)
            if (
                task is not None
                and task.cancelled
                and not task.actor_id
                and threading.current_thread() is threading.main_thread()
            ):
                raise KeyboardInterrupt from None  # pdb has caught the first one
        finally:
            self._paused = False
        if task is None and sys.gettrace() is None:
            self.close("The thread continues.")

    def do_run(self, arg: str) -> None:
        """Is not available in a task."""
        self.error("This command is not available in a task.")

    do_restart = do_interact = do_run
