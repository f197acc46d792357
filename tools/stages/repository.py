"""Asks git about the checkout in the current directory."""

from __future__ import annotations

import os
import subprocess


class GitError(Exception):
    """git could not answer."""


def _git(*arguments: str) -> str:
    done = subprocess.run(["git", "--no-optional-locks", *arguments], capture_output=True, text=True, errors="replace")
    if done.returncode:
        raise GitError(done.stderr.strip().partition("\n")[0])
    return done.stdout


def resolve(revision: str) -> str:
    """Returns the full name of a commit."""
    try:
        return _git("rev-parse", "--verify", "--end-of-options", f"{revision}^{{commit}}").strip()
    except GitError:
        raise GitError(f"git knows no commit {revision!r}") from None


def changed_paths(revision: str) -> list[str]:
    """Returns the paths in which the working tree differs from a commit.

    They include untracked files and both paths of a moved file.
    """
    tracked = _git("diff", "--name-only", "--no-renames", "-z", resolve(revision), "--")
    untracked = _git("ls-files", "--others", "--exclude-standard", "-z")
    return sorted(set(f"{tracked}{untracked}".split("\0")) - {""})


def text_at(commit: str, path: str) -> str:
    """Returns the text of a file in a commit. It is empty if the commit has no such file."""
    return _git("show", f"{commit}:{path}") if _git("ls-tree", commit, "--", path) else ""


def files() -> list[str]:
    """Returns the files of the working tree that git does not ignore."""
    listed = set(_git("ls-files", "--cached", "--others", "--exclude-standard", "-z").split("\0"))
    return sorted(path for path in listed if os.path.islink(path) or os.path.isfile(path))
