"""The tasks and actors of the scenarios."""

from __future__ import annotations

import os
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import mobula

from .rig import eventually

LARGE = 200_000  # a value of this size is kept in the store of the node that produced it


@dataclass(frozen=True)
class RunLog:
    """A file to which each run appends its process id. The file outlives the processes."""

    path: Path

    def add(self) -> int:
        """Adds this process, and returns how many lines there are."""
        with self.path.open("a") as file:
            file.write(f"{os.getpid()}\n")
        return self.count()

    def pids(self) -> list[int]:
        return [int(line) for line in self.path.read_text().split()] if self.path.exists() else []

    def count(self) -> int:
        return len(self.pids())

    def wait(self, count: int = 1) -> int:
        """Waits for that line, and returns its process."""
        eventually(lambda: self.count() >= count)
        return self.pids()[count - 1]


def large(byte: int = 0) -> bytes:
    return bytes([byte]) * LARGE


def here() -> str:
    return mobula.get_runtime_context().get_node_id()


@mobula.remote
def call(function: Callable[..., Any], *arguments: Any) -> Any:
    return function(*arguments)


@mobula.remote
def make(runs: RunLog, before: bytes = b"\0") -> bytes:
    """Returns a large value whose bytes are one more than those of another."""
    runs.add()
    return large(before[0] + 1)


@mobula.remote
def hold(runs: RunLog, gate: RunLog, value: Any = None) -> Any:
    """Returns a value when the gate opens."""
    runs.add()
    gate.wait()
    return value


@mobula.remote(num_cpus=0)
class Counter:
    def __init__(self, kept: Any = None, starts: RunLog | None = None) -> None:
        self.count = 0
        self.kept = kept
        if starts is not None:
            starts.add()

    def add(self) -> int:
        self.count += 1
        return self.count

    def swap(self, kept: Any) -> Any:
        before, self.kept = self.kept, kept
        return before

    def pid(self) -> int:
        return os.getpid()

    def call(self, function: Callable[..., Any], *arguments: Any) -> Any:
        return function(*arguments)
