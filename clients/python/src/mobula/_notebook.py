"""Tables in the output of a notebook's cell."""

from __future__ import annotations

import contextlib
import html
import importlib
import sys
from collections.abc import Sequence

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
