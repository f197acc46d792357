"""One direct connection between two ranks. It carries data in one direction, with or without TLS."""

from __future__ import annotations

import contextlib
import select
import socket
import ssl
from collections.abc import Iterator

from mobula.util.collective._zerocopy import ZeroCopySender

_WOULD_BLOCK = BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError
_KEEPALIVE_SECONDS = 60
"""Firewalls forget a connection that is idle for some minutes, as it may be between two operations."""


class LinkError(Exception):
    """A link is unusable. Its peer may only have closed it because another rank has failed."""

    def __init__(self, peer: int, *, silent: bool = False) -> None:
        super().__init__(f"the link with rank {peer} is {'silent' if silent else 'broken'}")
        self.peer = peer
        self.silent = silent


class Link:
    """A connection whose calls never block. They raise LinkError if it is broken."""

    def __init__(self, connection: socket.socket, peer: int) -> None:
        self.peer = peer  # the rank at the other end
        self._connection = connection
        self._sender: socket.socket | ZeroCopySender = connection
        connection.setblocking(False)
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        if hasattr(socket, "TCP_KEEPIDLE"):
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, _KEEPALIVE_SECONDS)

    def fileno(self) -> int:
        return self._connection.fileno()

    def close(self) -> None:
        """Closes the connection, even if a forked process has inherited it. The peer still gets what was sent."""
        with contextlib.suppress(OSError):
            self._connection.shutdown(socket.SHUT_RDWR)
        self._connection.close()

    @contextlib.contextmanager
    def zero_copy(self) -> Iterator[None]:
        """Lets the kernel read sent data from the caller's memory. The connection must not use TLS."""
        with contextlib.closing(ZeroCopySender(self._connection)) as self._sender:
            try:
                yield
            finally:
                self._sender = self._connection

    def send(self, data: memoryview) -> int:
        """Sends the start of data, and returns how many bytes that were. The next call must pass the rest."""
        try:
            return self._sender.send(data)
        except _WOULD_BLOCK:
            return 0
        except OSError as e:
            if e.errno is None:  # A signal handler has raised it.
                raise
            raise LinkError(self.peer) from e

    def receive(self, into: memoryview) -> int:
        """Fills the start of a buffer with what has arrived, and returns how many bytes that were."""
        filled = 0
        try:
            while filled < len(into):  # TLS returns one record of 16 KiB at a time.
                received = self._connection.recv_into(into[filled:])
                if not received:
                    raise LinkError(self.peer)
                filled += received
        except _WOULD_BLOCK:
            pass
        except OSError as e:
            if e.errno is None:
                raise
            raise LinkError(self.peer) from e
        return filled


def wait(sending: Link | None, receiving: Link | None, seconds: float) -> bool:
    """Waits until one of the links can make progress. Returns False if the time passes first."""
    poll = select.poll()
    if sending is not None:
        poll.register(sending, select.POLLOUT)
    if receiving is not None:
        poll.register(receiving, select.POLLIN)
    return bool(poll.poll(min(1000 * seconds, 2**31 - 1)))
