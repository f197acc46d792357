"""The local directory in which a driver writes the small files of a run."""

from __future__ import annotations

import math
import os
import shutil
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from mobula.air._config import SyncConfig
from mobula.air._location import Location

_SHARE = 0.2
"""Uploads that are not urgent take at most this fraction of the driver's time."""
_SETTLED_NS = 50_000_000
"""A file that was written this recently may change again without getting a new modification time."""


class Workspace:
    """The directory in which the driver writes a run's files.

    For local storage, it is the run's own directory. For remote storage, it is a temporary directory whose changed
    files are uploaded, because object stores cannot append to logs. Checkpoints do not pass through this directory.
    Workers write them directly to the storage.
    """

    def __init__(self, location: Location, sync: SyncConfig | None) -> None:
        self.location = location
        self.directory = tempfile.mkdtemp(prefix="mobula_run_") if location.remote else location.path
        self._period_s = (sync or SyncConfig()).sync_period
        # The size and modification time of each file when it was uploaded.
        self._uploaded: dict[str, tuple[int, int] | None] = {}
        self._uploaded_at = -math.inf
        self._idle_s = 0.0
        self._failing = False
        self.checkpoint_names: set[str] = set()
        """Directories of these names are not uploaded.

        A program may write its checkpoints here, and they must not replace the stored ones.
        """

    def download(self, relative: str, wanted: Callable[[str], bool]) -> None:
        """Fetches the wanted files of one directory of the run."""
        if not self.location.remote:
            return
        os.makedirs(os.path.join(self.directory, relative), exist_ok=True)
        for name, size in (self.location / relative).entries().items():
            if size is not None and wanted(name):
                Path(self.directory, relative, name).write_bytes((self.location / relative / name).read())

    def remove(self, relative: str) -> None:
        """Deletes a file here and in the storage."""
        Path(self.directory, relative).unlink(missing_ok=True)
        (self.location / relative).delete()

    def due(self, *, important: bool) -> bool:
        """Reports whether it is time to upload.

        An upload is due soon after an important change, and otherwise every sync_period seconds.
        """
        return time.monotonic() - self._uploaded_at >= (
            self._idle_s if important else max(self._idle_s, self._period_s)
        )

    def upload(self, last: Sequence[str] = ()) -> None:
        """Uploads the files that have changed. The files named in ``last`` are uploaded last, in that order."""
        if not self.location.remote:
            return
        began = time.monotonic()
        try:
            names = [
                os.path.relpath(os.path.join(parent, name), self.directory)
                for parent, _, files in os.walk(self.directory)
                for name in files
            ]
            names = [name for name in names if name.partition(os.sep)[0] not in self.checkpoint_names]
            for name in sorted(names, key=lambda name: last.index(name) if name in last else -1):
                self._upload_file(name)
        finally:
            self._uploaded_at = time.monotonic()
            self._idle_s = (self._uploaded_at - began) * (1 / _SHARE - 1)

    def try_upload(self, last: Sequence[str] = ()) -> bool:
        """Uploads, and reports whether that succeeded.

        A run continues during an outage of its storage, and the user is told about the outage once.
        """
        try:
            self.upload(last)
        except Exception as e:  # A file system that is written in Python raises the errors of its own client.
            if not self._failing:
                print(
                    f"mobula: results cannot be uploaded to {self.location} ({e}); they are in {self.directory}",
                    file=sys.stderr,
                    flush=True,
                )
            self._failing, self._idle_s = True, max(self._idle_s, 1.0)
            return False
        self._failing = False
        return True

    def _upload_file(self, name: str) -> None:
        path = Path(self.directory, name)
        now = time.time_ns()
        try:
            status = path.stat()
            version = status.st_size, status.st_mtime_ns
            if self._uploaded.get(name) == version:
                return
            data = path.read_bytes()
        except FileNotFoundError:  # A callback has deleted the file, or it is a broken link.
            return
        if name not in self._uploaded or self._failing:
            (self.location / name).parent.make()
        (self.location / name).write(data)
        self._uploaded[name] = version if now - status.st_mtime_ns > _SETTLED_NS else None

    def finish(self, last: Sequence[str] = ()) -> None:
        """Uploads for the last time. Raises an OSError that says where the files are if that fails."""
        try:
            self.upload(last)
        except Exception as e:  # As in try_upload, the file system may raise any error.
            self._failing = True
            raise OSError(f"results cannot be uploaded to {self.location} ({e}); they are in {self.directory}") from e
        self._failing = False

    def close(self) -> None:
        """Deletes the temporary directory, unless it has files that could not be uploaded."""
        if self.location.remote and not self._failing:
            shutil.rmtree(self.directory, ignore_errors=True)
