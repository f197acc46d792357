"""Patterns in the syntax of .gitignore. services/jobs/client/ignore.go is the same for Go."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import NamedTuple

_MEMBER = re.compile(r"\[:(?P<name>[^\]]*):\]|(?P<low>\\.|[^\\])(?:-(?P<high>\\.|[^\\\]]))?", re.DOTALL)
"""A class, a character or a range between brackets."""

_CLASSES = {
    "alnum": "0-9A-Za-z",
    "alpha": "A-Za-z",
    "blank": r" \t",
    "cntrl": r"\x00-\x1f\x7f",
    "digit": "0-9",
    "graph": "!-~",
    "lower": "a-z",
    "print": " -~",
    "punct": r"!-/:-@\[-`{-~",
    "space": r" \t\n\r",
    "upper": "A-Z",
    "xdigit": "0-9A-Fa-f",
}
_STAR = "[^/]*"


def _bracket(glob: str, start: int) -> tuple[str, int]:
    """Translates the set whose "[" precedes ``start``, and returns where it ends. Raises ValueError."""
    negated = glob.startswith(("!", "^"), start)
    position = start + negated
    members = ""
    while not (members and glob.startswith("]", position)):
        member = _MEMBER.match(glob, position)
        if member is None or member["name"] not in (None, *_CLASSES):
            raise ValueError("the set is malformed")
        if member["name"]:
            members += _CLASSES[member["name"]]
        else:
            low = member["low"][-1]
            high = (member["high"] or low)[-1]
            members += f"{re.escape(low)}-{re.escape(max(low, high))}"  # A reversed range has only its first character.
        position = member.end()
    return f"(?!/)[{'^' if negated else ''}{members}]", position + 1


def _segments(glob: str) -> list[list[str]]:
    """Returns the regular expressions of the elements between the slashes. Raises ValueError."""
    segments: list[list[str]] = [[]]
    position = 0
    while position < len(glob):
        char = glob[position]
        position += 1
        if char == "[":
            element, position = _bracket(glob, position)
        elif char == "\\":
            if position == len(glob):
                raise ValueError("the backslash escapes nothing")
            element = re.escape(glob[position])
            position += 1
        else:
            element = {"*": _STAR, "?": "[^/]"}.get(char) or re.escape(char)
        if element == "/":
            segments.append([])
        else:
            segments[-1].append(element)
    return segments


def _translate(glob: str) -> str:
    """Returns a regular expression for the paths that a glob matches, each with a final slash. Raises ValueError."""
    segments = _segments(glob.removeprefix("/") if "/" in glob else "**/" + glob)
    regex = ""
    for count, segment in enumerate(segments, 1):
        if len(segment) > 1 and set(segment) == {_STAR}:
            regex += "(?:[^/]+/)" + ("+" if count == len(segments) else "*")
        else:
            regex += "".join(segment) + "/"
    return regex


def _strip(line: str) -> str:
    """Removes the white space around a pattern, except for an escaped space. Git would keep an indentation."""
    line = line.lstrip()
    stripped = line.rstrip()
    backslashes = len(stripped) - len(stripped.rstrip("\\"))
    return line[: len(stripped) + backslashes % 2]


class _Pattern(NamedTuple):
    regex: re.Pattern[str]
    negated: bool
    directory_only: bool


class IgnoreList:
    """The patterns of one file. ``prefix`` is the file's directory, and is empty or ends with a slash."""

    def __init__(self, lines: Iterable[str], prefix: str = "") -> None:
        self._prefix = prefix
        self._patterns: list[_Pattern] = []
        for line in map(_strip, lines):
            if not line or line.startswith("#"):
                continue
            if line.endswith("/**/"):  # As in Ray, such a pattern matches the files too.
                line = line.removesuffix("/")
            try:
                regex = _translate(line.removeprefix("!").removesuffix("/"))
            except ValueError:
                continue  # A malformed pattern matches nothing.
            self._patterns.append(_Pattern(re.compile(regex), line.startswith("!"), line.endswith("/")))

    def git_ignores(self, path: str, is_directory: bool) -> bool | None:
        """Reports whether the last pattern that matches a path leaves it out. Returns None if no pattern matches."""
        relative = path.removeprefix(self._prefix) + "/"
        for regex, negated, directory_only in reversed(self._patterns):
            if (is_directory or not directory_only) and regex.fullmatch(relative):
                return not negated
        return None

    def ray_ignores(self, path: str) -> bool:
        """Is like `git_ignores`, but a pattern with a final slash matches the contents of a directory instead."""
        relative = path.removeprefix(self._prefix)
        for regex, negated, directory_only in reversed(self._patterns):
            if regex.match(relative) if directory_only else regex.fullmatch(relative + "/"):
                return not negated
        return False


class Rules(NamedTuple):
    """Decides which entries of one directory are sent.

    An entry is sent if git or Ray would keep it. So a ``!`` pattern does all that it does in git. As in Ray,
    ``!data/keep`` also works after ``data/``, and ``!data/`` keeps everything in that directory.
    """

    stacks: dict[str, tuple[IgnoreList, ...]]
    """The lists by the name of their files, innermost first. A list overrides only the outer lists of its stack."""
    git_enters: bool = True
    ray_enters: bool = True

    def with_file(self, name: str, patterns: IgnoreList) -> Rules:
        """Adds an ignore file of the directory."""
        return self._replace(stacks=self.stacks | {name: (patterns, *self.stacks.get(name, ()))})

    def enter(self, path: str, is_directory: bool) -> Rules | None:
        """Returns None if an entry is left out, and otherwise the rules for its contents."""
        stacks = self.stacks.values()
        git_keeps = self.git_enters and not any(_git_ignores(stack, path, is_directory) for stack in stacks)
        ray_keeps = self.ray_enters and not any(each.ray_ignores(path) for stack in stacks for each in stack)
        return Rules(self.stacks, git_keeps, ray_keeps) if git_keeps or ray_keeps else None


def _git_ignores(stack: tuple[IgnoreList, ...], path: str, is_directory: bool) -> bool:
    for patterns in stack:
        if (ignored := patterns.git_ignores(path, is_directory)) is not None:
            return ignored
    return False
