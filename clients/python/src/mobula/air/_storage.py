"""Where results are written."""

from __future__ import annotations

import os
import tempfile
from typing import TypeAlias

from mobula._library_api.storage import redact

StrPath: TypeAlias = str | os.PathLike[str]


def local_path(path: StrPath) -> str:
    """Returns the absolute form of a path or a file:// URI. Raises ValueError for any other URI."""
    text = os.fspath(path).removeprefix("file://").removeprefix("local://")
    if "://" in text:
        raise ValueError(
            f"{redact(text)} is not a directory on this machine: use Checkpoint(uri).as_directory() to get a local copy"
        )
    return os.path.abspath(os.path.expanduser(text))


def writable_directory(path: str) -> str:
    """Makes the directory if it is missing, and returns it.

    Raises an OSError that names storage_path if no file can be written there.
    """
    try:
        os.makedirs(path, exist_ok=True)
        tempfile.TemporaryFile(dir=path).close()
    except OSError as e:
        raise type(e)(
            e.errno, f"results cannot be written to {path} ({e.strerror}): choose another storage_path"
        ) from None
    return path


def write_whole(path: str, data: bytes) -> None:
    """Replaces a file atomically. It has the old content or the new, even if the program is killed meanwhile."""
    partial = f"{path}.partial"
    with open(partial, "wb") as file:
        file.write(data)
    os.replace(partial, path)
