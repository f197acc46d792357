"""The meeting with which every operation on the CPU begins.

In a meeting, each rank learns the calls of all ranks, and their arrays if those are small. So no array is changed
before all ranks have arrived with the same call.

Ranks that are connected meet over their links. A link cannot tell which rank is missing, however. So a rank that has
waited for a while also makes its offer at the hub, and withdraws it if the links finish the meeting. The hub
therefore reports every timeout.

If a link breaks, or stays silent although the hub has seen all ranks, the rank closes its links and takes the hub's
answer. Its peers then find their links broken and do the same. If some rank has finished the meeting by then, the hub
lacks its offer, and the other ranks time out.

A rank without links meets at the hub. Because it sends nothing, no other rank can finish over the links. So all ranks
see its offer, and they connect together.
"""

from __future__ import annotations

import contextlib
import math
import time
from collections.abc import Iterator
from typing import Any, NamedTuple

import mobula
from mobula._gen.session_pb2 import ROLE_WORKER
from mobula._session.process import session
from mobula._session.shared_types import Waiter
from mobula.util.collective._connect import Place, connect, locate
from mobula.util.collective._group import Answer, Group, as_from_hub, check_calls, collect
from mobula.util.collective._link import LinkError
from mobula.util.collective._mesh import Mesh

_PATIENCE_SECONDS = 0.1
"""After this much silence, a rank tells the hub that it is waiting, and releases its CPU."""
_SILENCE_SECONDS = 10
"""Links are given up if they have not finished a meeting this long after the hub. Slow links need less."""


class _Offer(NamedTuple):
    """What a rank brings to a meeting at the hub."""

    payload: bytes | None
    place: Place
    connected: bool
    unreachable: bool


class Meetings:
    """Holds the meetings of one rank, and owns its links."""

    def __init__(self, group: Group) -> None:
        self.mesh: Mesh | None = None
        self.one_node = False  # whether all ranks share one object store, which the first meeting shows
        self._group = group
        self._place = locate(group)
        self._unreachable = False  # whether an attempt to connect has failed, after which there is no other attempt

    def close(self) -> None:
        """Closes the links, if there are any."""
        mesh, self.mesh = self.mesh, None
        if mesh is not None:
            mesh.close()

    def meet(self, payload: bytes | None, *, needs_links: bool) -> list[bytes | None]:
        """Waits for all ranks to begin the group's current operation, and returns their payloads.

        With ``needs_links``, either all ranks have links afterwards, or the ranks cannot reach each other.
        """
        group = self._group
        offer = _Offer(payload, self._place, self.mesh is not None, self._unreachable)
        outcome = collect(group.offer(offer)) if self.mesh is None else self._meet_directly(self.mesh, offer)
        if not isinstance(outcome, Answer):
            return outcome
        offers: list[_Offer] = outcome.offers
        self.one_node = len({each.place.node for each in offers}) == 1
        self._unreachable = any(each.unreachable for each in offers)
        # A rank that has timed out has left the operation. So may a connected rank, if all ranks were connected.
        together = needs_links or not (outcome.late or all(each.connected for each in offers))
        if together and not self._unreachable:
            self.mesh = connect(group, [each.place for each in offers])
            self._unreachable = self.mesh is None
        return [each.payload for each in offers]

    def _meet_directly(self, mesh: Mesh, offer: _Offer) -> list[bytes | None] | Answer:
        """Returns the payloads that have come over the links, or else closes the links and returns the hub's answer."""
        group = self._group
        start = time.monotonic()
        deadline = math.inf
        answer: Any = None
        waiting = contextlib.ExitStack()

        def stalled(peer: int) -> None:
            nonlocal answer, deadline
            if answer is None:
                answer = group.offer(offer, time.monotonic() - start)
                waiting.enter_context(_cpu_released())
            elif mobula.wait([answer], timeout=0)[0]:
                collect(answer)
                deadline = min(deadline, time.monotonic() + min(_SILENCE_SECONDS, group.timeout / 4))
                if time.monotonic() > deadline:
                    raise LinkError(peer, silent=True)

        head = "\0".join(group.call).encode()
        message = head + b"\0" + (b"-" if offer.payload is None else b"+" + offer.payload)
        try:
            with waiting:
                messages = mesh.share(group.operations, message, min(_PATIENCE_SECONDS, group.timeout / 4), stalled)
        except BaseException as e:
            self.close()  # Bytes of this meeting may still be in the links.
            if not isinstance(e, LinkError):
                raise
        else:
            if answer is not None:
                group.withdraw()
            fields = [each.split(b"\0", 2) for each in messages]
            try:
                check_calls(group.call, [(operation.decode(), form.decode()) for operation, form, _ in fields])
            except ValueError as e:
                raise as_from_hub(e) from None
            return [rest[1:] if rest.startswith(b"+") else None for _, _, rest in fields]
        return collect(group.offer(offer, time.monotonic() - start) if answer is None else answer)


@contextlib.contextmanager
def _cpu_released() -> Iterator[None]:
    """Lets the node use this task's CPUs, as ``get`` does. A late rank may be waiting for a task that needs them."""
    connection = session()
    waiter = Waiter()
    try:
        if connection.role == ROLE_WORKER:
            connection.work.release_cpu(waiter)
        connection.flush()
        yield
    finally:
        if waiter.blocked_task is not None:
            connection.work.reclaim_cpu(waiter.blocked_task)
