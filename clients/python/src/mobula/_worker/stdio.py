"""Standard streams of a worker: input is empty, lines go out whole, and say which task or actor wrote them."""

from __future__ import annotations

import io
import os
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Any

MARK = b"\x1e\x1emobula-source "
"""Begins a line that names who writes what follows on the stream, until the next such line: the name, and after a
separator the task's id.
"""

_SEPARATOR = b"\x1f"


class _Output(io.FileIO):
    """A descriptor to which a line that names the writer is written whenever the writer has changed."""

    def __init__(self, fd: int, source: Callable[[], tuple[str, bytes]]) -> None:
        super().__init__(fd, "wb", closefd=False)
        self._source = source
        self._own = os.fstat(fd)
        self._announced = ("", b"")
        self._at_line_start = True

    def write(self, data: bytes) -> int | None:  # type: ignore[override]
        mark = self._mark()
        written = self._write_after(mark, data) if mark else super().write(data)
        if written:
            self._at_line_start = bytes(data[written - 1 : written]) == b"\n"
        return written

    def announce(self) -> None:
        """Says who writes, for what others are about to write to the descriptor."""
        mark = self._mark()
        if mark:
            self._write_after(mark, b"")

    def _mark(self) -> bytes:
        """Returns the line that names the writer.

        It returns nothing if the writer is known, a line has begun or the task has redirected the descriptor.
        """
        source = self._source()
        if (
            source == self._announced
            or not self._at_line_start
            or not os.path.samestat(os.fstat(self.fileno()), self._own)
        ):
            return b""
        self._announced = source
        name, task = source
        label = name.replace("\n", " ").encode(errors="replace")[:200]
        return MARK + label + (_SEPARATOR + task.hex().encode() if task else b"") + b"\n"

    def _write_after(self, mark: bytes, data: bytes) -> int | None:
        """Writes a mark, which must go out whole, and data; returns how much of the data was written."""
        written = super().write(mark + data)
        if written is None:
            return None
        while written < len(mark):
            written += os.write(self.fileno(), mark[written:])
        return written - len(mark)


class _Dirty:
    """Whether something was written to the standard streams since they were last flushed."""

    __slots__ = ("streams", "value")

    def __init__(self) -> None:
        self.value = True
        self.streams: tuple[Any, Any] | None = None  # those that say so when they are written to


_dirty = _Dirty()


class _Bytes(io.BufferedWriter):
    """Notes that it was written to."""

    def write(self, data: Any, /) -> int:
        _dirty.value = True
        return super().write(data)


class _Text(io.TextIOWrapper):
    """Notes that it was written to."""

    def write(self, s: str, /) -> int:
        _dirty.value = True
        return super().write(s)


def _move_log_handlers(old: object, new: _Text) -> None:
    """Gives the new stream to the log handlers that preloaded packages have created.

    Their lines then name the task too.
    """
    for reference in getattr(sys.modules.get("logging"), "_handlerList", ()):
        handler = reference()
        if old is not None and handler is not None and vars(handler).get("stream") is old:
            handler.stream = new


def install(source: Callable[[], tuple[str, bytes]]) -> Callable[[], None]:
    """Replaces the standard streams of this process.

    ``source`` says who writes: its name, and the id of its task or nothing.

    Returns what is to be called before something else writes to the descriptors.
    """
    sys.stdin = open(os.devnull, encoding="utf-8")
    sys.__stdin__ = sys.stdin  # type: ignore[misc]
    outputs = []
    for name, fd in (("stdout", 1), ("stderr", 2)):
        old = getattr(sys, name)
        if old is not None:
            old.flush()
        output = _Output(fd, source)
        outputs.append(output)
        raw = _Bytes(output)  # type: ignore[arg-type]
        errors = "backslashreplace" if fd == 2 else "surrogateescape"
        stream = _Text(raw, encoding="utf-8", errors=errors, line_buffering=True)
        _move_log_handlers(old, stream)
        setattr(sys, name, stream)
        setattr(sys, f"__{name}__", stream)
    _dirty.streams = sys.stdout, sys.stderr

    def announce() -> None:
        for output in outputs:
            with suppress(OSError, ValueError):
                output.announce()

    return announce


def flush() -> None:
    """Writes what the streams have not written; a stream that is closed or broken has nothing more to say."""
    if not _dirty.value and _dirty.streams == (sys.stdout, sys.stderr):
        return
    _dirty.value = False
    try:
        sys.stdout.flush()
    except (OSError, ValueError, AttributeError):
        pass
    try:
        sys.stderr.flush()
    except (OSError, ValueError, AttributeError):
        pass
