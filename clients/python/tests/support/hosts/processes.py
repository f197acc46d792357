"""Runs the commands that set up hosts, and the processes that keep their namespaces alive."""

from __future__ import annotations

import contextlib
import os
import subprocess
from collections.abc import Sequence
from pathlib import Path

import psutil


def must(command: Sequence[str], seconds: float = 120) -> str:
    """Returns the standard output of a command that must succeed."""
    done = subprocess.run(
        command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=seconds, check=False
    )
    assert done.returncode == 0, f"{command[-1]}\nexited with {done.returncode}:\n{done.stdout}{done.stderr}"
    return done.stdout


def command_pid(process: subprocess.Popen[bytes]) -> int:
    """Returns the id on this machine of a command that was started with ``Host.prefix``.

    Raises ProcessLookupError if it does not run.
    """
    if process.poll() is None and (children := psutil.Process(process.pid).children()):
        return children[0].pid
    raise ProcessLookupError(process.args)


def send_signal(process: subprocess.Popen[bytes], number: int) -> None:
    """Signals a command that was started with ``Host.prefix``, unless it has exited."""
    with contextlib.suppress(ProcessLookupError):
        os.kill(command_pid(process), number)


class Holder:
    """A process that prints its id when it is ready, and exits when its input closes.

    So it never outlives this process.
    """

    def __init__(self, *command: str | Path) -> None:
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        line = self._process.stdout.readline()
        if not line:
            self.close()
            raise RuntimeError(f"{command} has exited with {self._process.returncode}")
        self.pid = int(line)

    def close(self) -> None:
        """Ends the process, and waits for it."""
        self._process.communicate(timeout=60)
