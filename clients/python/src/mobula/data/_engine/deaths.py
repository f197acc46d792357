"""Distinguishes unrelated worker deaths during a task from a batch that kills its worker every time.

The runtime retries a task a few times, regardless of where it dies. When those retries are used up, the stage starts
the task again. From then on, the task records its progress in the cluster's key-value table. This record is called a
trail. It says how far any attempt has come, and how many attempts have come no further. The stage gives up only when
that number of attempts reaches its limit.

The task's blocks cannot show its progress, because a small output or a write gives no block before the task ends.
"""

from __future__ import annotations

import contextlib
import json
import time
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from mobula._library_api.key_table import KeyTableError
from mobula._library_api.runtime import process, session
from mobula.data._blocks.tables import Block
from mobula.data._progress import reports
from mobula.exceptions import (
    ActorUnavailableError,
    LocalRayletDiedError,
    NodeDiedError,
    OutOfMemoryError,
    RayError,
    WorkerCrashedError,
)

DEATHS = ActorUnavailableError, LocalRayletDiedError, NodeDiedError, OutOfMemoryError, WorkerCrashedError
"""The errors of a task whose worker has died. Another worker or a restarted actor can repeat the work."""
ATTEMPTS_MAX = 4  # limits.md: dataBatchDeaths
_WRITE_GROWTH = 16
"""An attempt updates its trail when its progress has grown by a sixteenth. A million batches cost about 200 writes."""
_UNAVAILABLE = KeyTableError, RayError, TimeoutError


class Reach(NamedTuple):
    """The most input rows that any attempt has finished, and the number of attempts that have come no further."""

    rows: int = 0
    attempts: int = 0


def read(key: str) -> Reach:
    """Returns a trail. It is empty if no attempt has begun, or if the control plane is unavailable."""
    with contextlib.suppress(*_UNAVAILABLE):
        if stored := reports.key_table(session()).get(key).value:
            return Reach(*json.loads(stored)[1:])
    return Reach()


def delete(key: str) -> None:
    """Deletes a trail. If that fails, the trail is deleted later together with old reports."""
    if process.session is not None:  # An iterator may be dropped after its session has ended.
        with contextlib.suppress(*_UNAVAILABLE):
            reports.key_table(process.session).delete_nowait(key)


class Trail:
    """Records the progress of one attempt of a task. The attempt begins after ``rows`` input rows."""

    def __init__(self, key: str, rows: int) -> None:
        self._key = key
        self._rows = rows
        earlier = read(key)
        self._first = self._furthest = max(rows, earlier.rows)
        self._write(Reach(self._furthest, earlier.attempts + 1 if earlier.rows >= rows else 1))

    def _write(self, reach: Reach) -> None:
        with contextlib.suppress(*_UNAVAILABLE):
            reports.key_table(session()).put(self._key, json.dumps([round(time.time()), *reach]).encode())

    def follow(self, blocks: Iterable[Block], batch_rows: int | None) -> Iterator[Block]:
        """Yields the input one batch at a time. A batch counts as finished when the next is requested."""
        for block in blocks:
            length = batch_rows or len(block) or 1
            for start in range(0, len(block) or 1, length):
                yield (piece := block.slice(start, length))
                self._rows += len(piece)
                if self._rows > self._furthest + (self._furthest - self._first) // _WRITE_GROWTH:
                    self._furthest = self._rows
                    self._write(Reach(self._rows, 1))


class Deaths:
    """Decides for one stage whether to restart a task after the runtime has stopped retrying it."""

    def __init__(self) -> None:
        self._reaches: dict[str, Reach] = {}  # The latest value read from each trail, by its key.
        self._unexplained = 0

    def note_progress(self) -> None:
        """Records that a task has given a block or has finished."""
        self._unexplained = 0

    def may_continue(self, key: str, width: int) -> bool:
        """Reports whether to restart the task whose trail has this key.

        The stage runs up to ``width`` tasks at once.
        """
        if key not in self._reaches:
            self._reaches[key] = Reach()
            return True
        earlier, self._reaches[key] = self._reaches[key], (reach := read(key))
        if reach in (earlier, Reach()):  # The task may have been queued at an actor that another task killed.
            self._unexplained += 1
            return self._unexplained <= 2 * width
        self.note_progress()
        return reach.attempts < ATTEMPTS_MAX

    def forget(self, key: str) -> None:
        """Deletes the trail of a task, if it has one."""
        if self._reaches.pop(key, None) is not None:
            delete(key)

    def close(self) -> None:
        """Deletes all trails."""
        for key in list(self._reaches):
            self.forget(key)
