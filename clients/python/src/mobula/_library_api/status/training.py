"""The status document of a Train run."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from mobula._library_api.status.curves import Curves, numbers_of
from mobula._library_api.status.publisher import Document, StatusPublisher, Verbatim

if TYPE_CHECKING:
    from mobula import ActorHandle

_ACTORS_MAX = 64


class TrainingStatus:
    """Publishes what a run has reported so far. Its owner finishes ``publisher``."""

    def __init__(self, name: str | None, path: str | None, workers: int | None) -> None:
        # It is replaced, because another thread may read it.
        self._fields: Document = {"name": name, "path": path, "workers": workers}
        self._curves = Curves()
        self.failures = self.reports = 0
        self.publisher = StatusPublisher("train", self._describe)

    def note_workers(self, workers: Sequence[ActorHandle[Any]]) -> None:
        """Records the workers of a new group, by rank."""
        self._update(
            {"workers": len(workers), "actors": Verbatim([worker._actor_id.hex() for worker in workers[:_ACTORS_MAX]])}
        )

    def note_report(self, metrics: Mapping[str, object], checkpoint: str | None) -> None:
        """Records the metrics of rank 0, and the path of their checkpoint."""
        self.reports += 1
        self._curves.add(self.reports, numbers_of(metrics))
        self._update({"metrics": metrics, **({"checkpoint": checkpoint} if checkpoint else {})})

    def note_failure(self) -> None:
        """Counts a failure of the group."""
        self.failures += 1
        self.publisher.changed()

    def _update(self, fields: Document) -> None:
        self._fields = {**self._fields, **fields}
        self.publisher.changed()

    def _describe(self) -> Document:
        return {
            **self._fields,
            "failures": self.failures,
            "reports": self.reports,
            "curves": Verbatim(self._curves.describe()),
        }
