"""Finds a file of the job's working_dir or py_modules on another node.

The file may have changed since the snapshot, and the node may have an unrelated file at the same path. So a task checks
the content.
"""

from __future__ import annotations

import contextlib
import filecmp
import functools
import os
import zlib
from typing import NamedTuple

from mobula._library_api.environments import AWAY, sent_directories
from mobula._library_api.runtime import gateway, process


class Identity(NamedTuple):
    """Describes a file for other nodes. ``checksum`` is None if the snapshot has no file of that name and size."""

    name: str
    size: int
    modified_ns: int
    checksum: int | None


def identify(path: str) -> Identity | None:
    """Describes a local file, unless it is outside the directories that the job has sent."""
    # If the program started its own node, there are no other nodes.
    if not process.info.get("runtime_env") or (process.node is not None and not gateway()):
        return None
    sent = sent_directories()
    if not (name := sent.name_of(path)) or not os.path.isfile(path):
        return None
    status = os.stat(path)
    copy = sent.copy_of(path)
    is_copied = copy is not None and os.path.getsize(copy) == status.st_size
    return Identity(
        name, status.st_size, status.st_mtime_ns, _checksum(path, status.st_ctime_ns) if is_copied else None
    )


def is_sent(path: str) -> bool:
    """Reports whether the job's snapshots have a local file."""
    identity = identify(path)
    return identity is not None and identity.checksum is not None


def locate(path: str, identity: Identity) -> str:
    """Returns the path of the file on this node. Raises FileNotFoundError if no file here has the same content."""
    for candidate in (
        [path] if identity.checksum is None else [path, os.path.join(sent_directories().store, identity.name)]
    ):
        with contextlib.suppress(OSError):
            status = os.stat(candidate)
            if status.st_size != identity.size:
                continue
            if identity.checksum is None:
                # Network file systems agree only on whole seconds.
                if status.st_mtime_ns // 10**9 == identity.modified_ns // 10**9:
                    return candidate
            elif (candidate, status.st_mtime_ns) == (path, identity.modified_ns) or _checksum(
                candidate, status.st_ctime_ns
            ) == identity.checksum:
                return candidate
    raise FileNotFoundError(
        f"this node does not have {path}. The file was left out of the job's working_dir, "
        "or it was written after that was sent. "
        "Put it on storage that all nodes share, or read it on the driver's node with a local:// path"
    )


def locate_unlisted(path: str) -> str:
    """Like `locate`, but for a path in a column. The file's content on the driver's node is not known.

    Raises OSError if the path could refer to two files with different contents.
    """
    copy = sent_directories().copy_of(path)
    if copy is None or not os.path.exists(path):
        return copy or path
    if (AWAY in os.environ or "MOBULA_REMOTE_DRIVER" in os.environ) and not filecmp.cmp(path, copy, shallow=False):
        raise OSError(
            f"this node's {path} differs from that in the job's working_dir: use a relative path, "
            "or leave the file out of the working_dir"
        )
    return path


@functools.lru_cache(maxsize=1 << 16)
def _checksum(path: str, _changed_ns: int) -> int:
    checksum = 0
    with open(path, "rb") as file:
        while chunk := file.read(1 << 20):
            checksum = zlib.crc32(chunk, checksum)
    return checksum
