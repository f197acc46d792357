"""Publishes and shows the progress of a run."""

from __future__ import annotations

import contextlib
import contextvars
import itertools
import os
import threading
import time
from collections.abc import Iterator, Sequence

from mobula._library_api.runtime import process, session, successor
from mobula._library_api.status import data as data_status
from mobula._library_api.status.data import StageStatus
from mobula._library_api.status.publisher import StatusPublisher
from mobula.data._engine.stats import StageStats
from mobula.data._engine.task import Step
from mobula.data._progress import displays
from mobula.data._progress.reports import Inbox
from mobula.data._progress.tracker import Forecast, Tracker

_DELAY_S = 1.0
"""A run that finishes sooner shows nothing."""
_INTERVAL_S = 0.5


class Monitor:
    """The progress of one run. Its thread starts with the first stage, and exits when the run or its session closes.

    Attributes:
        name: the dataset's label.
        planned: the names of the plan's operators that run tasks, inputs first.
        last_node: the node whose stage stands for the whole run. It is None if the run has phases, whose lengths cannot
            be compared.
    """

    def __init__(self, is_shown: bool, *, is_published: bool = True) -> None:
        self.name: str | None = None
        self.planned: Sequence[str] = ()
        self.last_node: object = None
        self._has_failed = False
        self._session = session()
        self._began_at = time.monotonic()
        self._trackers: list[Tracker] = []
        self._by_node: dict[object, Tracker] = {}
        self._prefix = f"{os.urandom(8).hex()}/"
        self._numbers = itertools.count()
        self._inbox = Inbox(self._session, self._prefix)
        self._status = StatusPublisher("data", self._describe if is_published else dict, rows="operators")
        self._closed = threading.Event()
        self._lock = threading.RLock()  # guards the display; a finalizer may close the run on the thread that draws
        self._display = displays.choose() if is_shown else None
        self._is_paused = False

    def track(self, stats: StageStats, steps: Sequence[Step], forecast: Forecast) -> Tracker:
        """Returns the tracker of a new stage."""
        if not self._trackers:
            with contextlib.suppress(RuntimeError):  # No thread can be started.
                # The context tells a notebook which cell the output belongs to.
                threading.Thread(
                    target=contextvars.copy_context().run, args=(self._watch,), name="mobula-data-progress", daemon=True
                ).start()
        self._trackers.append(tracker := Tracker(stats, steps, forecast))
        if forecast.node is not None:
            self._by_node[forecast.node] = tracker
        return tracker

    def tracker_of(self, node: object) -> Tracker | None:
        """Returns the tracker of the latest stage that gives the rows of a node."""
        return self._by_node.get(node)

    def new_key(self) -> str:
        """Returns the key for the reports of a task."""
        return f"{self._prefix}{next(self._numbers)}"

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        """Leaves the terminal to the program while the block runs."""
        with self._lock:
            self._is_paused = True
            if self._display is not None:
                self._display.hide()
        try:
            yield
        finally:
            self._is_paused = False

    def fail(self) -> None:
        """Takes note that the stages that close from now on are not done."""
        self._has_failed = True

    def close(self, error: BaseException | None) -> None:
        """Publishes and shows the final figures."""
        self._closed.set()
        self.planned = ()
        self._has_failed = error is not None
        self._status.finish(error)
        self._inbox.close()
        with self._lock, contextlib.suppress(Exception):  # Showing progress must never fail the run.
            display, self._display = self._display, None
            if display is not None:
                display.close(self._stages())
        # The plan holds blocks, which must not wait for the garbage collector.
        self._trackers = []
        self._by_node = {}
        self.last_node = None

    def _stages(self) -> list[StageStatus]:
        """Returns the stages that have begun in that order, and then those that wait."""
        trackers = self._trackers.copy()
        begun = sorted((tracker for tracker in trackers if tracker.began_at), key=lambda tracker: tracker.began_at or 0)
        waiting = [tracker for tracker in reversed(trackers) if tracker not in begun]  # A stage starts its inputs.
        return [
            *(tracker.status(self._has_failed) for tracker in begun),
            *(StageStatus(name, 0) for name in _without_stage(self.planned, [tracker.name for tracker in trackers])),
            *(tracker.status(self._has_failed) for tracker in waiting),
        ]

    def _describe(self) -> dict[str, object]:
        last = self._by_node.get(self.last_node)
        return data_status.describe(
            self.name,
            self._stages(),
            last.status(self._has_failed) if last else None,
            time.monotonic() - self._began_at,
        )

    def _running(self) -> set[str]:
        return {key for tracker in self._trackers.copy() for key in tracker.running()}

    def _watch(self) -> None:
        pause_s = _DELAY_S
        while not self._closed.wait(pause_s) and process.session is successor(self._session):
            pause_s = _INTERVAL_S
            # While the control plane is unavailable, the figures are those of whole blocks.
            with contextlib.suppress(Exception):
                self._receive()
            self._status.poll()
            with self._lock, contextlib.suppress(Exception):
                if self._display is not None:
                    self._display.show(self._stages(), self._is_paused)

    def _receive(self) -> None:
        if self._running():
            reports = self._inbox.read(self._running)
            for tracker in self._trackers.copy():
                tracker.receive(reports)


def _without_stage(operators: Sequence[str], stages: Sequence[str]) -> list[str]:
    """Returns the operators that are in none of the stages. The name of a stage joins those of its operators."""
    unmatched = "|".join(f"->{name}->" for name in stages)
    missing: list[int] = []
    for at, name in sorted(enumerate(operators), key=lambda each: -len(each[1])):
        if f"->{name}->" in unmatched:
            unmatched = unmatched.replace(f"->{name}->", "->|->", 1)
        elif name:
            missing.append(at)
    return [operators[at] for at in sorted(missing)]
