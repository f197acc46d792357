"""Keeps Ctrl-C from being lost. Python discards a KeyboardInterrupt that is raised in a finaliser, and every import runs one."""

from __future__ import annotations

import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def raise_if_discarded() -> Iterator[None]:
    """Raises KeyboardInterrupt at the end of a block in which Python has discarded one.

    It installs no handler for SIGINT, because that would remove the handler of a native library.
    """
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    previous, discarded, active = sys.unraisablehook, False, True

    def note(report: sys.UnraisableHookArgs) -> None:
        nonlocal discarded
        if active and report.exc_type is KeyboardInterrupt:
            discarded = True
        else:
            previous(report)

    try:
        sys.unraisablehook = note
        yield
    finally:
        active = False  # A hook that was installed in the block may call this hook later.
        if sys.unraisablehook is note:
            sys.unraisablehook = previous
        if discarded:
            raise KeyboardInterrupt
