"""Finds the source files of the running program, so that Serve and Data notice changed code."""

from __future__ import annotations

import ast
import hashlib
import os
import sys
import sysconfig
import warnings
from collections.abc import Iterator
from pathlib import Path

_INSTALLED = (sysconfig.get_path("stdlib") + os.sep, os.path.dirname(os.path.dirname(__file__)) + os.sep)


def is_own(path: str) -> bool:
    """Reports whether a file belongs to the program, and not to Python, Mobula or an installed package."""
    return not (path.startswith(_INSTALLED) or {"site-packages", "dist-packages"} & set(path.split(os.sep)))


def digest_sources(package: str) -> dict[str, str]:
    """Returns digests of the application's files by their paths.

    These are the loaded modules that belong to ``package`` or are not installed. Their import statements are followed too, because a module that
    only a constructor or a method imports is not loaded yet.
    """
    pending = []
    for name, module in list(sys.modules.items()):
        path = getattr(module, "__dict__", {}).get("__file__")
        if isinstance(path, str) and (name.partition(".")[0] == package or is_own(path)):
            pending.append(path)
    roots = [Path(entry) for entry in sys.path if is_own(os.path.join(entry, ""))]
    digests = {}
    while pending:
        if (path := pending.pop()) not in digests and os.path.isfile(path):
            content = Path(path).read_bytes()
            digests[path] = hashlib.sha256(content).hexdigest()
            if path.endswith(".py"):
                pending += filter(is_own, map(str, _imported_files(Path(path), content, roots)))
    return digests


def _imported_files(file: Path, source: bytes, roots: list[Path]) -> Iterator[Path]:
    """Yields the paths that the import statements of a file can refer to, whether or not they exist."""
    try:
        with warnings.catch_warnings(action="ignore"):
            tree = ast.parse(source)
    except (SyntaxError, ValueError, RecursionError):  # The process that imports the file reports this.
        return
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            bases, names = roots, [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            bases = list(file.parents[node.level - 1 : node.level]) if node.level else roots
            names = [f"{node.module or ''}.{alias.name}" for alias in node.names]
        else:
            continue
        for base in bases:
            for name in names:
                path = base
                for part in filter(None, name.split(".")):
                    yield path / f"{part}.py"
                    path /= part
                    yield path / "__init__.py"
