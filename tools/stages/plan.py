"""Reads the stages from .ci/stages.toml, and says on which files each depends.

As a program, it prints the tests of one stage for make.
"""

from __future__ import annotations

import enum
import sys
import tomllib
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from components import Components, matches


class Queue(enum.StrEnum):
    """Determines when a stage runs, as .ci/stages.toml describes."""

    SETUP = "setup"
    SUITES = "suites"
    PAIRS = "pairs"
    BACKGROUND = "background"


class Kind(enum.StrEnum):
    """Determines which changes run a stage. Each kind is a table of .ci/stages.toml."""

    WHOLE = "whole"
    QUICK = "quick"
    GUIDES = "guides"
    LONG = "long"
    COMPAT = "compat"
    SEARCH = "search"
    ONLINE = "online"


FOR_A_CHANGE = (Kind.QUICK, Kind.GUIDES, Kind.LONG, Kind.COMPAT)
"""The stages of these kinds depend on known files, so a change can choose them, and their results are stored."""


@dataclass(frozen=True, slots=True)
class Stage:
    """One target of make. .ci/stages.toml describes the fields."""

    name: str
    kind: Kind
    of: tuple[str, ...]
    tests: tuple[str, ...]
    reads: tuple[str, ...]
    also: tuple[str, ...]
    ci: bool
    queue: Queue


class Plan:
    """The stages and the components of a checkout."""

    def __init__(self, root: Path) -> None:
        """Reads both files.

        Raises:
            LookupError: A stage is defined twice, or names an unknown component.
        """
        self.components = Components(root / ".ci/components.toml")
        tables = tomllib.loads((root / ".ci/stages.toml").read_text())
        self.limit_s: float = 60 * tables.pop("limit_minutes")
        self.minutes: dict[str, float] = tables.pop("minutes", {})
        self.stages: dict[str, Stage] = {}
        self._depends: dict[str, frozenset[str]] = {}
        for kind, table in tables.items():
            for names, settings in table.items():
                for name in names.split():
                    self._add(name, Kind(kind), **settings)
        self._guides = {name: self._guides_that_its_tests_read(stage) for name, stage in self.stages.items()}

    def _add(
        self,
        name: str,
        kind: Kind,
        of: Sequence[str] | None = None,
        tests: Sequence[str] | None = None,
        reads: Sequence[str] = (),
        needs: Sequence[str] = (),
        also: Sequence[str] = (),
        ci: bool = False,
        queue: str = Queue.SUITES,
    ) -> None:
        if name in self.stages:
            raise LookupError(f"the stage {name!r} is defined twice")
        if of is None:
            of = [name.partition("-")[0]] if kind in FOR_A_CHANGE else []
        if tests is None:
            tests = self.components[of[0]].tests if of else ()
        needs = ["build", *needs, *(needed for own in of for needed in self.components[own].needs)]
        also = [*also, *(path for own in of for path in self.components[own].also)]
        if kind == Kind.GUIDES:
            reads = [*reads, *(guide for own in of for guide in self.components[own].guides)]
        self.stages[name] = Stage(name, kind, (*of,), (*tests,), (*reads,), (*also,), ci, Queue(queue))
        self._depends[name] = self.components.with_used([*of, *needs])

    def select(self, names: Sequence[str]) -> list[Stage]:
        """Returns the stages that the names of stages, kinds and groups choose.

        Raises:
            LookupError: A name is unknown.
        """
        stages = self.stages.values()
        choices = {
            **{stage.name: [stage] for stage in stages},
            **{kind.value: [stage for stage in stages if stage.kind == kind] for kind in Kind},
            "ci": [stage for stage in stages if stage.ci],
            "check": [stage for stage in stages if stage.ci and stage.name not in ("test", "demo")],
            "change": [stage for stage in stages if stage.kind in FOR_A_CHANGE],
            "slow": [stage for stage in stages if stage.kind in (Kind.LONG, Kind.COMPAT) and not stage.ci],
            "all": list(stages),
        }
        for name in names:
            if name not in choices:
                raise LookupError(f"there is no stage or group {name!r}: `.ci/run --list` names the stages")
        return list(dict.fromkeys(stage for name in names for stage in choices[name]))

    def is_input(self, stage: Stage, path: str) -> bool:
        """Reports whether a file can change the result of a stage."""
        if matches(path, stage.tests + stage.reads + stage.also + self._guides[stage.name]):
            return True
        return not self.components.owners(path).isdisjoint(self._depends[stage.name])

    def runs_after(self, stage: Stage, path: str) -> bool:
        """Reports whether a change of a file asks for a stage. A release runs it after a change of any input."""
        if stage.kind not in FOR_A_CHANGE or matches(path, stage.reads):
            return True
        if stage.kind == Kind.GUIDES:
            return False
        if matches(path, stage.tests):
            return stage.kind != Kind.COMPAT or "/compat/" in path
        tested = {Kind.QUICK: self._depends[stage.name], Kind.LONG: stage.of}.get(stage.kind, ())
        return not self.components.owners(path).isdisjoint(tested)

    def _guides_that_its_tests_read(self, stage: Stage) -> tuple[str, ...]:
        return tuple(
            guide
            for other in self.select([Kind.GUIDES])
            if any(test in stage.tests or matches(test, stage.tests) for test in other.tests)
            for guide in other.reads
        )


if __name__ == "__main__":
    print(*Plan(Path()).select(sys.argv[1:])[0].tests)
