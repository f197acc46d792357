"""Measures the rate of plain TCP between two nodes, which is the yardstick of all patterns."""

from __future__ import annotations

import os
import socket
import time
from concurrent.futures import ThreadPoolExecutor

from mobula._network_bench.team import Team

_CONNECT_SECONDS = 5.0
_CHUNK = 1 << 20


def tcp_rate(team: Team, size: int) -> float | None:
    """Returns the bytes per second from the driver's node to the first actor's node.

    Returns None if the nodes cannot connect on a port of their choice, as behind a firewall.
    """
    own = team.own_node()
    (host,) = [node["NodeManagerAddress"] for node in team.ray.nodes() if node["NodeID"] == own]
    try:
        listener = socket.create_server((host, 0), family=socket.AF_INET6 if ":" in host else socket.AF_INET)
    except OSError:  # The node's address is not one of this machine.
        return None
    with listener, ThreadPoolExecutor(1) as pool:
        listener.settimeout(_CONNECT_SECONDS)
        pool.submit(_send, listener, size, team.timeout)  # The receiver notices a failure.
        (rate,) = team.get([team.peers[0].run.remote(_receive, host, listener.getsockname()[1], size)])
    return None if rate is None else float(rate)


def _send(listener: socket.socket, size: int, timeout: float) -> None:
    connection, _ = listener.accept()
    with connection:
        connection.settimeout(timeout)
        chunk = memoryview(os.urandom(_CHUNK))
        for sent in range(0, size, _CHUNK):
            connection.sendall(chunk[: size - sent])


def _receive(host: str, port: int, size: int) -> float | None:
    """Returns the rate after the first quarter of the bytes, so that TCP's slow start does not count."""
    buffer = bytearray(_CHUNK)

    def read(connection: socket.socket, left: int) -> None:
        while left:
            count = connection.recv_into(buffer, min(left, _CHUNK))
            if not count:
                raise ConnectionError("the sender has closed the connection")
            left -= count

    try:
        with socket.create_connection((host, port), _CONNECT_SECONDS) as connection:
            read(connection, size // 4)
            start = time.perf_counter()
            read(connection, size - size // 4)
            return (size - size // 4) / (time.perf_counter() - start)
    except OSError:
        return None
