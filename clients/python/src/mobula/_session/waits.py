"""Waits until some of many objects are ready."""

from __future__ import annotations

import time
from collections.abc import Sequence
from itertools import filterfalse
from typing import TYPE_CHECKING

from mobula._session.shared_types import ASKED_MAX, PENDING, UNASKED, Waiter, asked_for
from mobula._wire.hot import first_ready

if TYPE_CHECKING:
    from mobula._session.connection import Connection
    from mobula._session.stream import Stream


class Waits:
    """Implements `mobula.wait`. It is optimized for a loop that waits for nearly the same objects each time.

    Attributes:
        left: the ids of the refs that the last wait returned as not ready. It is None while a wait uses them.
    """

    def __init__(self, connection: Connection, values: dict[bytes, bytes | bool | None]) -> None:
        self._connection = connection
        self._values = values  # belongs to the connection; this class only reads it
        # a list of ids and the waiter still registered for them; None while a wait uses it
        self._standing: tuple[list[bytes], Waiter] | None = None
        self.left: list[bytes] | None = None

    def wait(self, ids: Sequence[bytes], count: int, timeout: float | None = None) -> list[bool]:
        """Waits until `count` objects are ready or the timeout passes.

        It reports for each object whether it is ready.
        """
        connection = self._connection
        values = self._values
        ready = [(v := values.get(oid)) is not PENDING and v is not UNASKED for oid in ids]
        missing = count - sum(ready)
        if missing > 0 and timeout is not None and timeout <= 0:  # results that have already arrived still count
            connection.flush()
            connection.read_ready()
        if missing <= 0:
            return ready
        deadline = None if timeout is None else time.monotonic() + timeout
        connection.ask([oid for oid, is_ready in zip(ids, ready, strict=True) if not is_ready], False)
        waiter = Waiter()
        with connection.lock:
            pending = self._pending(ids)
            waiter.need = count - (len(ids) - len(pending))
            if waiter.need > 0:
                waiter.asked = asked_for(pending, waiter.need)
                for oid in pending:
                    connection.park(waiter, oid)
        if waiter.need > 0:
            try:
                connection.wait_for(waiter, deadline)
            finally:
                connection.unpark(waiter, pending)
        return [values.get(oid) is not PENDING for oid in ids]

    def _pending(self, ids: Sequence[bytes]) -> list[bytes]:
        values = self._values
        return [oid for oid in ids if values.get(oid) is PENDING]

    def has_come(self, awaited: bytes | Stream) -> bool:
        """Reports whether a requested object is ready, or whether a stream has an item to take or has ended."""
        if isinstance(awaited, bytes):
            return self._values.get(awaited) is not PENDING
        return awaited.arrived > awaited.taken or awaited.ended

    def any_of(self, awaited: Sequence[bytes | Stream], deadline: float | None) -> bool:
        """Waits until `has_come` may be true for one of them. Returns False if the deadline passes first."""
        connection = self._connection
        waiter = Waiter()
        if deadline is not None and deadline <= time.monotonic():  # results that have already arrived still count
            connection.flush()
            connection.read_ready()
            return False
        keys = [each if isinstance(each, bytes) else each.task_id for each in awaited]
        try:
            with connection.lock:
                if any(map(self.has_come, awaited)):
                    return True
                connection.check()
                for key in keys:
                    connection.park(waiter, key)
            return connection.wait_for(waiter, deadline)
        finally:
            connection.unpark(waiter, keys)

    def first(self, ids: list[bytes], count: int, timeout: float | None = None) -> list[int]:
        """Waits like `wait`, and returns the positions of the first `count` ready objects in ids.

        Returns fewer after a timeout.
        """
        chosen = first_ready(self._values, ids, count)
        if len(chosen) < count:
            if timeout is not None and timeout <= 0:
                self.wait(ids, count, timeout)
            else:
                self._stand(ids, count, timeout)
            chosen = first_ready(self._values, ids, count)
        self._connection.failures.seen([ids[at] for at in chosen])
        return chosen

    def _stand(self, ids: list[bytes], count: int, timeout: float | None) -> None:
        """Waits like `wait`, but leaves the waiter registered for the objects that are not ready.

        The next wait for the same list reuses the waiter. A loop that takes results one by one then does not register
        for all objects each time.
        """
        deadline = None if timeout is None else time.monotonic() + timeout
        connection = self._connection
        values = self._values
        with connection.lock:
            standing, self._standing = self._standing, None
        if standing is not None and standing[0] is not ids:
            connection.unpark(standing[1], standing[0])
            standing = None
        new = standing is None
        standing = standing or (ids, Waiter())
        waiter = standing[1]
        try:
            if new:
                connection.ask(filterfalse(values.get, ids), False)
                with connection.lock:
                    for oid in self._pending(ids):
                        connection.park(waiter, oid)
            waiter.blocked_task = None
            with connection.lock:
                waiter.need = count - len(first_ready(values, ids, count))
                waiter.asked = asked_for(self._pending(ids), waiter.need) if len(ids) <= ASKED_MAX else b""
            if waiter.need > 0:
                connection.wait_for(waiter, deadline)
        except BaseException:
            connection.unpark(waiter, ids)
            raise
        with connection.lock:
            old, self._standing = self._standing, standing
        if old is not None:  # another thread left this waiter
            connection.unpark(old[1], old[0])
