"""Files that are replaced atomically, survive a power cut, and have a version and a checksum.

A file has a line with the name and the version of the format, a line with the SHA-256 of the rest, a line of JSON, and any further bytes.
"""

from __future__ import annotations

import contextlib
import errno
import hashlib
import json
import os
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

from mobula.data.checkpoint import CheckpointCorruptError, CheckpointError

if TYPE_CHECKING:
    from pyarrow.fs import FileSystem

FORMAT_VERSION = 1
_FORMAT_NAME = b"mobula-data-checkpoint"
_ATOMIC_UPLOADS = ("s3", "gcs")


def sync(paths: Iterable[str]) -> None:
    """Waits until local files or folders are on their disk."""
    for path in paths:
        descriptor = os.open(path, os.O_RDONLY)
        try:
            os.fsync(descriptor)
        except OSError as error:
            if error.errno not in (errno.EINVAL, errno.ENOTSUP):  # Some network file systems cannot sync a folder.
                raise
        finally:
            os.close(descriptor)


def sync_folders(paths: Iterable[str], top: str = "/") -> None:
    """Waits until the names of local files, and those of their folders below ``top``, are on their disk."""
    folders: set[str] = set()
    for path in paths:
        while path != top and (path := os.path.dirname(path)) not in folders:
            folders.add(path)
    sync(folder for folder in folders if os.access(folder, os.R_OK | os.W_OK))


def corrupt(path: str, problem: str) -> CheckpointCorruptError:
    """Returns the error for a file on which a checkpoint relies."""
    return CheckpointCorruptError(
        f"the checkpoint is damaged: {path} {problem}. Restore the file, or start again with a new checkpoint_path and an empty destination"
    )


class Folder:
    """A folder of such files."""

    def __init__(self, filesystem: FileSystem, path: str) -> None:
        self._filesystem, self.path = filesystem, path
        self._is_local = filesystem.type_name == "local"

    def child(self, name: str) -> Folder:
        """Returns a folder in this folder, which need not exist."""
        return Folder(self._filesystem, f"{self.path}/{name}")

    def names(self) -> list[str]:
        """Returns the sorted names of the files and folders."""
        from pyarrow import fs

        return sorted(info.base_name for info in self._filesystem.get_file_info(fs.FileSelector(self.path, allow_not_found=True)))

    def has(self, name: str) -> bool:
        """Reports whether a file exists."""
        return bool(self._filesystem.get_file_info(f"{self.path}/{name}").is_file)

    def create(self) -> None:
        """Creates the folder, unless it exists."""
        if self._filesystem.type_name not in _ATOMIC_UPLOADS:
            self._filesystem.create_dir(self.path)
        if self._is_local:
            sync_folders([self.path])

    def read(self, name: str) -> tuple[Any, bytes]:
        """Returns the JSON value and the further bytes of a file. Raises CheckpointError if it is missing, corrupt or of a later version."""
        path = f"{self.path}/{name}"
        try:
            with self._filesystem.open_input_stream(path) as stream:
                heading, _, rest = stream.read().partition(b"\n")
        except FileNotFoundError:
            raise corrupt(path, "is missing") from None
        if (version := heading.removeprefix(_FORMAT_NAME + b" ")).isdigit() and len(version) < 10 and int(version) > FORMAT_VERSION:
            raise CheckpointError(f"{path} has format {int(version)}, but this version of Mobula reads only format {FORMAT_VERSION}: upgrade Mobula")
        checksum, _, body = rest.partition(b"\n")
        if heading != b"%s %d" % (_FORMAT_NAME, FORMAT_VERSION) or checksum != hashlib.sha256(body).hexdigest().encode():
            raise corrupt(path, "is truncated or corrupt")
        text, _, data = body.partition(b"\n")
        return json.loads(text), data

    def write(self, name: str, value: object, data: bytes = b"") -> None:
        """Creates or replaces a file."""
        body, path = json.dumps(value).encode() + b"\n" + data, f"{self.path}/{name}"
        written = path if self._filesystem.type_name in _ATOMIC_UPLOADS else f"{path}.{os.urandom(4).hex()}.tmp"
        with self._filesystem.open_output_stream(written) as stream:
            stream.write(b"%s %d\n%s\n%s" % (_FORMAT_NAME, FORMAT_VERSION, hashlib.sha256(body).hexdigest().encode(), body))
        if self._is_local:
            sync([written])
        if written != path:
            self._filesystem.move(written, path)
        if self._is_local:
            sync([self.path])

    def delete(self, last: str) -> None:
        """Deletes the folder. The file ``last`` exists as long as any other does."""
        for name in self.names():
            if name != last:
                self._filesystem.delete_file(f"{self.path}/{name}")
        if self._is_local:
            sync([self.path])
        self._filesystem.delete_file(f"{self.path}/{last}")
        with contextlib.suppress(OSError):  # An object store has no empty folders.
            self._filesystem.delete_dir(self.path)
