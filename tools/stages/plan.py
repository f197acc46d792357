"""Reads the stages from .ci/stages.toml."""

from __future__ import annotations

import enum
import shlex
import tomllib
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path


class Queue(enum.StrEnum):
    """Determines when a stage runs, as .ci/stages.toml describes."""

    SETUP = "setup"
    SUITES = "suites"
    PAIRS = "pairs"
    BACKGROUND = "background"


@dataclass(frozen=True, slots=True)
class Stage:
    """One call of make, with a time limit."""

    name: str
    minutes: float
    queue: Queue
    arguments: tuple[str, ...]
    slow: bool
    """Whether the stage is in the group "slow", whose results are recorded."""


def _stage(name: str, slow: bool, minutes: float, queue: str = Queue.SUITES, make: str = "") -> Stage:
    return Stage(name, minutes, Queue(queue), tuple(shlex.split(make or name)), slow)


def select(file: Path, names: Sequence[str]) -> list[Stage]:
    """Returns the named stages and those of the named groups, or all stages if there is no name.

    Raises:
        LookupError: A name is unknown.
    """
    plan = tomllib.loads(file.read_text())
    slow = plan["groups"].get("slow", ())
    stages = {
        name: _stage(name, title in slow, **settings)
        for title, table in plan["stages"].items()
        for name, settings in table.items()
    }
    chosen: list[str] = []
    for name in names or stages:
        if name in plan["groups"]:
            chosen += [stage for table in plan["groups"][name] for stage in plan["stages"][table]]
        elif name in stages:
            chosen.append(name)
        else:
            raise LookupError(f"there is no stage or group {name!r}: `.ci/run --list` names the stages")
    return [stages[name] for name in dict.fromkeys(chosen)]
