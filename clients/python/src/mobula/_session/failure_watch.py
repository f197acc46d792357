"""Ends the wait of a get for one object when a later object of its list fails."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from mobula._session.shared_types import FORMAT_ERROR, Waiter
from mobula._wire import tags

ERROR_PREFIX = tags.VALUE_FORMAT + bytes((FORMAT_ERROR,))
"""The prefix of an encoded error value, which is its format field."""


class FailureWatch:
    """The failures among the objects of one get. Guarded by the session's lock.

    Attributes:
        waiter: the get's current wait, which a failure ends.
        first: the failed object that comes first in the list, or None.
    """

    __slots__ = ("_ids", "_positions", "first", "waiter")

    def __init__(self, ids: Sequence[bytes], values: Mapping[bytes, object]) -> None:
        self._ids = ids
        self._positions: dict[bytes, int] = {}  # filled at the first failure, because most gets see none
        self.waiter: Waiter | None = None
        self.first = next((oid for oid in ids if _is_error(values.get(oid))), None)

    def note(self, oid: bytes) -> None:
        """Records that an object has failed, which need not belong to this get."""
        positions = self._positions
        if not positions:
            positions.update({each: at for at, each in reversed(list(enumerate(self._ids)))})
        if oid in positions and (self.first is None or positions[oid] < positions[self.first]):
            self.first = oid
            if self.waiter is not None:
                self.waiter.end()


def _is_error(value: object) -> bool:
    return type(value) is bytes and value.startswith(ERROR_PREFIX)
