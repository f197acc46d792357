"""Receives the items of streaming calls."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TYPE_CHECKING

from mobula._session.shared_types import NOBODY_READS, U32, GetTimeout, Waiter

if TYPE_CHECKING:
    from mobula._session.connection import Connection


class Stream:
    """The items of a streaming call, as they arrive.

    Items are counted from 1, and item i is object i of the task. The caller owns a hold on each item that next() or
    try_next() returns, and releases it like any other id. close() releases the items that were not taken.

    Attributes:
        task_id: the task. Its object 0 is the outcome of the stream: the number of items, or the error. The caller
            holds object 0 from the start.
        arrived: items 1 to `arrived` have arrived.
        taken: how many items were returned.
        ended: no more items will arrive.
        last_count: the read count that close() reports: NOBODY_READS or READER_LEFT.
        abandoned: the node was told that the stream has no reader. Guarded by the session's lock.
    """

    __slots__ = ("_session", "abandoned", "arrived", "closed", "ended", "last_count", "taken", "task_id")

    def __init__(self, session: Connection, task_id: bytes) -> None:
        self._session = session
        self.task_id = task_id
        self.arrived = 0
        self.taken = 0
        self.ended = False
        self.closed = False
        self.abandoned = False
        self.last_count = NOBODY_READS

    def next(self, timeout: float | None = None) -> bytes | None:
        """Waits for the next item and returns its id.

        Returns None if the stream has ended and all items were taken. Raises GetTimeout.
        """
        item = self.try_next()
        if item is not None or self.ended:
            return item or self.try_next()
        session = self._session
        deadline = None if timeout is None else time.monotonic() + timeout
        while True:
            waiter = Waiter()
            with session.lock:
                if self.arrived > self.taken or self.ended:
                    break
                session.park(waiter, self.task_id)
            try:
                came = session.wait_for(waiter, deadline)
            finally:
                if waiter.need > 0:
                    session.unpark(waiter, (self.task_id,))
            if not came:
                raise GetTimeout(f"the next item of the stream did not arrive within {timeout} s")
        return self.try_next()

    def try_next(self) -> bytes | None:
        """Returns the id of the next item if it has arrived, else None."""
        with self._session.lock:
            if self.taken >= self.arrived:
                return None
            self.taken = taken = self.taken + 1
        return self.task_id + U32(taken)

    def on_next(self, callback: Callable[[], None]) -> None:
        """Calls callback once when an item can be taken or the stream has ended.

        If that is already true, calls it immediately.
        """
        session = self._session
        with session.lock:
            wait = self.arrived <= self.taken and not self.ended
            if wait:
                session.call_when(self.task_id, lambda _: callback())
        if wait:
            session.watch()
        else:
            callback()

    def close(self) -> None:
        """Releases the items that were not taken, and unblocks the producer.

        It takes no lock, so finalizers may call it.
        """
        self.closed = True
        self._session.close_stream(self)
