"""Chooses the folders whose listings find many paths with fewer requests than asking for each path."""

from __future__ import annotations

import posixpath
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, TypeAlias, TypeVar

if TYPE_CHECKING:
    from pyarrow.fs import FileInfo

_Item = TypeVar("_Item")
Lister: TypeAlias = Callable[[Sequence[str]], "list[list[FileInfo]]"]
"""Returns what is directly in each of some folders."""

LISTED_FROM = 256
"""For so many paths in one folder, the folder is listed.

A request lists 1,000 names, but the folder may have far more than are wanted.
"""
_SAMPLE_FOLDERS = 8
_ENTRIES_PER_PATH_MAX = 10
"""Listing 1,000 names takes about as long as asking for 100 paths concurrently."""


def evenly(items: Sequence[_Item], count: int) -> list[_Item]:
    """Returns at most so many items at even distances, with the first and the last."""
    return list(items) if len(items) <= count else [items[at * (len(items) - 1) // (count - 1)] for at in range(count)]


def trees_to_list(paths: Sequence[str], list_folders: Lister) -> list[str]:
    """Returns folders that have many of the paths below them, and little else.

    Arrow cannot stop a listing, so their sizes are estimated first.
    """
    if len(paths) < LISTED_FROM:
        return []
    top = posixpath.commonprefix(list(paths)).rpartition("/")[0]
    if top and _has_little_else(top, paths, list_folders):
        return [top]
    branches: dict[str, list[str]] = {}
    for path in paths:
        name, slash, _ = path[len(top) + 1 :].partition("/")
        if slash:
            branches.setdefault(path[: len(top) + 1] + name, []).append(path)
    return [tree for branch in branches.values() for tree in trees_to_list(branch, list_folders)]


def _has_little_else(top: str, paths: Sequence[str], list_folders: Lister) -> bool:
    """Estimates the entries below a folder from a few folders of each level.

    It lists only folders that lead to the paths.
    """
    wanted: set[str] = set()
    for path in paths:
        while len(path := path.rpartition("/")[0]) > len(top) and path not in wanted:
            wanted.add(path)
    level = [top]
    folders_in_level = 1.0
    entries = 0.0
    while level:
        listings = list_folders(evenly(level, _SAMPLE_FOLDERS))
        scale = folders_in_level / len(listings)
        entries += scale * sum(map(len, listings))
        below = [info.path for listed in listings for info in listed if not info.is_file]
        level = [folder for folder in below if folder in wanted]
        folders_in_level = scale * len(below)
        # Many folders side by side are partitions, which resemble each other. One of a few folders may be of any size.
        if len(level) < min(len(below), _SAMPLE_FOLDERS) or not 0 < entries <= _ENTRIES_PER_PATH_MAX * len(paths):
            return False
    return True
