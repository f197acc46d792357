"""A user of the cluster that conftest.py starts, and that user's jobs."""

from __future__ import annotations

import contextlib
import functools
import json
import os
import re
import signal
import subprocess
from pathlib import Path
from typing import Any

import support.eventually
from support.hosts import Host

ROOT = Path(__file__).resolve().parents[3]
WAIT_S = 120.0

eventually = functools.partial(support.eventually.eventually, seconds=WAIT_S, pause=0.25)
"""Polls rarely, because most conditions run a command of Slurm."""


def processes(variable: str) -> dict[int, str]:
    """Returns the command lines of the processes on all machines that were started with ``NAME=value``.

    They are keyed by process id.
    """
    found = {}
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):  # The process has exited.
            if variable.encode() in (process / "environ").read_bytes().split(b"\0"):
                found[int(process.name)] = (process / "cmdline").read_bytes().replace(b"\0", b" ").decode()
    return found


class User:
    """A user whose home directory all machines share."""

    def __init__(self, login: Host, home: Path, environment: Path) -> None:
        self._login = login
        self.home = home
        self.env = {
            "HOME": str(home),
            "PATH": f"{environment}/bin:/usr/bin:/usr/sbin",
            "TMPDIR": "/run/scratch",
            "MOBULA_BINARY": str(ROOT / "bin" / "mobula"),
            "XDG_RUNTIME_DIR": "/run/user/1000",  # The login has set it, and no node has that directory.
        }

    def prefix(self, **variables: str) -> list[str]:
        """Returns the words that run a command on the login machine.

        The user is root, because one job mounts a file system.
        """
        return [*self._login.prefix(root=True, **self.env | variables), "env", f"--chdir={self.home}"]

    def run(self, *command: str | Path, **variables: str) -> str:
        """Runs a command on the login machine, and returns its output."""
        done = subprocess.run([*self.prefix(**variables), *command], capture_output=True, text=True, timeout=WAIT_S)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def sbatch(self, *arguments: str | Path, **variables: str) -> Job:
        """Submits a job."""
        return Job(self, self.run("sbatch", "--parsable", *arguments, **variables).strip())

    def clean_up(self) -> None:
        """Cancels all jobs, and fails if a process is left.

        It prints the jobs' output, which pytest shows after a failure.
        """
        for output in sorted(self.home.glob("slurm-*.out")):
            print(f"==> {output.name}\n{output.read_text()}")
        mine = f"HOME={self.home}"
        try:
            self.run("scancel", "--user", str(os.getuid()))
            eventually(lambda: not self.run("squeue", "--noheader"), "an empty queue")
            eventually(lambda: not processes(mine), "the exit of all processes")
        finally:
            for pid, command in processes(mine).items():
                print("left behind:", command)
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)


class Job:
    """A submitted job."""

    def __init__(self, user: User, id: str) -> None:
        self.user = user
        self.id = id

    def result(self) -> str | None:
        """Returns the job's state and exit status, such as ``FAILED 3``, or None if it has not finished."""
        fields = dict(re.findall(r"(\w+)=(\S*)", self.user.run("scontrol", "show", "job", self.id)))
        if fields["JobState"] in ("PENDING", "CONFIGURING", "RUNNING", "COMPLETING"):
            return None
        return f"{fields['JobState']} {fields['ExitCode'].partition(':')[0]}"

    def wait(self) -> str | None:
        """Waits until the job has finished, and returns its result."""
        return eventually(self.result, f"the end of job {self.id}")

    def report(self) -> list[dict[str, Any]]:
        """Waits until program.py has run its tasks, and returns what they saw, in the order of the nodes' names."""
        path = self.user.home / f"report-{self.id}.json"
        eventually(lambda: path.exists() or self.result(), f"the report of job {self.id}")
        return json.loads(path.read_text())

    def release(self) -> None:
        """Lets ``program.py --hold`` continue."""
        (self.user.home / f"release-{self.id}").touch()

    def output(self) -> str:
        """Returns what the job has printed."""
        return (self.user.home / f"slurm-{self.id}.out").read_text()

    def processes(self) -> dict[int, str]:
        """Returns the job's processes on all machines."""
        return processes(f"SLURM_JOB_ID={self.id}")
