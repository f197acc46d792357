"""The checks and the encoding of the options ``time_limit``, ``retry_delay`` and ``retry_delay_max``."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from mobula._session.process import process

if TYPE_CHECKING:
    from mobula._gen import task_pb2

_SECONDS_MAX = 365 * 24 * 3600


def bad_time_limit(value: float | None) -> str | None:
    """Says what is wrong with a time limit, or returns None."""
    if value is None or (not isinstance(value, bool) and 0 < value <= _SECONDS_MAX):
        return None
    return f"time_limit must be None or a positive number of seconds, at most 365 days, not {value!r}."


def bad_retry_delay(value: float | None) -> str | None:
    """Says what is wrong with a retry delay, or returns None."""
    if value is None or (not isinstance(value, bool) and 0 <= value <= _SECONDS_MAX):
        return None
    return f"retry_delay must be a number of seconds from 0 to 365 days, not {value!r}."


def bad_retry_delay_max(value: float | None) -> str | None:
    """Says what is wrong with the limit of a backoff, or returns None."""
    return (
        None
        if bad_retry_delay(value) is None
        else f"retry_delay_max must be a number of seconds from 0 to 365 days, not {value!r}."
    )


def fill_durations(out: task_pb2.Options, options: Mapping[str, Any]) -> None:
    """Writes the options into a ``task_pb2.Options``.

    Raises ValueError if the node of the open session would ignore them.
    """
    limit = options.get("time_limit")
    delay = options.get("retry_delay")
    if (limit or delay) and process.session is not None and not process.session.time_options:
        raise ValueError("The node has an earlier version, which has no time limits and retry delays. Upgrade it.")
    if limit is not None:
        out.time_limit_ns = max(1, round(limit * 1e9))
    if delay is not None:
        out.retry_delay_ns = round(delay * 1e9)
    if most := options.get("retry_delay_max"):
        if process.session is not None and not process.session.retry_backoff:
            raise ValueError(
                "The node has an earlier version, whose retries cannot back off. Upgrade it, or remove retry_delay_max."
            )
        out.retry_delay_max_ns = max(1, round(most * 1e9))
