"""Lines that stay at the bottom of the terminal, such as progress bars. The output of workers goes above them."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Iterator, Sequence
from typing import TextIO

_ERASE = "\r\x1b[J"
_WRAP_OFF = "\x1b[?7l"
_WRAP_ON = "\x1b[?7h"


class Footer:
    """The lines of several owners.

    The cursor rests at their start, so erasing them cannot erase what another thread has printed.
    """

    def __init__(self) -> None:
        self._lock = threading.RLock()  # guards the rest; a finalizer may remove lines while its thread draws
        self._lines: dict[object, Sequence[str]] = {}
        self._terminal: TextIO | None = None

    def show(self, owner: object, terminal: TextIO, lines: Sequence[str]) -> None:
        """Replaces the lines of an owner."""
        with self._lock:
            self._lines[owner] = lines
            self._terminal = terminal
            self._draw()

    def remove(self, owner: object) -> None:
        """Erases the lines of an owner, if it has any."""
        if owner in self._lines:
            with self._lock:
                self._lines.pop(owner, None)
                self._draw()

    @contextlib.contextmanager
    def hidden(self) -> Iterator[None]:
        """Erases all lines while the caller prints."""
        if not self._lines:
            yield
            return
        with self._lock:
            self._write(_ERASE)
            yield
            self._draw()

    def _draw(self) -> None:
        lines = [line for some in list(self._lines.values()) for line in some]
        text = "".join(f"{line}\r\n" for line in lines)
        self._write(f"{_ERASE}{_WRAP_OFF}{text}{_WRAP_ON}\x1b[{len(lines)}A" if lines else _ERASE)

    def _write(self, text: str) -> None:
        if self._terminal is not None:
            with contextlib.suppress(OSError, ValueError):  # The terminal is closed.
                self._terminal.write(text)
                self._terminal.flush()


footer = Footer()
