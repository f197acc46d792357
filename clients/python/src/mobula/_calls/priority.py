"""The checks of the priorities of jobs, tasks and actors."""

from __future__ import annotations

import os

from mobula._session.process import process

_RANGE = range(-9, 10)


def bad_priority(value: object) -> str | None:
    """Says what is wrong with a priority, or returns None. None stands for the default."""
    if value is None or (isinstance(value, int) and not isinstance(value, bool) and value in _RANGE):
        return None
    return f"priority must be an integer from -9 to 9, not {value!r}."


def job_priority(given: int | None) -> int:
    """Returns the priority of a new job: the argument, or else MOBULA_PRIORITY, or else 0.

    Raises ValueError if it is invalid.
    """
    if wrong := bad_priority(given):
        raise ValueError(wrong)
    if given is not None:
        return given
    text = os.environ.get("MOBULA_PRIORITY") or "0"
    if text.removeprefix("+") not in map(str, _RANGE):
        raise ValueError(f"MOBULA_PRIORITY must be an integer from -9 to 9, not {text!r}.")
    return int(text)


def check_node_applies(priority: int) -> None:
    """Raises ValueError if the node of the open session would ignore a priority."""
    if priority and process.session is not None and not process.session.priorities:
        raise ValueError("The node has an earlier version, which has no priorities. Upgrade it.")
