"""Allreduce and broadcast of large arrays over TCP connections between the ranks.

Between nodes, the object store costs two more copies than a socket that sends from one array into another. These
connections are not encrypted, so ranks use them only within one machine, or if the group has allowed that. Each rank
sends to the next rank and receives from the previous one.

The kernel reads what a rank sends directly from the rank's array. So a rank changes a part that it has sent only after
the next rank has received that part, and an operation returns only after all ranks have received everything.
"""

from __future__ import annotations

import contextlib
import hmac
import secrets
import select
import socket
import time
from collections.abc import Callable, Iterator
from typing import Any

import mobula
from mobula._session.process import session
from mobula.util import get_node_ip_address
from mobula.util.collective._group import Group
from mobula.util.collective._zerocopy import ZeroCopySender

SMALLEST_BYTES = 1 << 20
"""A smaller array goes through the object store."""
PIECE_BYTES = 1 << 20
"""A piece of this size is still in the CPU's cache when it is added or forwarded."""
_SECRET_BYTES = 16
_CONNECT_SECONDS = 30


class Ring:
    """A rank's connections to its two neighbours."""

    def __init__(self, group: Group, to_next: socket.socket, from_previous: socket.socket) -> None:
        self._rank = group.rank
        self._size = group.world_size
        self._timeout = group.timeout
        self._to_next = to_next
        self._from_previous = from_previous
        to_next.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        to_next.setblocking(False)
        from_previous.setblocking(False)
        self._sender = ZeroCopySender(to_next)

    def close(self) -> None:
        """Closes both connections. A neighbour that waits for this rank then fails."""
        self._sender.close()
        self._to_next.close()
        self._from_previous.close()

    def allreduce(self, flat: Any, combine: Callable[..., Any]) -> None:
        """Replaces an array by the combination of the arrays of all ranks.

        combine is a NumPy function such as ``add``.
        """
        import numpy

        length = PIECE_BYTES // flat.itemsize
        scratch = numpy.empty(length, flat.dtype)
        for start in range(0, flat.size, length * self._size):
            parts = numpy.array_split(flat[start : start + length * self._size], self._size)
            for step in range(1, self._size):  # Afterwards, rank r has the complete part r.
                own = parts[self._rank - step - 1]
                self._shift(parts[self._rank - step], scratch[: own.size])
                combine(scratch[: own.size], own, out=own)
            # A complete part proves that the next rank has received the part that it replaces.
            for step in range(1, self._size):
                self._shift(parts[self._rank - step + 1], parts[self._rank - step])
        self._finish()

    def broadcast(self, flat: Any, source: int) -> None:
        """Fills an array from one rank. Each rank forwards a piece while it receives the next piece."""
        forwards = (self._rank + 1) % self._size != source
        if self._rank == source:
            self._shift(flat, None)
        elif not forwards:
            self._shift(None, flat)
        else:
            length = PIECE_BYTES // flat.itemsize
            piece = None
            for start in range(0, flat.size, length):
                previous, piece = piece, flat[start : start + length]
                self._shift(previous, piece)
            self._shift(piece, None)
        self._finish()

    def _finish(self) -> None:
        """Passes two barriers with the other ranks.

        The first shows that all ranks have received their data. The second shows that no rank had failed by then. The
        caller of a failed rank may have changed its array while the next rank was still reading it.
        """
        import numpy

        tokens: Any = numpy.zeros((2, 1), "uint8")
        for _ in range(2 * (self._size - 1)):
            self._shift(tokens[0], tokens[1])

    def _shift(self, outgoing: Any, incoming: Any) -> None:
        """Sends one array to the next rank, and meanwhile fills another array from the previous rank.

        Either array may be None.
        """
        unsent, unfilled = (memoryview(b"" if array is None else array.view("uint8")) for array in (outgoing, incoming))
        while unsent or unfilled:
            sent = self._send(unsent) if unsent else 0
            received = self._receive(unfilled) if unfilled else 0
            unsent = unsent[sent:]
            unfilled = unfilled[received:]
            if not sent and not received:
                self._wait(sending=bool(unsent), receiving=bool(unfilled))

    def _send(self, data: memoryview) -> int:
        try:
            return self._sender.send(data)
        except BlockingIOError:
            return 0
        except OSError as e:
            raise self._left(1) from e

    def _receive(self, into: memoryview) -> int:
        try:
            received = self._from_previous.recv_into(into)
        except BlockingIOError:
            return 0
        except OSError as e:
            raise self._left(-1) from e
        if not received:
            raise self._left(-1)
        return received

    def _wait(self, *, sending: bool, receiving: bool) -> None:
        poll = select.poll()
        if sending:
            poll.register(self._to_next, select.POLLOUT)
        if receiving:
            poll.register(self._from_previous, select.POLLIN)
        if not poll.poll(min(1000 * self._timeout, 2**31 - 1)):
            raise TimeoutError(
                f"rank {(self._rank + (-1 if receiving else 1)) % self._size} made no progress for {self._timeout:g} s"
            )

    def _left(self, offset: int) -> ConnectionError:
        return ConnectionError(
            f"rank {(self._rank + offset) % self._size} failed during the operation, "
            "so the array may be partly overwritten"
        )


