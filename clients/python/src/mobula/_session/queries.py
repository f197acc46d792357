"""Sends queries to the node, and probes a node that has stopped responding."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TYPE_CHECKING

from mobula._gen import session_pb2, value_pb2
from mobula._session.shared_types import GetTimeout, Waiter, too_long
from mobula._session.watchdog import NodeWatchdog, stopped
from mobula._wire import frames
from mobula._wire.frames import frame

if TYPE_CHECKING:
    from mobula._session.connection import Connection

_TELL_SECONDS = 0.1


class Queries:
    """The pending queries of a session."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._watchdog = NodeWatchdog(connection.node_pid)
        # Guarded by the connection's lock.
        self._open: dict[int, session_pb2.Reply | Waiter] = {}
        self._callbacks: dict[int, Callable[[session_pb2.Reply], None]] = {}
        self._last = 0  # the id of the last query
        connection.handlers[frames.REPLY] = self._on_reply
        if connection.role == session_pb2.ROLE_DRIVER:
            self._watchdog.watch(connection.conn)

    def ask(self, query: session_pb2.Query, timeout: float | None = None) -> session_pb2.Reply:
        """Sends a query and waits for the reply.

        The reply has an error if the query failed or the session has ended. Raises GetTimeout.
        """
        if query.ByteSize() > frames.FRAME_MAX - 10:
            raise too_long(f"the query {query.WhichOneof('kind')}", query)
        connection = self._connection
        waiter = Waiter()
        number = 0
        reply: session_pb2.Reply | Waiter = waiter
        try:
            with connection.lock:
                if connection.closed:
                    return session_pb2.Reply(error=connection.why())
                self._last = number = self._last + 1
                query.id = number
                data = frame(frames.QUERY, query.SerializeToString())
                self._open[number] = waiter
                connection.append(data)
            # The reply does not depend on another task.
            connection.wait_for(waiter, None if timeout is None else time.monotonic() + timeout, release_cpu=False)
        finally:
            with connection.lock:
                reply = self._open.pop(number, reply)
        if isinstance(reply, Waiter):
            raise GetTimeout(
                f"{connection.peer} {stopped(connection.node_pid) or f'did not answer within {timeout} s'}"
            )
        return reply

    def send(self, query: session_pb2.Query, on_reply: Callable[[session_pb2.Reply], None]) -> None:
        """Queues a query. Needs the lock. ``on_reply`` is called with the lock held, unless the session ends first."""
        self._last = query.id = self._last + 1
        self._callbacks[query.id] = on_reply
        self._connection.append(frame(frames.QUERY, query.SerializeToString()))

    def notify(self, query: session_pb2.Query) -> None:
        """Sends a query whose reply is ignored, behind all earlier frames."""
        self._connection.post(frames.QUERY, query.SerializeToString())

    def tell(self, query: session_pb2.Query) -> bool:
        """Has the flusher send a query whose reply is ignored.

        Returns False if the session has ended, is busy, or the node does not keep up.
        """
        connection = self._connection
        data = frame(frames.QUERY, query.SerializeToString())
        deadline = time.monotonic() + _TELL_SECONDS
        while connection.lock.locked():  # if the caller is a finalizer, its own thread may hold the lock
            if time.monotonic() > deadline:
                return False
            time.sleep(0.001)
        with connection.lock:
            if connection.closed or connection.conn.out_bytes > frames.FRAME_MAX:
                return False
            connection.append(data)
        connection.arm()
        return True

    def _on_reply(self, payload: bytes) -> None:
        reply = session_pb2.Reply.FromString(payload)
        self._watchdog.answered(reply.id)
        if (callback := self._callbacks.pop(reply.id, None)) is not None:
            callback(reply)
        waiter = self._open.get(reply.id)
        if isinstance(waiter, Waiter):
            self._open[reply.id] = reply
            waiter.need = 0  # not through tell(): an interrupt during that call would lose the wake-up
            if waiter.parked:
                waiter.parked = False
                waiter.lock.release()

    def on_silence(self) -> None:
        """Probes a node that has sent nothing for a long time, and warns if the previous probe is unanswered."""
        connection = self._connection
        watchdog = self._watchdog
        watchdog.tell()
        if not watchdog.asked:
            with connection.lock:
                self._last += 1
                watchdog.asked = self._last
                connection.append(
                    frame(
                        frames.QUERY,
                        session_pb2.Query(id=self._last, resources=session_pb2.ResourcesQuery()).SerializeToString(),
                    )
                )
            connection.flush()

    def end(self) -> None:
        """Answers all pending queries with the error that ended the session. Needs the lock."""
        error: value_pb2.ErrorValue = self._connection.why()
        self._callbacks.clear()
        for number, waiter in self._open.items():
            if isinstance(waiter, Waiter):
                self._open[number] = session_pb2.Reply(id=number, error=error)
                waiter.end()
