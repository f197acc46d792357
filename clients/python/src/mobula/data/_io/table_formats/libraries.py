"""Helpers for using the libraries of the table formats."""

from __future__ import annotations

import importlib
import os

from mobula._library_api.extras import missing
from mobula.data._io.paths import Path


def require(function: str, module: str, extra: str) -> None:
    """Raises ModuleNotFoundError, which says what to install, unless a format's library can be imported."""
    try:
        importlib.import_module(module)
    except ModuleNotFoundError as error:
        raise missing(f"data's {function}", error, extra) from error


def location(path: Path) -> str:
    """Returns the URI of a table, or a local path that does not depend on the working directory."""
    if not isinstance(path, str | os.PathLike) or not os.fspath(path):
        raise ValueError(f"a table needs one path or URI, not {path!r}")
    text = os.fspath(path)
    if text.startswith("local://"):
        raise ValueError(f"a table must be at a path that all nodes see, so it cannot be at {text}")
    return text if "://" in text else os.path.abspath(os.path.expanduser(text))
