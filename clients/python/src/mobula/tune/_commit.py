"""Stores the progress of an experiment in an order that lets the driver be killed at any moment.

A commit writes the snapshot, then the pending lines of the journal, then uploads both if the storage is remote. Only
then does it delete the checkpoints that num_to_keep has no room for, so the stored journal always names a checkpoint
that exists.

While an adaptive experiment runs one trial at a time, it takes a snapshot with every change of the journal and at no
other time. Searcher and scheduler are then restored to the very point from which the trial goes on, and the search
continues as if it had not been interrupted. When trials run side by side their order is a matter of timing anyway.
Snapshots are then periodic, and one is added for each suggestion of a searcher.
"""

from __future__ import annotations

from collections.abc import Callable

from mobula.air import Checkpoint
from mobula.air._workspace import Workspace
from mobula.tune import _journal, _snapshot
from mobula.tune._assignment import is_numbered
from mobula.tune._text import warn

_UPLOADED_LAST = (_snapshot.FILE, _journal.FILE)


class Committer:
    """Decides when the snapshot and the journal are written and uploaded."""

    def __init__(self, workspace: Workspace, journal: _journal.Journal, snapshots: _snapshot.Snapshots) -> None:
        self._workspace = workspace
        self._journal = journal
        self._snapshots = snapshots
        self._stored = journal.size  # how much of the journal is in the storage
        self.surplus: list[Checkpoint] = []
        """Checkpoints that are deleted by the next commit that reaches the storage."""

    def commit(self, unfinished: Callable[[], _snapshot.Unfinished], *, exact: bool, snapshot: bool = False) -> None:
        """Stores what has happened. With snapshot, it takes one in any case."""
        journal = self._journal
        if snapshot or (journal.pending if exact else self._snapshots.due):
            self._snapshots.save(unfinished(), self._stored, journal.since(self._stored))
        journal.flush()
        if not self._workspace.location.remote:
            self._mark_stored()
            return
        # A trial may use a name of its own choice again, so a checkpoint with such a name must be deleted before the
        # trial goes on.
        urgent = not all(is_numbered(checkpoint.location.name) for checkpoint in self.surplus)
        if urgent or self._workspace.due(important=journal.size > self._stored):
            self.try_upload()
            self.surplus = [checkpoint for checkpoint in self.surplus if is_numbered(checkpoint.location.name)]

    def try_upload(self) -> None:
        """Uploads what has been written, if the storage can be reached."""
        if self._workspace.try_upload(_UPLOADED_LAST):
            self._mark_stored()

    def finish(self) -> None:
        """Uploads for the last time. Raises OSError."""
        self._workspace.finish(_UPLOADED_LAST)
        self._mark_stored()

    def _mark_stored(self) -> None:
        self._stored = self._journal.size
        while self.surplus and not self._journal.pending:
            location = self.surplus.pop().location
            try:
                location.delete()
            except Exception as e:  # a file system that is written in Python raises the errors of its own client
                warn(f"the checkpoint {location} is no longer needed, but cannot be deleted: {e}")
