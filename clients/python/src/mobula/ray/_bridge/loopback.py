"""Serve's gRPC servers and channels. They run what callers send, and have none of Ray's tokens or certificates, so they keep to loopback."""

from __future__ import annotations

import importlib
from typing import Any

from mobula._session.address import get_node_ip_address

HOST = "127.0.0.1"


def server(options: object = None, asynchronous: bool = True) -> Any:
    """Returns a server for asyncio without a port."""
    if not asynchronous:
        raise NotImplementedError("on Mobula, Ray's libraries have gRPC servers for asyncio only")
    made = importlib.import_module("grpc.aio").server(options=options)
    add = made.add_insecure_port
    made.add_insecure_port = lambda address: add(_local(address))  # in case a release does not go through add_port
    return made


def _local(address: str) -> str:
    return f"{HOST}:{address.rpartition(':')[2]}"


def add_port(server: Any, address: str) -> int:
    """Has a server listen on loopback, whichever host the address names. Returns the port."""
    return int(server.add_insecure_port(_local(address)))


def channel(address: str, options: object = None, asynchronous: bool = False) -> Any:
    """Returns a channel to such a server. Raises ConnectionError for one on another machine."""
    host, _, port = address.rpartition(":")
    if host not in (HOST, get_node_ip_address()):
        raise ConnectionError(f"the replica at {address} listens on loopback only: call it as an actor, which is Serve's default, instead of by gRPC")
    return importlib.import_module("grpc.aio" if asynchronous else "grpc").insecure_channel(f"{HOST}:{port}", options=options)
