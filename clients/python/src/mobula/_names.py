"""Splits the names of functions, classes and methods."""

from __future__ import annotations


def split_name(name: str) -> tuple[str, str]:
    """Returns the parts before and after the last dot.

    A dot within parentheses, as in ``Filter(x < 0.5)``, does not count.
    """
    depth = 0
    for at in reversed(range(len(name))):
        if name[at] == "." and depth == 0:
            return name[:at], name[at + 1 :]
        depth += (name[at] == ")") - (name[at] == "(")
    return "", name
