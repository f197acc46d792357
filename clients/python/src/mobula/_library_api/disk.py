"""Makes local files survive a power cut."""

from __future__ import annotations

import errno
import fcntl
import os
from collections.abc import Iterable


def sync(paths: Iterable[str]) -> None:
    """Waits until local files or folders are on their disk."""
    for path in paths:
        descriptor = os.open(path, os.O_RDONLY)
        try:
            _flush(descriptor)
        except OSError as error:
            if error.errno not in (errno.EINVAL, errno.ENOTSUP):  # Some network file systems cannot sync a folder.
                raise
        finally:
            os.close(descriptor)


def _flush(descriptor: int) -> None:
    # On macOS, fsync leaves the data in the drive's cache. Network file systems refuse the full flush.
    if (full := getattr(fcntl, "F_FULLFSYNC", None)) is not None:
        try:
            fcntl.fcntl(descriptor, full)
            return
        except OSError as error:
            if error.errno not in (errno.EINVAL, errno.ENOTSUP, errno.ENOTTY):
                raise
    os.fsync(descriptor)


def sync_folders(paths: Iterable[str], top: str = "/") -> None:
    """Waits until the names of local files, and those of their folders below ``top``, are on their disk."""
    folders: set[str] = set()
    for path in paths:
        while path != top and (path := os.path.dirname(path)) not in folders:
            folders.add(path)
    sync(folder for folder in folders if os.access(folder, os.R_OK | os.W_OK))
