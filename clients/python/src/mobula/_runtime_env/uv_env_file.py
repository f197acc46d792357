"""Finds the variables that ``uv run --env-file`` has given to the driver.

Only the names are read from the files. The values are the driver's own, so they are exactly what uv has made of them.
"""

from __future__ import annotations

import os
import re
import warnings
from pathlib import Path

from mobula._runtime_env import uv_command

_LINE = re.compile(
    r"""
    [ \t]* (?: (?:export[ \t]+)? ([A-Za-z_][\w.]*) [ \t]*= )?
    (?: '[^']*' | "(?:\\.|[^"\\])*" | \\. | (?<![^\s])\#[^\n]* | [^\n] )*+
    """,
    re.VERBOSE | re.DOTALL | re.ASCII,
)
"""A line, with the name that it sets. A value in quotes may have several lines, and a comment may have one quote."""

_OF_THE_DRIVER = re.compile(
    r"HOME|LOGNAME|PATH|PWD|SHELL|TMPDIR|USER|VIRTUAL_ENV|RAY_ADDRESS|(MOBULA|RAY_AUTH|UV)_.*|.*_VISIBLE_DEVICES"
)
"""The variables that describe the driver's machine, or its connection to the cluster."""


def variables() -> dict[str, str]:
    """Returns the variables that the workers get. It warns of a file that it cannot read."""
    found: dict[str, str] = {}
    for file in dict.fromkeys(file for each in uv_command.invocations() for file in _files(each)):
        try:
            if not file.is_file():  # uv has emptied a pipe, and a second reader might wait for ever.
                raise OSError("it is not a regular file")
            text = file.read_text(encoding="utf-8-sig", errors="replace")
        except OSError as e:
            warnings.warn(
                f"Workers do not get the variables of the env file {file}, which cannot be read again: {e}. "
                "Put them into the env_vars of the runtime environment.",
                stacklevel=2,
            )
            continue
        found |= {name: os.environ[name] for name in names(text) if name in os.environ}
    return {name: value for name, value in found.items() if not _OF_THE_DRIVER.fullmatch(name)}


def names(text: str) -> list[str]:
    """Returns the names of the variables that an env file sets."""
    return [line[1] for line in _LINE.finditer(text) if line[1]]


def _files(invocation: uv_command.Invocation) -> list[Path]:
    if "--no-env-file" in dict(invocation.options) or uv_command.is_set("UV_NO_ENV_FILE"):
        return []
    given = [value for name, value in invocation.options if name == "--env-file" and value]
    # Spaces separate several files, unless a backslash precedes them.
    words = re.findall(r"(?:\\.|\S)+", " ".join(given) or os.environ.get("UV_ENV_FILE", ""))
    return [Path(invocation.directory, re.sub(r"\\(.)", r"\1", word)) for word in words]
