"""Waiting for what becomes true by itself."""

from __future__ import annotations

import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

SECONDS = 60.0


def eventually(condition: Callable[[], Any], what: str = "the condition") -> Any:
    """Returns what a condition gives once that is true. Raises AssertionError when it is not in time."""
    deadline = time.monotonic() + SECONDS
    while not (value := condition()):
        assert time.monotonic() < deadline, f"{what} did not come true within {SECONDS:g} s"
        time.sleep(0.01)
    return value


def await_node(binary: str, directory: Path, node: subprocess.Popen[bytes]) -> None:
    """Waits until a process of ``mobula up`` answers. Its sockets exist earlier than that."""

    def answers() -> bool:
        assert node.poll() is None, f"the node has exited with status {node.returncode}"
        return subprocess.run([binary, "status", "--address", directory], capture_output=True, check=False).returncode == 0

    eventually(answers, "the start of the node")
