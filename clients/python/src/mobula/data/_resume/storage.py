"""Files that are replaced atomically, survive a power cut, and have a version and a checksum.

A file has a line with the name and the version of the format, a line with the SHA-256 of the rest, a line of JSON, and
any further bytes.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
from typing import Any

from mobula._library_api import whole_files
from mobula._library_api.disk import sync, sync_folders
from mobula._library_api.storage import Store
from mobula.data.checkpoint import CheckpointCorruptError, CheckpointError

FORMAT_VERSION = 2
"""Format 2 adds `Fingerprint.rules`."""
_FORMAT_NAME = b"mobula-data-checkpoint"
_HEADINGS = [b"%s %d" % (_FORMAT_NAME, version) for version in range(1, FORMAT_VERSION + 1)]


def corrupt(path: str, problem: str) -> CheckpointCorruptError:
    """Returns the error for a file on which a checkpoint relies."""
    return CheckpointCorruptError(
        f"the checkpoint is damaged: {path} {problem}. Restore the file, "
        "or start again with a new checkpoint_path and an empty destination"
    )


class Folder:
    """A folder of such files."""

    def __init__(self, store: Store, path: str) -> None:
        self._store = store
        self.path = path

    def child(self, name: str) -> Folder:
        """Returns a folder in this folder, which need not exist."""
        return Folder(self._store, f"{self.path}/{name}")

    def names(self) -> list[str]:
        """Returns the sorted names of the files and folders."""
        return [info.base_name for info in self._store.listing(self.path) if not whole_files.is_spare(info.base_name)]

    def has(self, name: str) -> bool:
        """Reports whether a file exists."""
        return bool(self._store.info(f"{self.path}/{name}").is_file)

    def create(self) -> None:
        """Creates the folder, unless it exists."""
        if self._store.service not in ("s3", "gcs"):
            self._store.make_folder(self.path)
        if self._store.is_local:
            sync_folders([self.path])

    def read(self, name: str) -> tuple[Any, bytes]:
        """Returns the JSON value and the further bytes of a file.

        Raises CheckpointError if it is missing, corrupt or of a later version.
        """
        path = f"{self.path}/{name}"
        try:
            heading, _, rest = whole_files.read(self._store, path).partition(b"\n")
        except FileNotFoundError:
            raise corrupt(path, "is missing") from None
        if (
            (version := heading.removeprefix(_FORMAT_NAME + b" ")).isdigit()
            and len(version) < 10
            and int(version) > FORMAT_VERSION
        ):
            raise CheckpointError(
                f"{path} has format {int(version)}, but this version of Mobula reads formats up to {FORMAT_VERSION}: "
                "upgrade Mobula"
            )
        checksum, _, body = rest.partition(b"\n")
        if heading not in _HEADINGS or checksum != hashlib.sha256(body).hexdigest().encode():
            raise corrupt(path, "is truncated or corrupt")
        text, _, data = body.partition(b"\n")
        return json.loads(text), data

    def write(self, name: str, value: object, data: bytes = b"") -> None:
        """Creates or replaces a file."""
        body = json.dumps(value).encode() + b"\n" + data
        path = f"{self.path}/{name}"
        whole_files.write(
            self._store,
            path,
            b"%s %d\n%s\n%s" % (_FORMAT_NAME, FORMAT_VERSION, hashlib.sha256(body).hexdigest().encode(), body),
        )

    def delete(self, last: str) -> None:
        """Deletes the folder. The file ``last`` exists as long as any other does."""
        for name in self.names():
            if name != last:
                whole_files.delete(self._store, f"{self.path}/{name}")
        if self._store.is_local:
            sync([self.path])
        whole_files.delete(self._store, f"{self.path}/{last}")
        with contextlib.suppress(OSError):  # An object store has no empty folders.
            self._store.delete_folder(self.path)
