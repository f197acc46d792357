"""The one way in which tests wait for a condition.

It needs only the standard library, so tasks and the tests on Ray can use it too.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any

SECONDS = 60.0


def eventually(
    condition: Callable[[], Any],
    what: str | Callable[[], str] = "the condition",
    seconds: float = SECONDS,
    pause: float = 0.01,
) -> Any:
    """Polls a condition, and returns its first true result. Raises AssertionError after ``seconds``.

    Args:
        what: describes the condition in the error. A function is called only after the timeout, so it can describe the
            last state.
        pause: the seconds between two polls. Raise it for a condition that is expensive.
    """
    deadline = time.monotonic() + seconds
    while not (value := condition()):
        assert time.monotonic() < deadline, f"waited {seconds:g} s for {what() if callable(what) else what}"
        time.sleep(pause)
    return value
