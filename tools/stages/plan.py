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
    suite: str
    minutes: float
    queue: Queue
    arguments: tuple[str, ...]
    slow: bool
    """Whether the stage is in the group "slow", whose results are recorded."""


def _expand(
    name: str, suite: str, slow: bool, minutes: float, queue: str = Queue.SUITES, make: str = "", shards: int = 1
) -> list[Stage]:
    """Returns the stage of one entry, or a stage for each of its shards."""
    arguments = tuple(shlex.split(make or name))
    if shards < 1:
        raise LookupError(f"the stage {name!r} must have at least one shard")
    if shards == 1:
        return [Stage(name, suite, minutes, Queue(queue), arguments, slow)]
    return [
        Stage(f"{name}-{shard}", suite, minutes, Queue(queue), (*arguments, f"SHARD={shard}", f"SHARDS={shards}"), slow)
        for shard in range(1, shards + 1)
    ]


def _choices(file: Path) -> dict[str, list[Stage]]:
    """Returns the stages that each name chooses. The suites come first, in the order of the file."""
    plan = tomllib.loads(file.read_text())
    choices: dict[str, list[Stage]] = {suite: [] for suite in plan["stages"]}

    def add(name: str, stages: list[Stage]) -> None:
        if choices.setdefault(name, stages) != stages:
            raise LookupError(f"{file}: the name {name!r} has two meanings")

    for suite, table in plan["stages"].items():
        slow = suite in plan["groups"].get("slow", ())
        entries = {name: _expand(name, suite, slow, **settings) for name, settings in table.items()}
        choices[suite] = [stage for stages in entries.values() for stage in stages]
        for name, stages in entries.items():
            add(name, stages)
            for stage in stages:
                add(stage.name, [stage])
    for name, suites in plan["groups"].items():
        add(name, [stage for suite in suites for stage in choices[suite]])
    for name, target in plan.get("aliases", {}).items():
        add(name, choices[target])
    return choices


def select(file: Path, names: Sequence[str]) -> list[Stage]:
    """Returns the named stages and those of the named suites and groups, or all stages if there is no name.

    Raises:
        LookupError: A name is unknown, or the file gives a name two meanings.
    """
    choices = _choices(file)
    for name in names:
        if name not in choices:
            raise LookupError(f"there is no stage or group {name!r}: `.ci/run --list` names the stages and suites")
    return list(dict.fromkeys(stage for name in names or choices for stage in choices[name]))
