"""Publishes the rate and the lag of a stream, as metrics and for the dashboard."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import threading
from collections import defaultdict

from mobula._library_api.status.publisher import StatusPublisher
from mobula.data._streaming.progress import Progress
from mobula.util.metrics import Counter, Gauge

_TAG = "stream"
_TAG_LENGTH_MAX = 200


class _Metrics:
    """The metrics of this process's streams. The gauges have a series only for the names of running streams."""

    def __init__(self) -> None:
        self._messages = Counter("data_stream_messages", "Messages that a stream has committed.", (_TAG,))
        self._rate = Gauge("data_stream_messages_per_second", "The recent rate of committed messages.", (_TAG,))
        self._lag = Gauge("data_stream_lag", "Messages of the source that are not committed.", (_TAG,))
        self._lock = threading.Lock()  # guards _running
        self._running: dict[object, tuple[str, Progress]] = {}

    def update(self, run: object, name: str, progress: Progress) -> None:
        with self._lock:
            _, earlier = self._running.get(run, (name, Progress()))
            self._running[run] = name, progress
            self._set_gauges()
        if progress.messages > earlier.messages:
            self._messages.inc(progress.messages - earlier.messages, {_TAG: name})

    def remove(self, run: object) -> None:
        with self._lock:
            self._running.pop(run, None)
            self._set_gauges()

    def _set_gauges(self) -> None:
        rates: dict[tuple[str, ...], float] = defaultdict(float)
        lags: dict[tuple[str, ...], float] = defaultdict(float)
        for name, progress in self._running.values():
            rates[name,] += progress.messages_per_s
            lags[name,] += progress.lag
        self._rate._replace(rates.items())
        self._lag._replace(lags.items())


_metrics = functools.cache(_Metrics)


class Reporter:
    """Reports one run of a stream, in one status document. No method raises an exception or waits for the node."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._progress = Progress()
        self._status = StatusPublisher("data", self._describe)

    def update(self, progress: Progress) -> None:
        """Takes the latest figures."""
        self._progress = progress
        self._status.changed()
        with contextlib.suppress(ValueError):  # The counter has reached its limit of series.
            _metrics().update(self, self._name[:_TAG_LENGTH_MAX], progress)

    def close(self, error: BaseException | None) -> None:
        """Publishes the final figures, and removes the stream's gauges."""
        self._status.finish(error)
        _metrics().remove(self)

    def _describe(self) -> dict[str, object]:
        return {"name": self._name, "stream": dataclasses.asdict(self._progress)}
