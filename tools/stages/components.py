"""Reads .ci/components.toml."""

from __future__ import annotations

import fnmatch
import functools
import re
import tomllib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

_TEST = re.compile(r"_test\.go$|/(test|testdata|nodetest)/")


@dataclass(frozen=True, slots=True)
class Component:
    """A table of .ci/components.toml, which describes the fields."""

    source: Sequence[str] = ()
    tests: Sequence[str] = ()
    guides: Sequence[str] = ()
    uses: Sequence[str] = ()
    needs: Sequence[str] = ()
    also: Sequence[str] = ()


def matches(path: str, patterns: Iterable[str]) -> bool:
    """Reports whether a file is one of the patterns, or is below one. A pattern may name a test in its file."""
    return any(_expression(pattern).match(path) for pattern in patterns)


@functools.cache
def _expression(pattern: str) -> re.Pattern[str]:
    return re.compile(f"{re.escape(pattern)}/|{fnmatch.translate(pattern.partition('::')[0])}")


class Components(dict[str, Component]):
    """All components, by their names."""

    def __init__(self, file: Path) -> None:
        super().__init__({name: Component(**table) for name, table in tomllib.loads(file.read_text()).items()})
        self.owners = functools.cache(self._owners)
        """Returns the components of which a file is source."""

    def __missing__(self, name: str) -> Component:
        raise LookupError(f"there is no component {name!r}")

    def _owners(self, path: str) -> frozenset[str]:
        if not _TEST.search(path):
            for place in (path, *map(str, PurePosixPath(path).parents)):
                if found := frozenset(name for name, component in self.items() if place in component.source):
                    return found
        return frozenset()

    def with_used(self, names: Iterable[str]) -> frozenset[str]:
        """Returns these components, and all that they use directly or indirectly."""
        return frozenset().union(*({name} | self.with_used(self[name].uses) for name in names))
