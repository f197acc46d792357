"""Parses Python source on any thread."""

from __future__ import annotations

import ast
import os
import threading
import warnings

_TRIES = 8
_lock = threading.RLock()


def parse(source: str | bytes) -> ast.Module:
    """Is ``ast.parse`` without warnings.

    Before Python 3.13, ``ast.parse`` raises SystemError if another thread parses meanwhile, which a finalizer can
    allow. The lock keeps Mobula's threads apart, also in ``catch_warnings``. The further tries are for the threads of
    the program.
    """
    with _lock, warnings.catch_warnings(action="ignore", category=SyntaxWarning):
        warnings.filterwarnings("ignore", "invalid (octal )?escape sequence", DeprecationWarning)
        for _ in range(_TRIES - 1):
            try:
                return ast.parse(source)
            except SystemError:
                continue
        return ast.parse(source)


def _after_fork() -> None:
    global _lock
    _lock = threading.RLock()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
