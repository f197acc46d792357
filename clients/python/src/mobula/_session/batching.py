"""Lets a driver that waits for many results, or for results that follow many others, read them in batches.

A thread that is blocked on the socket is woken for every result, and that takes CPU time from the workers. So the
leader first pauses, while results collect in the socket. The pause ends at once if another thread needs the socket.
"""

from __future__ import annotations

from queue import Empty, SimpleQueue
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from mobula._wire.conn import Conn

_RESULTS_MIN = 32
"""With fewer outstanding results, the get may be about to return."""
_SHARE = 1 / 16
"""A pause is at most this share of the time that the get has waited, which bounds how much later the get can return."""
_PAUSE_MIN = 0.001
_PAUSE_MAX = 0.008
_READ_MAX = 16 << 10
"""After a read of so many bytes, the socket could fill up during a pause."""


def results_ahead(pending: dict[int, Any], oid: bytes, wanted: int) -> int:
    """Estimates how many results arrive before a get can return.

    It waits for ``wanted`` values, of which oid is the first.

    Those are the values themselves, or else the results of earlier calls, as when the get waits for the end of a chain
    of tasks. ``pending`` has the unfinished calls in their order of submission. The ids of calls count up, so they
    bound the number of later calls.
    """
    if not pending:
        return 0
    newest = next(reversed(pending.values()))
    newest_id = newest if type(newest) is bytes else newest.task_id
    later = int.from_bytes(newest_id[:16], "big") - int.from_bytes(oid[:16], "big")
    return max(min(wanted, len(pending)), len(pending) - later if later >= 0 else 0)


def pause_for(outstanding: int, waited: float) -> float:
    """Returns how many seconds a get may pause if it has waited for so many seconds.

    It returns 0 if the get must not pause.
    """
    seconds = min(waited * _SHARE, _PAUSE_MAX)
    return seconds if outstanding >= _RESULTS_MIN and seconds >= _PAUSE_MIN else 0.0


class Batching:
    """The pause of a session's leader."""

    def __init__(self) -> None:
        self._bell: SimpleQueue[None] = SimpleQueue()

    def pause(self, conn: Conn, seconds: float) -> None:
        """Pauses the leader, unless frames are left to handle or results arrive fast enough to form batches anyway."""
        if conn.fresh or len(conn.data) >= _READ_MAX:
            return
        try:
            self._bell.get(timeout=seconds)
        except Empty:
            return

    def interrupt(self) -> None:
        """Ends the current pause, or else the next one. It never blocks."""
        if self._bell.empty():
            self._bell.put(None)
