"""Lets the running calls of an actor finish before the actor exits, after ``exit_actor`` or SIGTERM."""

from __future__ import annotations

import _thread
import math
import signal
import time
from typing import TYPE_CHECKING

from mobula._session.main_thread import MainThreadSignal
from mobula._worker import stdio

if TYPE_CHECKING:
    from mobula._gen import session_pb2
    from mobula._session.process import Task
    from mobula._session.session import Session

DRAIN_SECONDS = 30.0  # limits.md: actorDrain
"""How long running calls may take after SIGTERM."""
_STOP_SECONDS = 10.0
"""How long the process waits for the node to stop it after an exit outside of a call.

A node of an earlier version ignores such an exit.
"""
_PAUSE_MIN = 0.001
_PAUSE_MAX = 0.05


class Ending:
    """Decides when an actor that is exiting has no running call left.

    Any thread and any signal handler may call its methods.

    It needs no lock. A call is registered in ``tasks`` before `closed` is read, and `closed` is set before ``tasks`` is
    read. So a call either does not start, or is waited for.

    Attributes:
        closed: no further call may start.
        dismissed: the node has sent Exit, so nobody waits for the running calls.
        leaving: the main thread has begun to shut the actor down and to run the exit handlers.
        callers: the handles of the calls whose own code has called ``exit_actor``.
    """

    def __init__(self, session: Session, tasks: dict[int, Task]) -> None:
        self.closed = False
        self.dismissed = False
        self.leaving = False
        self.callers: set[int] = set()
        self._session = session
        self._tasks = tasks
        # The exit handlers run on the main thread.
        self._sigterm = MainThreadSignal(signal.SIGTERM, lambda: self.leaving)
        self._exiting = False
        self._reported = False  # the outcome of a call has told the node about the exit
        self._draining = False

    def exit(self) -> None:
        """Starts no further call, and tells the node that the actor exits once no call is running."""
        self.closed = True
        if not self._exiting:
            self._exiting = True
            _thread.start_new_thread(self._report, ())

    def refuses_calls(self) -> bool:
        """Reports whether the actor exits, and still waits for running calls, which may never finish."""
        return self._exiting and not self._reported and bool(self._tasks)

    def refuse(self, execute: session_pb2.Execute) -> None:
        """Fails a call that cannot start because of `refuses_calls`. The caller has removed it from its queue."""
        from mobula._gen import value_pb2

        death = value_pb2.ErrorValue(
            kind=value_pb2.ERROR_KIND_ACTOR_DIED,
            reason=value_pb2.ERROR_REASON_ACTOR_EXITED,
            actor_id=execute.actor_id,
            message="The actor has ended itself, and only finishes its running calls.",
            execution=value_pb2.EXECUTION_NOT_EXECUTED,
            task_id=execute.task_id,
        )
        self._session.work.done(execute, [], 1, error=death.SerializeToString())
        self._session.flush()

    def exit_with_outcome(self) -> bool:
        """Is `exit` for a running call that is about to send its outcome.

        Returns True if that outcome must report the exit.
        """
        self.exit()
        last = len(self._tasks) == 1
        self._reported |= last
        return last

    def _report(self) -> None:
        self._await_calls(math.inf)
        if not self._reported:
            self._session.work.exit_actor()
            time.sleep(_STOP_SECONDS)
            self._sigterm.send()

    def drain(self) -> bool:
        """Handles SIGTERM for an actor with concurrent calls.

        Returns False if the process must exit now, and otherwise repeats the signal later.
        """
        self.closed = True
        if self._draining or self.dismissed or self._session.closed:
            return False
        self._draining = True
        _thread.start_new_thread(self._drain, ())
        return True

    def _drain(self) -> None:
        try:
            self._await_calls(time.monotonic() + DRAIN_SECONDS)
            self._session.flush()
        finally:
            self._sigterm.send()

    def dismiss(self) -> None:
        """Records that the node has sent Exit. Its SIGTERM may have come first."""
        earlier, self.dismissed = self.dismissed, True
        if self._draining and not earlier:
            self._sigterm.send()

    def _await_calls(self, deadline: float) -> None:
        pause = _PAUSE_MIN
        while self._tasks and time.monotonic() < deadline:
            time.sleep(pause)
            pause = min(2 * pause, _PAUSE_MAX)
        stdio.flush()
