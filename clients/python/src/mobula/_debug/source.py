"""Finds the source of code that was sent by value. Such code names a file of the driver's machine."""

from __future__ import annotations

import linecache

from mobula._runtime_env import copies


def find(filename: str) -> str:
    """Returns the text of a source file, or "" if there is none.

    If this node has only a copy of the file, pdb shows the copy from now on.
    """
    text = "".join(linecache.getlines(filename))
    if not text and (copy := copies.current().copy_of(filename)):
        text = "".join(linecache.getlines(copy))
        provide(filename, text)
    return text


def provide(filename: str, text: str) -> None:
    """Makes pdb and tracebacks show a text as the content of a file."""
    linecache.cache[filename] = (
        len(text),
        None,
        [f"{line}\n" for line in text.removesuffix("\n").split("\n")],
        filename,
    )