class Connector:
    """Decides with the other ranks whether a group uses TCP, and keeps the connections."""

    def __init__(self, group: Group) -> None:
        self._group = group
        self._ring: Ring | None = None
        self._uses_store = False

    def close(self) -> None:
        """Closes the connections, if there are any."""
        if self._ring is not None:
            self._ring.close()
            self._ring = None

    @contextlib.contextmanager
    def ring(self, array: Any) -> Iterator[Ring | None]:
        """Gives the connections for one operation of all ranks, or None if the array goes through the object store."""
        if self._uses_store or array.nbytes < SMALLEST_BYTES or array.dtype.kind not in "biufc":
            yield None
            return
        # The hub also checks here that all ranks make the same call.
        if not all(self._group.share(self._ring is not None)):
            self.close()
            self._ring = self._connect()
            self._uses_store = self._ring is None
        try:
            yield self._ring
        except BaseException:
            self.close()  # Bytes of this operation may still be in the connections.
            raise

    def _connect(self) -> Ring | None:
        """Connects all ranks, or none of them."""
        group = self._group
        address = "" if session().gateway else get_node_ip_address()
        nodes, addresses, encrypt = zip(
            *group.share((mobula.get_runtime_context().get_node_id(), address, group.encrypt)), strict=True
        )
        if len(set(nodes)) == 1:
            return None  # Shared memory is faster.
        if not all(addresses):
            return None  # No node can reach a remote driver.
        if len(set(addresses)) == 1:
            address = "127.0.0.1"
        elif any(encrypt):
            return None
        secret = secrets.token_bytes(2 * _SECRET_BYTES)
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        with socket.create_server((address, 0), family=family) as listener, contextlib.ExitStack() as opened:
            next_address, next_port, next_secret = group.share((address, listener.getsockname()[1], secret))[
                (group.rank + 1) % group.world_size
            ]
            limit = min(_CONNECT_SECONDS, group.timeout / 4)  # The other ranks wait at the hub meanwhile.
            ring = None
            failure = None
            try:
                to_next = opened.enter_context(socket.create_connection((next_address, next_port), limit))
                to_next.sendall(next_secret[:_SECRET_BYTES])
                from_previous = opened.enter_context(_accept(listener, secret, limit))
                if not _proves(to_next, next_secret[_SECRET_BYTES:]):
                    raise ConnectionError("the next rank did not answer")
                ring = Ring(group, to_next, from_previous)
            except OSError as e:
                failure = f"rank {group.rank}: {e}"
            failures = "; ".join(filter(None, group.share(failure)))
            if not failures:
                opened.pop_all()
                return ring
        if any(encrypt):
            return None  # The nodes are in different containers that have the same address.
        raise ConnectionError(
            f"the ranks cannot connect to each other ({failures}): allow TCP between their machines, "
            "or leave out encrypt=False"
        )


def _accept(listener: socket.socket, secret: bytes, seconds: float) -> socket.socket:
    """Returns the first connection that sends the first half of the secret, and answers it with the second half."""
    deadline = time.monotonic() + seconds
    while (left := deadline - time.monotonic()) > 0:
        listener.settimeout(left)
        connection, _ = listener.accept()
        connection.settimeout(left)
        if _proves(connection, secret[:_SECRET_BYTES]):
            connection.sendall(secret[_SECRET_BYTES:])
            return connection
        connection.close()
    raise TimeoutError("the previous rank did not connect")


def _proves(connection: socket.socket, secret: bytes) -> bool:
    """Reports whether the next bytes from a connection are the secret."""
    received = b""
    with contextlib.suppress(OSError):
        while len(received) < len(secret) and (more := connection.recv(len(secret) - len(received))):
            received += more
    return hmac.compare_digest(received, secret)
