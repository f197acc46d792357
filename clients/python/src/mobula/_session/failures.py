"""Reports the error of a failed call if the program drops the last ref of its result without seeing the error."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from mobula._session.objects import Objects

_HANDLED_MAX = 10_000


class Failures:
    """The errors of this process's calls that the program has not seen."""

    def __init__(
        self,
        objects: Objects,
        values: Mapping[bytes, object],
        unseen: dict[bytes, bytes],
        report: Callable[[bytes], None] | None,
    ) -> None:
        self._objects = objects
        self._values = values  # belongs to Objects; this class only reads it
        self._report = report
        # Guarded by the lock of the objects.
        self._unseen = unseen  # errors by object id; the C loops check whether it is empty
        # ids of pending results whose errors will be seen elsewhere, oldest first
        self._handled: dict[bytes, None] = {}

    def note(self, oid: bytes, value: bytes) -> None:
        """Records that a call has failed. Needs the lock."""
        if self._report is None or oid in self._handled:
            self._handled.pop(oid, None)
        elif oid in self._values:
            self._unseen[oid] = value
        else:
            self._report(value)

    def drop(self, gone: Iterable[bytes]) -> None:
        """Reports the unseen errors of the objects whose last ref is gone. Needs the lock."""
        for oid in gone:
            value = self._unseen.pop(oid, None)
            if value is not None and self._report is not None and not self._objects.closed:
                self._report(value)

    def seen(self, ids: Iterable[bytes]) -> None:
        """Records that the program has seen the outcomes of these objects."""
        if self._unseen:
            self.handled(ids)

    def handled(self, ids: Iterable[bytes]) -> None:
        """Records that the errors of these objects were seen or will be seen, so they are not reported."""
        if self._report is None:
            return
        with self._objects.lock:
            self._mark_handled(ids)

    def _mark_handled(self, ids: Iterable[bytes]) -> None:
        """Implements `handled`. Needs the lock."""
        handled = self._handled
        values = self._values
        for oid in ids:
            self._unseen.pop(oid, None)
            if not values.get(oid):
                handled[oid] = None
                if len(handled) > _HANDLED_MAX:
                    del handled[next(iter(handled))]
