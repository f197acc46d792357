"""The arithmetic of Serve's autoscaler, which is compiled into Ray's core.

A series is a step function: a value holds until the next.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Protocol


class Point(Protocol):
    """A value, and the time in seconds from which it holds."""

    timestamp: float
    value: float


def total(series: Sequence[Sequence[Point]]) -> list[tuple[float, float]]:
    """Returns the steps of the sum of several series, at most one in 10 ms."""
    current = [0.0] * len(series)
    steps: dict[float, float] = {}
    for point, index in sorted(
        ((point, index) for index, one in enumerate(series) for point in one), key=lambda event: event[0].timestamp
    ):
        current[index] = point.value
        steps[round(point.timestamp, 2)] = sum(current)
    return list(steps.items())


def average(series: Sequence[Point], start: float, end: float, last_window_s: float) -> float | None:
    """Returns the mean over a window, or None if that is empty.

    Infinite bounds mean the first point, and last_window_s after the last.
    """
    if not series:
        return None
    start = series[0].timestamp if math.isinf(start) else start
    end = series[-1].timestamp + last_window_s if math.isinf(end) else end
    if end <= start:
        return None
    ends = [*(point.timestamp for point in series[1:]), end]
    area = sum(
        point.value * max(0.0, min(until, end) - max(point.timestamp, start))
        for point, until in zip(series, ends, strict=True)
    )
    return area / (end - start)
