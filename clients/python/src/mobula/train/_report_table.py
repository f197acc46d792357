"""The latest reports of a run, as a live table in a notebook."""

from __future__ import annotations

import itertools
import time
from collections import deque

from mobula._library_api.display import LiveTable
from mobula._library_api.status.curves import numbers_of
from mobula.air._metrics import Metrics

_ROWS_MAX = 10
_COLUMNS_MAX = 8


class ReportTable:
    """Shows the numbers that rank 0 has reported last."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._began = time.monotonic()
        self._table = LiveTable()
        self._rows: deque[tuple[int, float, dict[str, float]]] = deque(maxlen=_ROWS_MAX)

    def add(self, number: int, metrics: Metrics) -> None:
        """Adds a report."""
        self._rows.append(
            (number, time.monotonic() - self._began, dict(itertools.islice(numbers_of(metrics).items(), _COLUMNS_MAX)))
        )
        names = list({name: None for _, _, values in self._rows for name in values})
        rows = [
            [str(n), f"{seconds:.1f}", *(_text(values.get(name, "")) for name in names)]
            for n, seconds, values in self._rows
        ]
        self._table.show([["report", "seconds", *names], *rows], f"The latest reports of {self._name}")

    def close(self) -> None:
        """Draws the last report."""
        self._table.flush()


def _text(value: object) -> str:
    return f"{value:.6g}" if isinstance(value, float) else str(value)
