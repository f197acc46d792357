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
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

import mobula
from mobula._session.address import get_node_ip_address
from mobula._session.process import session
from mobula.util.collective._group import Group
from mobula.util.collective._link import Link
from mobula.util.collective._mesh import Mesh, distances
from mobula.util.collective._tls import TLS, create_credentials

_SECRET_BYTES = 16
_CONNECT_SECONDS = 5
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
    with contextlib.ExitStack() as opened:
        mesh = _Connector(group, places, opened).connect()
        if mesh is not None:
            opened.pop_all()
        return mesh


class _Connector:
    """One rank's attempt to connect. It registers its links with an exit stack."""

    def __init__(self, group: Group, places: list[Place], opened: contextlib.ExitStack) -> None:
        self._group = group
        self._places = places
        self._opened = opened
        self._seconds = min(_CONNECT_SECONDS, group.timeout / 4)  # The other ranks wait at the hub meanwhile.
        one_machine = len({place.address for place in places}) == 1 or len({place.node for place in places}) == 1
        self._host = "127.0.0.1" if one_machine else places[group.rank].address
        self._encrypted = not one_machine and any(place.encrypt for place in places)
        # The ranks of a machine are neighbours, so the ring enters and leaves each machine only once.
        order = sorted(range(group.world_size), key=lambda rank: places[rank][:2])
        position = order.index(group.rank)
        self._circle = [order[position - i] for i in range(group.world_size)]
        self._sources = [self._circle[distance] for distance in distances(group.world_size)]
        self._targets = [self._circle[-distance] for distance in distances(group.world_size)]

    def connect(self) -> Mesh | None:
        """Returns the mesh if every rank has succeeded. A rank that fails still takes part in the rounds."""
        group = self._group
        failure = mesh = None
        credentials = b""
        with contextlib.ExitStack() as listening:
            listeners: list[socket.socket] = []
            try:
                family = socket.AF_INET6 if ":" in self._host else socket.AF_INET
                for _ in self._sources:
                    listeners.append(listening.enter_context(socket.create_server((self._host, 0), family=family)))
                if self._encrypted and group.rank == 0:
                    credentials = create_credentials(self._seconds)
            except OSError as e:
                failure = f"rank {group.rank}: {e}"
            own = [_Port(each.getsockname()[:2], secrets.token_bytes(2 * _SECRET_BYTES)) for each in listeners]
            failures, ports, all_credentials = zip(*group.share((failure, own, credentials)), strict=True)
            if not any(failures):
                try:
                    theirs = [ports[target][i] for i, target in enumerate(self._targets)]
                    mesh = self._open(listeners, own, theirs, TLS(all_credentials[0]) if self._encrypted else None)
                except (OSError, RuntimeError) as e:  # A RuntimeError means that no thread can be started.
                    failure = f"rank {group.rank}: {e}"
                failures = tuple(group.share(failure))
        if not any(failures):
            return mesh
        if group.rank == 0:
            _log.warning(
                "the ranks of group %r cannot connect to each other (%s), so they use the slower object store",
                group.name,
                next(filter(None, failures)),
            )
        return None

    def _open(self, listeners: list[socket.socket], own: list[_Port], theirs: list[_Port], tls: TLS | None) -> Mesh:
        """Opens all links at the same time, because each handshake needs both of its ranks."""

        def security(peer: int) -> TLS | None:
            return None if self._places[peer].node == self._places[self._group.rank].node else tls

        def dial(peer: int, port: _Port) -> Link:
            return Link(self._opened.enter_context(_dial(port, security(peer), self._seconds)), peer)

        def accept(peer: int, listener: socket.socket, port: _Port) -> Link:
            return Link(self._opened.enter_context(_accept(listener, port.secret, security(peer), self._seconds)), peer)

        with ThreadPoolExecutor(max(1, 2 * len(listeners)), "mobula-collective") as threads:
            incoming = threads.map(accept, self._sources, listeners, own)
            outgoing = threads.map(dial, self._targets, theirs)
            return Mesh(self._circle, list(outgoing), list(incoming), self._encrypted)


def _dial(port: _Port, tls: TLS | None, seconds: float) -> socket.socket:
    """Returns a connection to a port whose owner has proved that it has the secret."""
    with contextlib.ExitStack() as opened:
        connection = opened.enter_context(socket.create_connection(port.address, seconds))
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls is not None:
            connection = opened.enter_context(tls.wrap(connection, server=False))
        connection.sendall(port.secret[:_SECRET_BYTES])
        if not _proves(connection, port.secret[_SECRET_BYTES:]):
            raise ConnectionError(f"the process at {port.address[0]} is not a rank of the group")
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
