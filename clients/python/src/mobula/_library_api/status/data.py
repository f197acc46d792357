"""The progress of a Data run as it is shown, for Mobula's Data and for Ray's."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import NamedTuple

ESTIMATED_SHARE_MAX = 0.99
"""An estimate never says that unfinished work is done."""
_SAMPLE_GROWTH = 1.02
"""Keeps 35 samples for each doubling of the elapsed time."""


class StageStatus(NamedTuple):
    """The progress of one stage.

    A figure is None if it is unknown. ``estimated`` applies to ``share`` and ``total_rows``.
    """

    name: str
    rows: int
    bytes: int = 0
    blocks: int = 0
    running: int = 0
    rows_per_s: float | None = None
    total_rows: int | None = None
    share: float | None = None
    estimated: bool = False
    remaining_s: float | None = None
    done: bool = False


class Pace:
    """Measures the rate of some work over the later half of its time, so that a slow start soon stops counting.

    Not safe for concurrent use.
    """

    def __init__(self) -> None:
        # the elapsed time, and the amount that was done
        self._samples: deque[tuple[float, float]] = deque([(0.0, 0.0)])

    def rate(self, done: float, elapsed_s: float) -> float | None:
        """Returns the amount per second, or None if nothing is done.

        If that half shows no progress, the rate is that of the whole time.
        """
        samples = self._samples
        if elapsed_s > samples[-1][0] * _SAMPLE_GROWTH:
            samples.append((elapsed_s, done))
        while len(samples) > 1 and samples[1][0] <= elapsed_s / 2:
            samples.popleft()
        since_s, before = samples[0] if 0 < samples[0][1] < done else (0.0, 0.0)
        return (done - before) / (elapsed_s - since_s) if done > 0 and elapsed_s > since_s else None

    def remaining_s(self, share: float | None, elapsed_s: float, first_share: float = 0.0) -> float | None:
        """Returns the time that the rest takes, if the work began at ``first_share``."""
        if share is None or share >= 1:
            return None
        rate = self.rate(share - first_share, elapsed_s)
        return (1 - share) / rate if rate else None


def describe(
    name: str | None, stages: Sequence[StageStatus], whole: StageStatus | None, elapsed_s: float
) -> dict[str, object]:
    """Returns the fields of a status document.

    ``whole`` is the stage that stands for the run. A run without stages has no document.
    """
    if not stages:
        return {}
    fields: dict[str, object] = {"name": name or " -> ".join(stage.name for stage in stages), "elapsed_s": elapsed_s}
    if whole is not None:
        fields |= {"share": whole.share, "estimated": whole.estimated, "remaining_s": whole.remaining_s}
    return _known(fields) | {"operators": [_known(stage._asdict()) for stage in stages]}


def _known(fields: dict[str, object]) -> dict[str, object]:
    return {name: value for name, value in fields.items() if value is not None}
