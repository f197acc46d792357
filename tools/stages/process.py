"""Runs a command within a time limit."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import threading
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

_POLL_S = 0.05
_CLEAN_UP_S = 30.0


@dataclass(frozen=True, slots=True)
class Exit:
    """How a command ended. The CPU time includes every descendant for which a parent has waited."""

    problem: str
    """It is empty if the command has succeeded."""
    wall_s: float = 0.0
    cpu_s: float = 0.0

    @property
    def stopped(self) -> bool:
        """Whether the command did not exit by itself."""
        return self.problem in ("interrupted", "timed out")


def run(
    command: Sequence[str], environment: Mapping[str, str], log: Path, limit_s: float, stop: threading.Event
) -> Exit:
    """Runs the command until it exits, the limit has passed, or `stop` is set.

    In the last two cases, its process group is interrupted, so that the tests can stop their nodes. Whatever remains of
    the group is killed at the end.
    """
    start = time.monotonic()
    # The output goes to a file, because a pipe would stay open if a test left a process behind. The command stays in
    # this session, because Linux may divide the CPU between sessions without regard to their priorities.
    with log.open("wb") as output:
        child = subprocess.Popen(
            command, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output, process_group=0
        )
    problem = ""
    if not _exits(child.pid, limit_s, stop):
        problem = "interrupted" if stop.is_set() else "timed out"
        os.killpg(child.pid, signal.SIGINT)
        _exits(child.pid, _CLEAN_UP_S, threading.Event())
    # macOS refuses a signal to a group that has only zombies.
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.killpg(child.pid, signal.SIGKILL)
    _, status, usage = os.wait4(child.pid, 0)
    child.returncode = os.waitstatus_to_exitcode(status)
    return Exit(
        problem or ("failed" if child.returncode else ""), time.monotonic() - start, usage.ru_utime + usage.ru_stime
    )


def stop_on_signals(stop: threading.Event) -> None:
    """Sets `stop` when this program is asked to exit."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT):
        # A signal that is ignored, as under nohup, gets a handler too. Otherwise the tests would inherit that it is
        # ignored.
        ignored = signal.getsignal(number) == signal.SIG_IGN
        signal.signal(number, (lambda *_: None) if ignored else (lambda *_: stop.set()))


def _exits(pid: int, limit_s: float, stop: threading.Event) -> bool:
    """Waits for the child without reaping it, so that no other process can get the number of its group."""
    deadline = time.monotonic() + limit_s
    while os.waitid(os.P_PID, pid, os.WEXITED | os.WNOHANG | os.WNOWAIT) is None:
        if time.monotonic() >= deadline or stop.wait(_POLL_S):
            return False
    return True
