"""Runs the commands of a release."""

from __future__ import annotations

import os
import shlex
import subprocess
from collections.abc import Mapping
from pathlib import Path


class ReleaseError(Exception):
    """The release cannot be built. The message says why."""


def run(*command: str | Path, cwd: Path, env: Mapping[str, str] | None = None) -> str:
    """Runs a command with additional variables, and returns its standard output.

    Raises ReleaseError with all of its output if it fails.
    """
    words = [str(word) for word in command]
    try:
        done = subprocess.run(
            words, cwd=cwd, env={**os.environ, **(env or {})}, capture_output=True, text=True, check=False
        )
    except OSError as error:
        raise ReleaseError(f"run {words[0]}: {error.strerror}") from error
    if done.returncode != 0:
        raise ReleaseError(f"{shlex.join(words)} exited with status {done.returncode}:\n{done.stdout}{done.stderr}")
    return done.stdout
