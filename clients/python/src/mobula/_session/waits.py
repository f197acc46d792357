"""Waiting for some of many objects."""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import TYPE_CHECKING

from mobula._session.parts import ASKED_MAX, PENDING, UNASKED, Waiter, asked_for
from mobula._wire.hot import first_ready

if TYPE_CHECKING:
    from mobula._session.link import Link
    from mobula._session.stream import Stream


class Waits:
    """The waits of a program, which in a loop are for nearly the same objects each time.

    Attributes:
        left: ids of the refs that the last wait gave back as not ready, while no wait has them.
    """

    def __init__(self, link: Link, values: dict[bytes, bytes | bool | None]) -> None:
        self._link = link
        self._values = values  # the link's, which are only read here
        self._standing: tuple[list[bytes], Waiter] | None = None  # the waiter that is parked on those of a list, while no wait has it
        self.left: list[bytes] | None = None

    def wait(self, ids: Sequence[bytes], count: int, timeout: float | None = None) -> list[bool]:
        """Waits until count of the objects are ready, or timeout seconds are over, and tells which are."""
        link, values = self._link, self._values
        ready = [(v := values.get(oid)) is not PENDING and v is not UNASKED for oid in ids]
        missing = count - sum(ready)
        if missing > 0 and timeout is not None and timeout <= 0:  # what has arrived counts all the same
            link.flush()
            link.read_ready()
        if missing <= 0:
            return ready
        deadline = None if timeout is None else time.monotonic() + timeout
        link.ask([oid for oid, is_ready in zip(ids, ready, strict=True) if not is_ready], False)
        waiter = Waiter()
        with link.lock:
            pending = [oid for oid in ids if values.get(oid) is PENDING]
            waiter.need = count - (len(ids) - len(pending))
            if waiter.need > 0:
                waiter.asked = asked_for(pending, waiter.need)
                for oid in pending:
                    link.park(waiter, oid)
        if waiter.need > 0:
            try:
                link.wait_for(waiter, deadline)
            finally:
                link.unpark(waiter, pending)
        return [values.get(oid) is not PENDING for oid in ids]

    def has_come(self, awaited: bytes | Stream) -> bool:
        """Reports whether an object that was asked for is ready, or a stream has an item to take or has ended."""
        if isinstance(awaited, bytes):
            return self._values.get(awaited) is not PENDING
        return awaited.arrived > awaited.taken or awaited.ended

    def any_of(self, awaited: Sequence[bytes | Stream], deadline: float | None) -> bool:
        """Waits until has_come may be true for one of them; False when the deadline was first."""
        link, waiter = self._link, Waiter()
        if deadline is not None and deadline <= time.monotonic():  # what has arrived counts all the same
            link.flush()
            link.read_ready()
            return False
        keys = [each if isinstance(each, bytes) else each.task_id for each in awaited]
        try:
            with link.lock:
                if any(map(self.has_come, awaited)):
                    return True
                link.check()
                for key in keys:
                    link.park(waiter, key)
            return link.wait_for(waiter, deadline)
        finally:
            link.unpark(waiter, keys)

    def first(self, ids: list[bytes], count: int, timeout: float | None = None) -> list[int]:
        """Waits as wait does, and returns where the first of the ready ones stand in ids: count of them, or fewer when the time is over."""
        chosen = first_ready(self._values, ids, count)
        if len(chosen) < count:
            if timeout is not None and timeout <= 0:
                self.wait(ids, count, timeout)
            else:
                self._stand(ids, count, timeout)
            chosen = first_ready(self._values, ids, count)
        self._link.failures.seen([ids[at] for at in chosen])
        return chosen

    def _stand(self, ids: list[bytes], count: int, timeout: float | None) -> None:
        """Waits as wait does, and leaves the waiter parked on what is not ready.

        The next wait for the same list finds it there: a loop that takes results one by one does not enter and leave all of them each time.
        """
        deadline = None if timeout is None else time.monotonic() + timeout
        link, values = self._link, self._values
        with link.lock:
            standing, self._standing = self._standing, None
        if standing is not None and standing[0] is not ids:
            link.unpark(standing[1], standing[0])
            standing = None
        new = standing is None
        standing = standing or (ids, Waiter())
        waiter = standing[1]
        try:
            if new:
                link.ask([oid for oid in ids if not values.get(oid)], False)
                with link.lock:
                    for oid in ids:
                        if values.get(oid) is PENDING:
                            link.park(waiter, oid)
            waiter.lent = None
            with link.lock:
                waiter.need = count - len(first_ready(values, ids, count))
                waiter.asked = asked_for([oid for oid in ids if values.get(oid) is PENDING], waiter.need) if len(ids) <= ASKED_MAX else b""
            if waiter.need > 0:
                link.wait_for(waiter, deadline)
        except BaseException:
            link.unpark(waiter, ids)
            raise
        with link.lock:
            old, self._standing = self._standing, standing
        if old is not None:  # another thread's
            link.unpark(old[1], old[0])
