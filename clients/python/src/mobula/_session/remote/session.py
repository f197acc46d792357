"""What a remote driver's session does differently."""

from __future__ import annotations

import math
import socket
from collections.abc import Callable, Sequence

from mobula._gen import session_pb2
from mobula._session.remote.store import RemoteStore
from mobula._session.session import Session
from mobula._session.shared_types import Stored


class RemoteSession(Session):
    """A session through a relay.

    The relay reports a network that is down, and gives up eventually, so this class sets no time limits of its own.
    """

    _handshake_seconds = math.inf

    def __init__(
        self,
        sock: socket.socket,
        hello: session_pb2.Hello,
        directory: str,
        gateway: str,
        *,
        notice: Callable[[session_pb2.Notice], None] | None = None,
        unhandled: Callable[[bytes], None] | None = None,
    ) -> None:
        """Opens a session with the relay in a directory, which is connected to the address ``gateway``.

        See `Session`.
        """
        self.gateway = gateway
        self._store = RemoteStore(self, directory)
        super().__init__(sock, hello, notice=notice, unhandled=unhandled)
        self.payloads.store = self._store

    @property
    def peer(self) -> str:
        """Names the other end of the session in messages."""
        return f"the cluster at {self.gateway}"

    def _on_silence(self) -> None:
        pass

    def get_one(self, object_id: bytes, timeout: float | None = None) -> Stored:
        """Returns the value of an object. The timeout includes its download."""
        return super().get_one(object_id) if timeout is None else self.get((object_id,), timeout)[0]

    def get(
        self,
        ids: Sequence[bytes],
        timeout: float | None = None,
        *,
        release_cpu: bool = True,
        meanwhile: Callable[[list[Stored]], None] | None = None,
    ) -> list[Stored]:
        """Returns the values of objects. The timeout includes their downloads."""
        with self._store.getting(ids, timeout):
            return super().get(ids, timeout, release_cpu=release_cpu, meanwhile=meanwhile)
