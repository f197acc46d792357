"""The node's consent to start queued tasks that must not run twice. See docs/internals/protocol/workers.md."""

from __future__ import annotations

from time import monotonic_ns
from typing import TYPE_CHECKING

from mobula._gen import session_pb2
from mobula._session.shared_types import session_lost
from mobula._wire.frames import Broken

if TYPE_CHECKING:
    from mobula._session.connection import Connection


class Permit:
    """The start permit of a worker. Only the main thread uses it."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._expiry = 0

    def acquire(self) -> None:
        """Writes the pending frames, and then renews the permit if it has expired.

        The task must have been taken from the inbox. If this raises SessionLost, the task must not start.
        """
        connection = self._connection
        # another thread may have taken earlier tasks from the inbox, and appends the frame that returns them under this
        # lock
        with connection.lock:
            pass
        try:
            connection.conn.flush()
        except Broken:
            self._expiry = 0  # the query fails too, and gives the reason
        now = monotonic_ns()
        if now >= self._expiry:
            reply = connection.queries.ask(session_pb2.Query(start_permit=session_pb2.StartPermit()))
            if reply.HasField("error"):
                raise session_lost(reply.error.SerializeToString())
            self._expiry = now + reply.permit_ns
