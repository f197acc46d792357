"""Tables in the output of a notebook's cell."""

from __future__ import annotations

import contextlib
import html
import importlib
import os
import sys
import threading
import time
from collections.abc import Sequence

_REDRAW_S = 0.5

Rows = Sequence[Sequence[str]]
"""The text of a table's cells. The first row has the titles."""


def in_notebook() -> bool:
    """Reports whether this process is the kernel of a notebook."""
    shell = getattr(sys.modules.get("IPython"), "get_ipython", lambda: None)()
    return getattr(shell, "kernel", None) is not None


def render(rows: Rows, note: str, link: str = "") -> dict[str, str]:
    """Returns a table, a note and a link after the note, as HTML and as plain text.

    No text is read as markup or as a formula.
    """
    cells = (
        "".join(f"<{'td' if i else 'th'}>{html.escape(cell)}</{'td' if i else 'th'}>" for cell in row)
        for i, row in enumerate(rows)
    )
    table = "".join(f"<tr>{row}</tr>" for row in cells)
    anchor = (
        link
        and f' <a href="{html.escape(link)}" target="_blank" rel="noopener">{html.escape(link.partition("#")[0])}</a>'
    )
    return {
        "text/html": (
            f'<div class="tex2jax_ignore mathjax_ignore"><table>{table}</table><p>{html.escape(note)}{anchor}</p></div>'
        ),
        "text/plain": "\n".join([*("\t".join(row) for row in rows), f"{note} {link}".strip()]),
    }


def display(content: dict[str, str], **options: object) -> None:
    """Shows the result of `render` in the running cell."""
    with contextlib.suppress(Exception):  # A display must never fail the work that it describes.
        importlib.import_module("IPython.display").display(content, raw=True, **options)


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
