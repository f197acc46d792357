"""The progress bar of a run: one line on the terminal, which is erased whenever the program may print."""

from __future__ import annotations

import os
import time
from collections.abc import Sequence
from typing import TextIO

from mobula.data._engine.stats import StageStats

INTERVAL_S = 0.2
_DELAY_S = 1.0
"""A run that ends sooner shows nothing."""
_BAR_WIDTH = 20
_ERASE = "\r\x1b[K"


class ProgressBar:
    """Shows how far the running stages have come."""

    def __init__(self, terminal: TextIO) -> None:
        self._terminal = terminal
        self._began = time.monotonic()
        self._drawn_at: float | None = None  # None while the line is empty

    @classmethod
    def on(cls, output: TextIO | None) -> ProgressBar | None:
        """Returns a bar if the output is a terminal that can erase a line."""
        return cls(output) if output is not None and output.isatty() and os.environ.get("TERM") != "dumb" else None

    def draw(self, stages: Sequence[StageStats]) -> None:
        """Updates the line. The bar is that of the first stage whose number of tasks is known, and the rows are those of the last stage."""
        now = time.monotonic()
        if not stages or now - self._began < _DELAY_S or (self._drawn_at is not None and now - self._drawn_at < INTERVAL_S):
            return
        tasks = f"{stages[-1].tasks_ended:,} tasks"
        for stage in stages:
            if stage.tasks_planned:
                filled = _BAR_WIDTH * stage.tasks_ended // stage.tasks_planned
                tasks = f"[{'#' * filled:-<{_BAR_WIDTH}}] {stage.tasks_ended:,}/{stage.tasks_planned:,} tasks"
                break
        line = f"{tasks}, {stages[-1].rows:,} rows, {now - self._began:.0f} s: {stages[-1].name}"
        self._write(line[: self._width() - 1])
        self._drawn_at = now

    def erase(self) -> None:
        """Removes the line."""
        if self._drawn_at is not None:
            self._drawn_at = None
            self._write("")

    def _width(self) -> int:
        try:
            return os.get_terminal_size(self._terminal.fileno()).columns or 80
        except OSError:
            return 80

    def _write(self, line: str) -> None:
        self._terminal.write(_ERASE + line)
        self._terminal.flush()
