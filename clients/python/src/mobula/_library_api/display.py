"""Shows progress to the user.

`footer` keeps lines at the bottom of a terminal. If the program is `in_notebook`, a `LiveTable` does that in its cell.
"""

from __future__ import annotations

import os
import threading
import time

from mobula._notebook import Rows, display, in_notebook, render
from mobula._program.footer import footer

__all__ = ["LiveTable", "footer", "in_notebook"]

_REDRAW_S = 0.5


class LiveTable:
    """A table that is redrawn in place, at most twice a second. The cell's other output stays."""

    def __init__(self) -> None:
        self._id = os.urandom(16).hex()
        self._lock = threading.RLock()  # guards the fields below
        self._wanted: tuple[Rows, str] | None = None
        self._drawn: tuple[Rows, str] | None = None
        self._due = 0.0
        self._timer: threading.Timer | None = None

    def show(self, rows: Rows, note: str) -> None:
        """Draws the table now, or else when it is time."""
        with self._lock:
            self._wanted = rows, note
            if (wait_s := self._due - time.monotonic()) <= 0:
                self.flush()
            elif self._timer is None:
                self._timer = threading.Timer(wait_s, self.flush)
                self._timer.start()

    def flush(self) -> None:
        """Draws the latest table now."""
        with self._lock:
            if self._timer is not None:
                self._timer.cancel()
            if self._wanted is not None and self._wanted != self._drawn:
                display(render(*self._wanted), display_id=self._id, update=self._drawn is not None)
            self._drawn = self._wanted
            self._due = time.monotonic() + _REDRAW_S
            self._timer = None
