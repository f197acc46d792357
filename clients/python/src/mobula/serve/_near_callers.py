"""Counts the routers on a replica's own node that are using it. They all prefer it, so they must share its room."""

from __future__ import annotations

_ACTIVE_S = 2
"""How long a router counts after its ping. A router that makes calls pings several times in this time."""


class NearCallers:
    """The routers that have recently pinged a replica."""

    def __init__(self) -> None:
        self._seen_at: dict[str, float] = {}  # by router id, oldest first

    def note(self, router_id: str, now: float) -> int:
        """Records a ping, and returns the number of routers."""
        self._seen_at.pop(router_id, None)
        self._seen_at[router_id] = now
        while now - self._seen_at[oldest := next(iter(self._seen_at))] > _ACTIVE_S:
            del self._seen_at[oldest]
        return len(self._seen_at)
