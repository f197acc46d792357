"""Keeps Ctrl-C from being lost.

Python discards a KeyboardInterrupt that is raised in a finaliser, and every import runs one.
"""

from __future__ import annotations

import functools
import sys
import threading
from collections.abc import Callable
from typing import ParamSpec, TypeVar

P = ParamSpec("P")
T = TypeVar("T")


def raise_if_discarded(function: Callable[P, T]) -> Callable[P, T]:
    """Makes a function raise KeyboardInterrupt at the end of a call in which Python has discarded one.

    It installs no handler for SIGINT, because that would remove the handler of a native library.
    """

    @functools.wraps(function)
    def call(*args: P.args, **kwargs: P.kwargs) -> T:
        if threading.current_thread() is not threading.main_thread():
            return function(*args, **kwargs)
        previous = sys.unraisablehook
        discarded = False
        active = True

        def note(report: sys.UnraisableHookArgs) -> None:
            nonlocal discarded
            if active and report.exc_type is KeyboardInterrupt:
                discarded = True
            else:
                previous(report)

        try:
            sys.unraisablehook = note
            return function(*args, **kwargs)
        finally:
            active = False  # A hook that was installed during the call may call this hook later.
            if sys.unraisablehook is note:
                sys.unraisablehook = previous
            if discarded:
                raise KeyboardInterrupt

    return call
