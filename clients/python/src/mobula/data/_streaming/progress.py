"""The rate and the lag of a stream."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass

_WINDOW_S = 10.0


@dataclass(frozen=True, slots=True)
class Progress:
    """The figures of a stream's latest run. For a stream of files, each file counts as one message.

    Attributes:
        batch_id: the id of the latest committed batch, also of an earlier run, or None if there is none.
        messages: how many messages this run has committed.
        messages_per_s: the rate of committed messages over about the last ten seconds.
        lag: how many messages were not committed, of those that the source had when it was last asked.
        batch_s: how long the latest batch took, from its start to its commit.
        errored_rows: how many rows this run has left out because they failed.
    """

    batch_id: int | None = None
    messages: int = 0
    messages_per_s: float = 0.0
    lag: int = 0
    batch_s: float = 0.0
    errored_rows: int = 0


class Rate:
    """Measures how fast a count grows. It keeps at most one sample for each second of its window."""

    def __init__(self, now: float) -> None:
        self._samples = deque([(now, 0)])

    def update(self, now: float, count: int) -> float:
        """Records the count, and returns its growth per second."""
        while len(self._samples) > 1 and self._samples[1][0] <= now - _WINDOW_S:
            self._samples.popleft()
        if now >= self._samples[-1][0] + 1:
            self._samples.append((now, count))
        since, earlier = self._samples[0]
        return (count - earlier) / (now - since) if now > since else 0.0
