"""The named actor through which a paused task and a terminal exchange pdb's output and commands."""

from __future__ import annotations

import os
import threading
import time

from mobula._calls.api import kill
from mobula._program.context import get_runtime_context

NAMESPACE = "mobula.dev/debug"
POLL_SECONDS = 0.5
"""The longest wait of a call for the other side."""
_SILENCE_SECONDS = 30.0
"""A terminal that has made no call for this long counts as gone."""
_FINISH_SECONDS = 5.0

PAUSED = "paused"
RUNNING = "running"
FINISHED = "finished"
REPLACED = "replaced"


class Mailbox:
    """Holds pdb's output since the last command, or the next command. It runs on the node of its task.

    A terminal's handle would keep the actor alive. So the actor kills itself if the worker has exited, or if the task
    runs without a terminal. It watches the worker's process, because native code in the task could delay heartbeats.
    """

    def __init__(self, pid: int) -> None:
        self._changed = threading.Condition()  # guards the fields below
        self._state = PAUSED
        self._place: dict[str, str] = {}
        self._output = ""
        self._command: str | None = None
        self._terminal = 0  # the number of the latest terminal
        self._attached = False
        self._seen = time.monotonic()  # the terminal's last call, or the start of the pause
        threading.Thread(target=self._watch, args=(pid,), daemon=True).start()

    def _watch(self, pid: int) -> None:
        while _is_alive(pid) and (self._state != RUNNING or self._has_terminal()):
            time.sleep(POLL_SECONDS)
        kill(get_runtime_context().current_actor)

    def _has_terminal(self) -> bool:
        return self._attached and time.monotonic() - self._seen < _SILENCE_SECONDS

    def pause(self, place: dict[str, str], output: str) -> None:
        """Is called by the worker when pdb needs a command."""
        with self._changed:
            self._state = PAUSED
            self._place = place
            self._output = output
            self._seen = time.monotonic()
            self._changed.notify_all()

    def take(self) -> tuple[str | None, float]:
        """Gives the worker the next command or None, and the seconds that have passed without a terminal."""
        with self._changed:
            self._changed.wait_for(lambda: self._command is not None, POLL_SECONDS)
            command, self._command = self._command, None
            if command is not None:
                self._state = RUNNING
            return command, time.monotonic() - self._seen

    def finish(self, output: str) -> None:
        """Takes the worker's last output, and waits briefly until the terminal has it.

        The job may end as soon as the task does.
        """
        with self._changed:
            self._state = FINISHED
            self._output = output
            self._command = None
            self._changed.notify_all()
            self._changed.wait_for(lambda: not self._has_terminal(), _FINISH_SECONDS)

    def place(self) -> dict[str, str]:
        """Returns where the task is paused. The result is empty if it is not paused."""
        with self._changed:
            return self._place if self._state == PAUSED else {}

    def attach(self) -> int:
        """Returns the number of a new terminal, which replaces the previous terminal."""
        with self._changed:
            self._terminal += 1
            self._attached = True
            self._seen = time.monotonic()
            return self._terminal

    def exchange(self, terminal: int, command: str | None) -> tuple[str, str]:
        """Takes a terminal's command if it has one. Returns the task's state, and its output since the last command."""
        with self._changed:
            if terminal != self._terminal:
                return REPLACED, ""
            self._seen = time.monotonic()
            if command is not None and self._state == PAUSED:
                self._command = command
                self._changed.notify_all()
            if self._changed.wait_for(lambda: self._state != RUNNING and self._command is None, POLL_SECONDS):
                return self._state, self._output
            return RUNNING, ""

    def detach(self, terminal: int) -> None:
        """Is called by a terminal that exits."""
        with self._changed:
            if terminal == self._terminal:
                self._attached = False
                self._changed.notify_all()


def _is_alive(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except OSError:
        return False
    return True
