"""Finds the commands ``uv run`` among the ancestors of this process."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from mobula._platform import LINUX
from mobula._runtime_env import uv_options

_ANCESTORS_MAX = 32


class Invocation(NamedTuple):
    """One ``uv run``."""

    options: uv_options.Options
    command: str  # the first word after the options
    directory: str


def invocations() -> Iterator[Invocation]:
    """Yields each ``uv run`` above this process, the nearest first. One that has started a node does not count."""
    pid = os.getppid()
    for _ in range(_ANCESTORS_MAX):
        try:
            pid, words, directory = _process(pid)
        except (OSError, subprocess.SubprocessError):
            return
        program = os.path.basename(words[0])
        if program == "mobula":
            return
        if program == "uv" and (parsed := uv_options.parse(words[1:])):
            yield Invocation(*parsed, directory)


def is_set(variable: str) -> bool:
    """Reports whether a variable that stands for a flag of uv is true."""
    return os.environ.get(variable, "").lower() in ("1", "on", "t", "true", "y", "yes")


def _process(pid: int) -> tuple[int, list[str], str]:
    """Returns the parent, the command and the working directory of a process."""
    if LINUX:
        parent = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()[1]
        return (
            int(parent),
            os.fsdecode(Path(f"/proc/{pid}/cmdline").read_bytes()).split("\0"),
            os.readlink(f"/proc/{pid}/cwd"),
        )
    else:
        words = os.fsdecode(subprocess.check_output(["ps", "-ww", "-o", "ppid=,command=", "-p", str(pid)])).split()
        return int(words[0]), words[1:], os.getcwd()
