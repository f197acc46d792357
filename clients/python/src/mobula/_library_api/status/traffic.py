"""Counts the requests of deployments for the dashboard.

Proxies and routers count the requests that they send, so that refused requests and the time in their queues count too.
Each reports its latest samples to the controller. A report replaces the sender's earlier samples of the same steps, so
it may be repeated or lost. services/serve/traffic.go is the proxy's side.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Collection, Mapping
from typing import NamedTuple, TypedDict

from mobula._library_api.status.last_error import LastError

STEP_S = 5
"""The time that one sample covers. Step n begins at the Unix time n * STEP_S."""
STEPS_KEPT = 120
REPORT_EVERY_S = 1.0
_STEPS_REPORTED = 4
_BUCKETS_PER_DOUBLING = 8
"""The middle of a bucket is within 4.5 % of its latencies."""


class Sample(TypedDict):
    """The requests of one sender to one deployment during one step."""

    requests: int  # that have finished
    errors: int
    queued: int  # the greatest length of the queue
    latency: dict[int, int]  # counts by bucket; bucket b begins at 2 ** (b / _BUCKETS_PER_DOUBLING) microseconds


Report = Mapping[str, Mapping[int, Sample]]
"""Samples by deployment key and step. In a report that came as JSON, the steps and the buckets are strings."""


class Meter:
    """The latest samples of one router. The router's lock guards it."""

    def __init__(self) -> None:
        self._steps: dict[int, Sample] = {}

    def add(self, now: float, seconds: float, *, failed: bool) -> None:
        """Counts a finished request."""
        sample = self._at(now)
        bucket = int(_BUCKETS_PER_DOUBLING * math.log2(max(1, seconds * 1e6)))
        sample["requests"] += 1
        sample["errors"] += failed
        sample["latency"][bucket] = sample["latency"].get(bucket, 0) + 1

    def note_queue(self, now: float, length: int) -> None:
        """Records the length of the queue."""
        if length:
            sample = self._at(now)
            sample["queued"] = max(sample["queued"], length)

    def recent(self, now: float) -> dict[int, Sample]:
        """Returns copies of the samples to report."""
        return {
            step: {**s, "latency": dict(s["latency"])}
            for step, s in self._steps.items()
            if step > now // STEP_S - _STEPS_REPORTED
        }

    def _at(self, now: float) -> Sample:
        if (step := int(now // STEP_S)) not in self._steps:
            self._steps = {**self.recent(now), step: Sample(requests=0, errors=0, queued=0, latency={})}
        return self._steps[step]


class Point(NamedTuple):
    """The sum of all senders during one step."""

    requests: int = 0
    errors: int = 0
    queued: int = 0
    p50_ms: float | None = None
    p95_ms: float | None = None
    p99_ms: float | None = None


def _add_up(samples: Collection[Sample]) -> Point:
    latency: Counter[int] = Counter()
    for sample in samples:
        latency.update({int(bucket): count for bucket, count in sample["latency"].items()})
    counts = sum(s["requests"] for s in samples), sum(s["errors"] for s in samples), sum(s["queued"] for s in samples)
    return Point(*counts, _percentile_ms(latency, 50), _percentile_ms(latency, 95), _percentile_ms(latency, 99))


def middle_ms(bucket: int) -> float:
    """Returns the latency in the middle of a bucket."""
    return math.pow(2, (bucket + 0.5) / _BUCKETS_PER_DOUBLING) / 1000


def _percentile_ms(latency: Counter[int], percent: int) -> float | None:
    rank = math.ceil(latency.total() * percent / 100)
    for bucket in sorted(latency):
        if (rank := rank - latency[bucket]) <= 0:
            return float(f"{middle_ms(bucket):.3g}")
    return None


class Total(NamedTuple):
    """The requests of a deployment since the controller has started."""

    requests: int = 0
    errors: int = 0
    failed_at: int = 0  # the Unix time at which the step of the latest error has begun


class History:
    """The controller's record of the last ten minutes, and its totals. It is only in memory."""

    def __init__(self, now: float) -> None:
        self._first = int(now // STEP_S)
        # of the last minute, by deployment key and step, and then by sender
        self._samples: dict[tuple[str, int], dict[str, Sample]] = {}
        self._changed: set[tuple[str, int]] = set()
        self._points: dict[str, dict[int, Point]] = {}  # by deployment key and step
        self._heard: dict[str, float] = {}  # when each sender has last reported
        self.errors: dict[str, LastError] = {}  # by deployment key
        self.totals: dict[str, Total] = {}  # by deployment key

    def note(self, sender: str, report: Report, now: float) -> None:
        """Records a report. It ignores samples that are more than a minute from the present."""
        self._heard[sender] = now
        for key, samples in report.items():
            for step, sample in samples.items():
                if _is_open(int(step), now):
                    self._samples.setdefault((key, int(step)), {})[sender] = sample
                    self._changed.add((key, int(step)))

    def is_reporting(self, sender: str) -> bool:
        """Reports whether a sender has had traffic a moment ago."""
        return sender in self._heard

    def update(self, keys: Collection[str], now: float) -> range:
        """Adds up the new samples, and forgets old steps and other deployments.

        Returns the steps that all senders should have reported.
        """
        for key, step in self._changed:
            self._set_point(key, step, _add_up(self._samples[key, step].values()))
        self._changed.clear()
        self.totals = {key: total for key, total in self.totals.items() if key in keys}
        end = int((now - 2 * REPORT_EVERY_S) // STEP_S)
        self._points = {
            key: {step: p for step, p in self._points.get(key, {}).items() if step >= end - STEPS_KEPT} for key in keys
        }
        self._samples = {at: samples for at, samples in self._samples.items() if at[0] in keys and _is_open(at[1], now)}
        self.errors = {
            key: error
            for key, error in self.errors.items()
            if key in keys and now - error["time"] < STEPS_KEPT * STEP_S
        }
        self._heard = {sender: at for sender, at in self._heard.items() if now - at < STEP_S}
        return range(max(self._first, end - STEPS_KEPT), end)

    def _set_point(self, key: str, step: int, point: Point) -> None:
        points = self._points.setdefault(key, {})
        before, points[step] = points.get(step, Point()), point
        total = self.totals.get(key, Total())
        self.totals[key] = Total(
            total.requests + point.requests - before.requests,
            total.errors + point.errors - before.errors,
            max(total.failed_at, step * STEP_S if point.errors else 0),
        )

    def points(self, key: str, steps: range) -> list[Point]:
        """Returns a point for each step, or none if the deployment has had no traffic during these steps."""
        points = self._points.get(key, {})
        return [points.get(step, Point()) for step in steps] if any(step in steps for step in points) else []


def _is_open(step: int, now: float) -> bool:
    return abs(now - step * STEP_S) < 60
