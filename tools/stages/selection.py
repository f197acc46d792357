"""Decides which stages a change can affect, by the rules in .ci/paths.toml."""

from __future__ import annotations

import tomllib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path

from plan import Queue, Stage

BUILD = "build"
"""The area that affects every stage."""


@dataclass(frozen=True, slots=True)
class Decision:
    """Says whether a stage runs, and why."""

    stage: Stage
    runs: bool
    reason: str


@dataclass(frozen=True, slots=True)
class Rules:
    """The tables of .ci/paths.toml, which describes them."""

    areas: Mapping[str, Sequence[str]]
    sets: Mapping[str, Sequence[str]]
    stages: Mapping[str, Sequence[str]]

    @classmethod
    def read(cls, file: Path) -> Rules:
        """Reads the rules.

        Raises:
            LookupError: A rule names an unknown area, which would leave its stage out by mistake.
        """
        rules = cls(**tomllib.loads(file.read_text()))
        for names in rules.stages.values():
            for name in rules._expand(names):
                if name not in rules.areas and not _is_pattern(name):
                    raise LookupError(f"{file}: there is no area or set {name!r}")
        return rules

    def area(self, path: str) -> str | None:
        """Returns the first area that contains a path."""
        return next(
            (name for name, patterns in self.areas.items() if any(fnmatchcase(path, pattern) for pattern in patterns)),
            None,
        )

    def decide(self, stages: Sequence[Stage], changed: Sequence[str]) -> list[Decision]:
        """Returns a decision for each stage, given the paths that have changed."""
        if not changed:
            return [Decision(stage, False, "nothing has changed") for stage in stages]
        areas = {path: self.area(path) for path in changed}
        for area, why in (None, "it belongs to no area"), (BUILD, "it affects every stage"):
            if paths := [path for path in changed if areas[path] == area]:
                return [Decision(stage, True, f"{_changed(paths)}, and {why}") for stage in stages]
        decisions = {stage: self._decide(stage, areas) for stage in stages if stage.queue != Queue.SETUP}
        needed = any(decision.runs for decision in decisions.values())
        setup_reason = "other stages need it" if needed else "no other stage runs"
        return [decisions.get(stage) or Decision(stage, needed, setup_reason) for stage in stages]

    def _decide(self, stage: Stage, areas: Mapping[str, str | None]) -> Decision:
        names = [name for pattern, listed in self.stages.items() if fnmatchcase(stage.name, pattern) for name in listed]
        if not names:
            return Decision(stage, True, "it has no rule, so any change can affect it")
        inputs = set(self._expand(names))
        paths = [
            path
            for path, area in areas.items()
            if area in inputs or any(fnmatchcase(path, name) for name in inputs if _is_pattern(name))
        ]
        if paths:
            return Decision(stage, True, _changed(paths))
        return Decision(stage, False, f"it does not depend on {', '.join(sorted(set(map(str, areas.values()))))}")

    def _expand(self, names: Iterable[str]) -> Iterator[str]:
        for name in names:
            yield from self._expand(self.sets[name]) if name in self.sets else [name]


def _is_pattern(name: str) -> bool:
    return any(character in name for character in "*/.")


def _changed(paths: Sequence[str]) -> str:
    return f"{paths[0]} has changed" + (f" (one of {len(paths)} such files)" if len(paths) > 1 else "")
