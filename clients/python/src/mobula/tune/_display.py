"""What an experiment prints.

That is one live table on a terminal or in a notebook, and elsewhere a line for each trial that ends.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import sys
import threading
import time
from collections import Counter
from collections.abc import Iterator
from typing import Any, TextIO

from mobula._library_api.display import LiveTable, in_notebook
from mobula.tune._analysis import ExperimentAnalysis
from mobula.tune._errors import headline, summary
from mobula.tune._plan import Plan
from mobula.tune._reporter import CLIReporter, ProgressReporter
from mobula.tune._text import pairs, shown, warn
from mobula.tune._trial import Trial

_REDRAW_S = 0.25
_HEARTBEAT_S = 60.0
"""Without a terminal, the running trials are listed after so long a silence."""
_ERASE_BELOW = "\x1b[J"
_NO_WRAP = "\x1b[?7l"
_WRAP = "\x1b[?7h"
_WORDS = {Trial.RUNNING: "running", Trial.PAUSED: "paused", Trial.ERROR: "failed"}


class _Screen:
    """Lines at the foot of a terminal.

    The cursor rests at their beginning, so what else is printed takes their place and is never erased.
    """

    def __init__(self, terminal: TextIO) -> None:
        self._terminal = terminal
        self._lock = threading.RLock()  # the lines of workers are printed by another thread; guards the fields below
        self._drawn = self._within_line = False

    def draw(self, lines: list[str]) -> None:
        with self._lock:
            if self._within_line or not (lines or self._drawn):
                return
            text = _NO_WRAP + "\n".join(lines) + f"\n{_WRAP}\x1b[{len(lines)}A" if lines else ""
            self._terminal.write(_ERASE_BELOW + text)
            self._terminal.flush()
            self._drawn = bool(lines)

    def write(self, stream: TextIO, text: str) -> int:
        with self._lock:
            if text:
                self.draw([])
                self._within_line = not text.endswith("\n")
            return stream.write(text)


class _Above:
    """A standard stream whose text goes above a screen's lines."""

    def __init__(self, stream: TextIO, screen: _Screen) -> None:
        self._stream = stream
        self._screen = screen

    def write(self, text: str) -> int:
        return self._screen.write(self._stream, text)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)


class Display:
    """The output of one experiment. With verbose=0 that is its failures only."""

    def __init__(self, plan: Plan, directory: str, total: int | None) -> None:
        reporter = plan.run.progress_reporter or CLIReporter()
        if not isinstance(reporter, ProgressReporter):
            raise TypeError(
                f"progress_reporter must be an instance of CLIReporter or ProgressReporter, not {reporter!r}"
            )
        reporter.setup(start_time=time.time(), total_samples=total, metric=plan.metric, mode=plan.tune.mode)
        self._reporter = reporter
        self._layout = reporter if isinstance(reporter, CLIReporter) else CLIReporter()
        self._by_reporter = type(reporter) is not CLIReporter or bool(self._layout.print_intermediate_tables)
        self._quiet = plan.run.verbose == 0
        self._directory, self._total = directory, self._layout.total_samples or total
        self._trials: list[Trial] = []
        self._screen: _Screen | None = None
        self._table = LiveTable() if in_notebook() and not (self._quiet or self._by_reporter) else None
        self._began = self._shown = time.monotonic()

    @contextlib.contextmanager
    def showing(self, trials: list[Trial]) -> Iterator[None]:
        """Shows a list of trials while it grows."""
        self._trials = trials
        self._say(f"Results go to {self._directory}")
        if self._table is not None:
            try:
                yield
            finally:
                self._draw(self._table)
                self._table.flush()
            return
        on_terminal = getattr(sys.stdout, "isatty", bool)() and os.environ.get("TERM") != "dumb"
        if (
            self._quiet
            or self._by_reporter
            or not on_terminal
            or threading.current_thread() is not threading.main_thread()
        ):
            yield
            return
        screen = self._screen = _Screen(sys.stdout)
        streams: list[Any] = [_Above(sys.stdout, screen), _Above(sys.stderr, screen)]
        self._shown = 0.0
        with contextlib.redirect_stdout(streams[0]), contextlib.redirect_stderr(streams[1]):
            try:
                yield
            finally:
                screen.draw([])

    def refresh(self) -> None:
        """Shows the present state, if it is time."""
        if self._quiet:
            return
        silent_s = time.monotonic() - self._shown
        if self._by_reporter:
            self._report(done=False)
        elif self._table and silent_s > _REDRAW_S:
            self._draw(self._table)
        elif self._screen and silent_s > _REDRAW_S:
            rows = max(1, min(self._layout.max_progress_rows, shutil.get_terminal_size().lines - 5))
            self._screen.draw([*self._layout.table(self._trials, rows), self._counts()])
            self._shown = time.monotonic()
        elif silent_s > _HEARTBEAT_S:
            running = [trial for trial in self._trials if trial.status == Trial.RUNNING][
                : self._layout.max_progress_rows
            ]
            self._say("\n".join([*(self._line(trial, "runs") for trial in running), self._counts()]))

    def retried(self, trial: Trial, error: BaseException) -> None:
        """Tells of a trial that has failed and starts again."""
        self._say(f"{shown(trial)} starts again after failure {trial.num_failures}: {headline(error)}")

    def ended(self, trial: Trial) -> None:
        """Tells of a trial that has ended."""
        if trial.error is not None:
            self._say(f"{shown(trial)} failed: {headline(trial.error)}")
        elif not (self._quiet or self._screen or self._table or self._by_reporter):
            self._say(self._line(trial, "ended"))

    def conclude(self, analysis: ExperimentAnalysis) -> None:
        """Prints the outcome, with the failures last."""
        if not self._quiet and (self._screen or self._by_reporter):
            self._report(done=True)
        if self._table is None:
            self._say(self._counts())
        if analysis.default_metric and analysis.default_mode and (best := analysis.get_best_trial()):
            self._say(self._line(best, "is the best"))
        if failures := summary(self._trials, self._layout.max_error_rows):
            warn(failures)

    def _draw(self, table: LiveTable) -> None:
        rows = self._layout._rows(self._trials, self._layout.max_progress_rows)
        hidden = len(self._trials) + 1 - len(rows)
        table.show(rows, self._counts() + f". The table leaves out {hidden}." * (hidden > 0))
        self._shown = time.monotonic()

    def _report(self, *, done: bool) -> None:
        if self._reporter.should_report(self._trials, done=done):
            self._reporter.report(self._trials, done)

    def _line(self, trial: Trial, verb: str) -> str:
        parameters = pairs(self._layout.parameters(trial))
        return (
            f"{shown(trial)}{f' ({parameters})' if parameters else ''} {verb}: "
            f"{pairs(self._layout.metrics(trial)) or 'no results'}"
        )

    def _counts(self) -> str:
        counts = Counter(trial.status for trial in self._trials)
        ended = f"{counts[Trial.TERMINATED] + counts[Trial.ERROR]}{'' if self._total is None else f' of {self._total}'}"
        others = "".join(f", {counts[status]} {word}" for status, word in _WORDS.items() if counts[status])
        return f"{ended} trials ended in {time.monotonic() - self._began:.1f} s{others}"

    def _say(self, text: str) -> None:
        if not self._quiet:
            print(text + "\n", end="", flush=True)  # in one piece: another thread prints the lines of workers
            self._shown = time.monotonic()
