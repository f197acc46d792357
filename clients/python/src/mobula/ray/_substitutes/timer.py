"""Ray's ``ray.util.timer``."""

from __future__ import annotations

import time
from collections import deque


class _Timer:
    """Measures ``with`` blocks, and averages the latest durations and amounts of work. It is not thread-safe."""

    def __init__(self, window_size: int = 10) -> None:
        self._samples: deque[float] = deque(maxlen=window_size)
        self._units_processed: deque[float] = deque(maxlen=window_size)
        self._start_time: float | None = None
        self._total_time = 0.0
        self.count = 0

    def __enter__(self) -> None:
        if self._start_time is not None:
            raise RuntimeError("the timer is already running: use one timer for each nested block")
        self._start_time = time.perf_counter()

    def __exit__(self, *error: object) -> None:
        started, self._start_time = self._start_time, None
        if started is not None:
            self.push(time.perf_counter() - started)

    def push(self, time_delta: float) -> None:
        """Records a duration in seconds."""
        self.count += 1
        self._total_time += time_delta
        self._samples.append(time_delta)

    def push_units_processed(self, n: float) -> None:
        """Records an amount of work."""
        self._units_processed.append(n)

    def has_units_processed(self) -> bool:
        """Reports whether an amount was recorded."""
        return bool(self._units_processed)

    @property
    def mean(self) -> float:
        """The mean duration, or 0."""
        return _ratio(sum(self._samples), len(self._samples))

    @property
    def mean_units_processed(self) -> float:
        """The mean amount, or 0."""
        return _ratio(sum(self._units_processed), len(self._units_processed))

    @property
    def mean_throughput(self) -> float:
        """The amount per second, or 0."""
        return _ratio(sum(self._units_processed), sum(self._samples))


def _ratio(total: float, divisor: float) -> float:
    return total / divisor if divisor else 0.0
