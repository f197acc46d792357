"""The latest exception of a deployment's requests."""

from __future__ import annotations

import time
import traceback
from types import TracebackType
from typing import TypedDict

from mobula.exceptions import RayTaskError

_SUMMARY_MAX = 300
_TRACEBACK_MAX = 1500
_FRAMEWORKS = ("mobula", "ray", "starlette", "fastapi", "asyncio", "anyio", "contextlib", "concurrent")


class LastError(TypedDict):
    """An exception as a replica reports it."""

    time: float  # in Unix seconds
    summary: str
    traceback: str


def describe(error: BaseException, trace: TracebackType | None) -> LastError:
    """Returns the beginning of an exception's message, and the end of its stack without the frames of frameworks."""
    frames = [
        entry
        for entry in traceback.walk_tb(trace)
        if str(entry[0].f_globals.get("__name__")).split(".")[0] not in _FRAMEWORKS
    ]
    stack = "".join(traceback.StackSummary.extract(iter(frames)).format()).rstrip()
    while isinstance(error, RayTaskError):
        error = error.cause
    summary = "".join(traceback.format_exception_only(error)).strip()
    return LastError(
        time=time.time(),
        summary=summary if len(summary) <= _SUMMARY_MAX else summary[:_SUMMARY_MAX] + "…",
        traceback=stack if len(stack) <= _TRACEBACK_MAX else "…" + stack[-_TRACEBACK_MAX:],
    )
