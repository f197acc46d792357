"""The input and output of pdb in a worker. They pass through a `Mailbox`."""

from __future__ import annotations

import contextlib
import io
import os
import shlex
import sys
from contextvars import Context
from typing import Any

from mobula import _values
from mobula._calls.api import kill
from mobula._calls.decorator import remote
from mobula._calls.strategies import NodeAffinitySchedulingStrategy
from mobula._debug.mailbox import NAMESPACE, Mailbox
from mobula._session.process import Task, process, running, session, short_name
from mobula.exceptions import ActorAlreadyExistsError, RayActorError, RayError

PAUSED_MAX = 8  # limits.md: pausedTasks
"""A job has this many names for mailboxes."""
_WAIT_VARIABLE = "MOBULA_DEBUG_WAIT_SECONDS"
_DEFAULT_WAIT_SECONDS = 600  # limits.md: debugWait
_CALL_SECONDS = 120.0  # the first call includes the start of a worker
_OUTPUT_MAX = 1 << 20
"""Of one command's output, only this many characters at the end are kept."""


class NoTerminal(BaseException):
    """The task must continue without a debugger. It is not an Exception, because pdb catches those."""


class Channel(io.TextIOBase):
    """A text file for one debugger. It creates its mailbox when pdb first reads.

    Attributes:
        location: where the task is paused, for the list that a terminal shows.
    """

    def __init__(self) -> None:
        self.location = ""
        self._task: Task | None = running()
        self._mailbox: Any = None
        self._output = ""
        self._wait_seconds = _wait_seconds()

    def write(self, text: str, /) -> int:
        """Keeps output until pdb needs the next command."""
        self._output += text
        if len(self._output) > 2 * _OUTPUT_MAX:
            self._output = "*** The start of the output was dropped.\n" + self._output[-_OUTPUT_MAX:]
        return len(text)

    def readline(self, size: int = -1, /) -> str:  # type: ignore[override]
        """Sends the output, and waits for a command. Raises NoTerminal."""
        output, self._output = self._output, ""
        self._check_cancelled()
        try:
            if self._mailbox is not None:
                with contextlib.suppress(RayActorError):  # the mailbox exits if its terminal leaves while the task runs
                    self._call("pause", self._place(), output)
                    return self._await_command()
            self._open(output)
            return self._await_command()
        except RayError as e:
            raise NoTerminal(f"the debugger's actor has failed: {e}") from None

    def finish(self, reason: str) -> None:
        """Tells the terminal why the debugger has stopped, and kills the mailbox."""
        if self._mailbox is not None:
            with contextlib.suppress(RayError):
                try:
                    self._call("finish", f"{self._output}{reason}\n")
                finally:
                    mailbox, self._mailbox = self._mailbox, None
                    if mailbox is not None:
                        kill(mailbox)

    def _check_cancelled(self) -> None:
        if self._task is not None and self._task.cancelled:
            raise NoTerminal("the task was cancelled")

    def _place(self) -> dict[str, str]:
        task = self._task
        return {
            "task": task.task_id.hex() if task else "",
            "function": task.display_name or short_name(task.template.name) if task else f"process {os.getpid()}",
            "node": session().node_id.hex(),
            "location": self.location,
        }

    def _open(self, output: str) -> None:
        s = session()
        place = self._place()
        here = NodeAffinitySchedulingStrategy(s.node_id.hex(), soft=False)
        cls: Any = remote(Mailbox)
        cls = cls.options(namespace=NAMESPACE, num_cpus=0, max_concurrency=8, scheduling_strategy=here)
        problem = f"its job already has {PAUSED_MAX} paused tasks"
        for number in range(PAUSED_MAX):
            try:
                self._mailbox = Context().run(cls.options(name=f"{s.job_id.hex()}-{number}").remote, os.getpid())
                self._call("pause", place, output)
            except ActorAlreadyExistsError:
                continue
            except RayActorError as e:  # another worker may have taken the name at the same time
                problem = f"the debugger's actor did not start: {e}"
                continue
            address = "ADDRESS" if "MOBULA_REMOTE_DRIVER" in os.environ else shlex.quote(process.info["address"])
            command = f"mobula debug --address {address} {place['task']}"
            print(
                f"mobula: {place['function']} is paused at {self.location}. To attach, run: {command}",
                file=sys.stderr,
                flush=True,
            )
            return
        raise NoTerminal(problem)

    def _await_command(self) -> str:
        while True:
            command, alone_seconds = self._call("take")
            self._check_cancelled()
            if command is not None:
                return f"{command}\n"
            if alone_seconds >= self._wait_seconds:
                raise NoTerminal(f"no terminal was attached for {self._wait_seconds:g} s")

    def _call(self, method: str, *args: object) -> Any:
        """Calls the mailbox. The task keeps its CPUs, or else every queued task would start and pause too."""
        s = session()
        mailbox = self._mailbox
        if mailbox is None:  # another thread has called `finish`
            raise NoTerminal("the task has finished")
        # In an empty context, the call is not a child of the task, so it is not cancelled with the task.
        ref = Context().run(getattr(mailbox, method).options(enable_task_events=False).remote, *args)
        s.failures.handled((ref._id,))
        (stored,) = s.get((ref._id,), _CALL_SECONDS, release_cpu=False)
        value: Any = _values.unpack(*stored[:4])
        if stored.format == _values.ERROR:
            raise value
        return value


def _wait_seconds() -> float:
    text = os.environ.get(_WAIT_VARIABLE) or str(_DEFAULT_WAIT_SECONDS)
    with contextlib.suppress(ValueError):
        if float(text) >= 0:
            return float(text)
    raise ValueError(f"{_WAIT_VARIABLE} must be a number of seconds, not {text!r}")
