"""The modules of Ray, and the names in each.

A line of ``names.txt`` has a module's path below ``ray``, and then its names. ``NAME@PATH`` says that the package PATH
exports the same object. A leading ``~`` marks a type variable.
"""

from __future__ import annotations

import functools
import os
from typing import NamedTuple


class Entry(NamedTuple):
    """A name of Ray. ``public`` is the package that also exports it, or an empty string."""

    public: str
    is_type_variable: bool


@functools.cache
def _lines() -> dict[str, str]:
    with open(os.path.join(os.path.dirname(__file__), "names.txt"), encoding="utf-8") as file:
        rows = [line.partition(" ") for line in file.read().splitlines() if not line.startswith("#")]
    return {_full(path): names for path, _, names in rows}


def _full(path: str) -> str:
    return "ray" if path == "." else f"ray.{path}"


def has_module(module: str) -> bool:
    """Reports whether Ray has a module, such as "ray.util.timer"."""
    return module in _lines()


def entry(module: str, name: str) -> Entry | None:
    """Returns what is known of a name in one of Ray's modules, or None if Ray lacks it."""
    for word in _lines().get(module, "").split():
        found, _, public = word.partition("@")
        if found.removeprefix("~") == name:
            return Entry(public and _full(public), found.startswith("~"))
    return None
