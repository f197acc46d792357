"""Finds the source files of the running program, so that Serve and Data notice changed code."""

from __future__ import annotations

import ast
import functools
import hashlib
import os
import sys
import sysconfig
from collections.abc import Iterator
from pathlib import Path

from mobula import _syntax

_INSTALLED = (sysconfig.get_path("stdlib") + os.sep, os.path.dirname(os.path.dirname(__file__)) + os.sep)


def is_own(path: str) -> bool:
    """Reports whether a file belongs to the program, and not to Python, Mobula or an installed package."""
    return not (path.startswith(_INSTALLED) or {"site-packages", "dist-packages"} & set(path.split(os.sep)))


def digest_sources(package: str) -> dict[str, str]:
    """Returns digests of the application's files by their paths.

    These are the loaded modules that belong to ``package`` or are not installed. Their import statements are followed
    too, because a module that only a constructor or a method imports is not loaded yet.
    """
    pending = []
    for name, module in list(sys.modules.items()):
        path = getattr(module, "__dict__", {}).get("__file__")
        if isinstance(path, str) and (name.partition(".")[0] == package or is_own(path)):
            pending.append(path)
    roots = [str(Path(entry)) for entry in sys.path if is_own(os.path.join(entry, ""))]
    digests = {}
    followed: set[tuple[str, str]] = set()
    while pending:
        if (path := pending.pop()) not in digests and os.path.isfile(path):
            content = Path(path).read_bytes()
            digests[path] = hashlib.sha256(content).hexdigest()
            for level, name in _imports(content) if path.endswith(".py") else ():
                for base in map(str, Path(path).parents[level - 1 : level]) if level else roots:
                    if (base, name) not in followed:
                        followed.add((base, name))
                        pending += filter(is_own, _files_of(base, name))
    return digests


@functools.lru_cache(maxsize=2048)
def _imports(source: bytes) -> frozenset[tuple[int, str]]:
    """Returns the level and the dotted name of each import in a file.

    A large program takes seconds to parse, so the results are cached.
    """
    try:
        tree = _syntax.parse(source)
    except (SyntaxError, ValueError, RecursionError):  # The process that imports the file reports this.
        return frozenset()
    found: set[tuple[int, str]] = set()
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            found.update((0, alias.name) for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            found.update((node.level, f"{node.module or ''}.{alias.name}") for alias in node.names)
    return frozenset(found)


def _files_of(base: str, name: str) -> Iterator[str]:
    """Yields the paths below a directory that a dotted name can refer to. They need not exist."""
    path = "" if base == "." else base
    for part in filter(None, name.split(".")):
        path = os.path.join(path, part)
        yield f"{path}.py"
        if not os.path.isdir(path):
            return
        yield os.path.join(path, "__init__.py")
