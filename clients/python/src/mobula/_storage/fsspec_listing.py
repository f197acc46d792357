"""Lists a folder of an fsspec file system.

Arrow lists through ``isdir`` and ``find``, which hide errors, so that a folder seems empty if a request fails. ``ls``
raises them.
"""

from __future__ import annotations

import posixpath
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from pyarrow.fs import FileInfo


def list_folder(client: Any, path: str, shown_as: str) -> list[FileInfo]:
    """Returns what is directly in the folder at a path of the client. The results have paths below ``shown_as``."""
    from pyarrow import fs

    try:
        entries = client.ls(path, detail=True)
    except FileNotFoundError:
        return []
    found = []
    own_name = client._strip_protocol(path).strip("/")
    for entry in entries:
        if entry["name"].strip("/") != own_name:  # That is the empty object by which some clients mark a folder.
            kind = {"file": fs.FileType.File, "directory": fs.FileType.Directory}.get(
                entry["type"], fs.FileType.Unknown
            )
            name = posixpath.basename(entry["name"].rstrip("/"))
            size = entry["size"] if entry["type"] == "file" else None
            found.append(fs.FileInfo(posixpath.join(shown_as, name), kind, size=size, mtime=entry.get("mtime")))
    return found
