"""Keeps a remote file in the temporary directory while it is written, if that directory has room for it."""

from __future__ import annotations

import contextlib
import io
import shutil
import tempfile
from collections.abc import Callable
from typing import IO, Any

_CHUNK_BYTES = 8 << 20


def has_room(more_bytes: int, own_bytes: int = 0) -> bool:
    """Reports whether a temporary file may grow. It may take half of the room, because other programs need some too."""
    try:
        free_bytes = shutil.disk_usage(tempfile.gettempdir()).free
    except OSError:  # There is no temporary directory that can be written.
        return False
    return own_bytes + more_bytes <= free_bytes - more_bytes


class Collector(io.RawIOBase):
    """Collects what is written in a temporary file. If the room runs out, it writes everything to a stream instead.

    Attributes:
        file: the temporary file. It is None before the first write, and once there is a stream.
        stream: the result of ``open_stream``, or None if there has been enough room.
    """

    def __init__(self, open_stream: Callable[[], Any], closer: contextlib.ExitStack) -> None:
        self._open_stream = open_stream
        self._closer = closer  # It closes the file and the stream, which the caller needs after `close`.
        self.file: IO[bytes] | None = None
        self.stream: Any = None

    def writable(self) -> bool:
        return True

    def write(self, data: Any) -> int:
        if self.stream is None and (written := self._collect(data)):
            return written
        stream = self._start_stream() if self.stream is None else self.stream
        stream.write(bytes(data))  # The caller reuses its buffer, and an upload may keep what it is given.
        return len(data)

    def _collect(self, data: Any) -> int:
        """Returns how many bytes the temporary file has taken."""
        if not has_room(len(data), self.file.tell() if self.file else 0):
            return 0
        try:
            self.file = self.file or self._closer.enter_context(tempfile.TemporaryFile(buffering=0))
            return self.file.write(data)
        except OSError:  # A quota is reached, or another program has filled the disk.
            return 0

    def _start_stream(self) -> Any:
        self.stream = self._closer.enter_context(self._open_stream())
        if self.file is not None:
            self.file.seek(0)
            shutil.copyfileobj(self.file, self.stream, _CHUNK_BYTES)
            self.file.close()
            self.file = None
        return self.stream
