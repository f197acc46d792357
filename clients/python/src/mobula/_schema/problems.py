"""The problems that prevent a module from being described, with their locations."""

from __future__ import annotations

import os
from typing import NamedTuple


class Problem(NamedTuple):
    """One problem in a module: what is wrong, why, and how to fix it."""

    path: str
    line: int
    what: str
    why: str
    fix: str

    def __str__(self) -> str:
        path = os.path.relpath(self.path)
        place = path if len(path) < len(self.path) else self.path
        return " ".join(f"{place}:{self.line}: {self.what}; {self.why}; {self.fix}".split())


class SchemaError(Exception):
    """A module cannot be described. Its text has a line for each of ``problems``."""

    def __init__(self, problems: list[Problem]) -> None:
        super().__init__("\n".join(map(str, problems)))
        self.problems = problems


class Refusal(Exception):  # The code that catches it adds the source location.
    """A type cannot be sent to another language. ``path`` leads to the offending part."""

    def __init__(self, why: str, fix: str, path: str = "") -> None:
        super().__init__(why)
        self.why = why
        self.fix = fix
        self.path = path

    def under(self, step: str) -> Refusal:
        """Returns the refusal for the enclosing type, with one more step in its path."""
        return Refusal(self.why, self.fix, step + self.path)
