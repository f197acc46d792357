"""Opens the direct connections of a group.

The ranks exchange their addresses, secrets and the key for TLS through the hub, whose calls are encrypted between
machines. A rank listens only until its peers have connected.
"""

from __future__ import annotations

import contextlib
import hmac
import logging
import secrets
import socket
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any, NamedTuple

import mobula
from mobula._session.address import get_node_ip_address
from mobula._session.process import session
from mobula.util.collective._group import Group
from mobula.util.collective._link import Link
from mobula.util.collective._mesh import Mesh, distances
from mobula.util.collective._tls import TLS, create_credentials

_SECRET_BYTES = 16
_HANDSHAKE_SECONDS = 30
_DIAL_SECONDS = 5
"""A firewall that drops packets delays a group's first operation by this time. TCP sends three attempts within it."""

_log = logging.getLogger(__name__)


class Place(NamedTuple):
    """Where a rank runs, and whether it wants encryption."""

    address: str  # It is empty for a remote driver, which no node can reach.
    node: str
    encrypt: bool


class _Port(NamedTuple):
    """Where a rank accepts the link of one other rank."""

    address: tuple[str, int]
    secret: bytes  # The rank that dials sends the first half, and gets the second half.


def locate(group: Group) -> Place:
    """Returns the place of this rank."""
    address = "" if session().gateway else get_node_ip_address()
    return Place(address, mobula.get_runtime_context().get_node_id(), group.encrypt)


def connect(group: Group, places: list[Place]) -> Mesh | None:
    """Connects all ranks, or none of them. All ranks must call it with the places of all ranks."""
    if not all(place.address for place in places):
        return None
    with contextlib.ExitStack() as opened, contextlib.ExitStack() as listening:
        try:
            mesh = _Connector(group, places, opened).connect(listening)
        except _UnreachableError as e:
            if group.rank == 0:
                _log.warning("group %r uses the slower object store, as its ranks cannot connect: %s", group.name, e)
            return None
        opened.pop_all()
        return mesh


class _UnreachableError(Exception):
    """Some rank could not open its links."""


class _Connector:
    """One rank's attempt to connect. It registers its links with an exit stack."""

    def __init__(self, group: Group, places: list[Place], opened: contextlib.ExitStack) -> None:
        self._group = group
        self._places = places
        self._opened = opened
        self._seconds = min(_HANDSHAKE_SECONDS, group.timeout / 4)  # The other ranks wait at the hub meanwhile.
        one_machine = len({place.address for place in places}) == 1 or len({place.node for place in places}) == 1
        self._host = "127.0.0.1" if one_machine else places[group.rank].address
        self._encrypted = not one_machine and any(place.encrypt for place in places)
        # The ranks of a machine are neighbours, so the ring enters and leaves each machine only once.
        order = sorted(range(group.world_size), key=lambda rank: places[rank][:2])
        position = order.index(group.rank)
        self._circle = [order[position - i] for i in range(group.world_size)]
        self._sources = [self._circle[distance] for distance in distances(group.world_size)]
        self._targets = [self._circle[-distance] for distance in distances(group.world_size)]

    def connect(self, listening: contextlib.ExitStack) -> Mesh:
        """Returns the mesh, or raises _UnreachableError on all ranks. The stack gets the listening sockets."""
        listeners: list[socket.socket] = []
        dialled: list[socket.socket] = []
        outgoing: list[Link] = []
        incoming: list[Link] = []

        def listen() -> tuple[list[_Port], bytes]:
            family = socket.AF_INET6 if ":" in self._host else socket.AF_INET
            for _ in self._sources:
                listeners.append(listening.enter_context(socket.create_server((self._host, 0), family=family)))
            own = [_Port(each.getsockname()[:2], secrets.token_bytes(2 * _SECRET_BYTES)) for each in listeners]
            return own, create_credentials(self._seconds) if self._encrypted and self._group.rank == 0 else b""

        ports, credentials = zip(*self._together(listen), strict=True)
        theirs = [ports[target][i] for i, target in enumerate(self._targets)]

        def dial() -> None:
            for port in theirs:
                connection = socket.create_connection(port.address, min(_DIAL_SECONDS, self._seconds / len(theirs)))
                dialled.append(self._opened.enter_context(connection))

        self._together(dial)

        def shake_hands() -> None:
            tls = TLS(credentials[0]) if self._encrypted else None
            # Each handshake needs both of its ranks, so all run at the same time.
            with ThreadPoolExecutor(max(1, 2 * len(listeners)), "mobula-collective") as threads:
                accepted = threads.map(
                    partial(self._link, _accept, tls), self._sources, listeners, ports[self._group.rank]
                )
                outgoing.extend(threads.map(partial(self._link, _introduce, tls), self._targets, dialled, theirs))
                incoming.extend(accepted)

        self._together(shake_hands)
        return Mesh(self._circle, outgoing, incoming, self._encrypted)

    def _together(self, step: Callable[[], Any]) -> list[Any]:
        """Runs a step, and returns its results on all ranks. If it fails on one rank, it fails on all."""
        result = failure = None
        try:
            result = step()
        except (OSError, RuntimeError) as e:  # A RuntimeError means that no thread can be started.
            failure = f"rank {self._group.rank}: {e}"
        results, failures = zip(*self._group.share((result, failure)), strict=True)
        if any(failures):
            raise _UnreachableError(next(filter(None, failures)))
        return list(results)

    def _link(
        self, handshake: Callable[..., socket.socket], tls: TLS | None, peer: int, end: socket.socket, port: _Port
    ) -> Link:
        if self._places[peer].node == self._places[self._group.rank].node:
            tls = None  # These bytes never leave the machine.
        return Link(self._opened.enter_context(handshake(end, port.secret, tls, self._seconds)), peer)


def _introduce(connection: socket.socket, secret: bytes, tls: TLS | None, seconds: float) -> socket.socket:
    """Sends the first half of the secret, and returns the connection if the answer is the second half."""
    with contextlib.ExitStack() as opened:
        connection.settimeout(seconds)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls is not None:
            connection = opened.enter_context(tls.wrap(connection, server=False))
        connection.sendall(secret[:_SECRET_BYTES])
        if not _proves(connection, secret[_SECRET_BYTES:]):
            raise ConnectionError("another process has answered at the port of a rank")
        opened.pop_all()
        return connection


def _accept(listener: socket.socket, secret: bytes, tls: TLS | None, seconds: float) -> socket.socket:
    """Returns the first connection that sends the first half of the secret, and answers it with the second half."""
    deadline = time.monotonic() + seconds
    while (left := deadline - time.monotonic()) > 0:
        listener.settimeout(left)
        connection, _ = listener.accept()
        with contextlib.suppress(OSError):
            connection.settimeout(left)
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if tls is not None:
                connection = tls.wrap(connection, server=True)
            if _proves(connection, secret[:_SECRET_BYTES]):
                connection.sendall(secret[_SECRET_BYTES:])
                return connection
        connection.close()
    raise TimeoutError("another rank did not connect")


def _proves(connection: socket.socket, secret: bytes) -> bool:
    """Reports whether the next bytes from a connection are the secret."""
    received = b""
    while len(received) < len(secret) and (more := connection.recv(len(secret) - len(received))):
        received += more
    return hmac.compare_digest(received, secret)
