"""Serve's gRPC servers and channels.

They run what callers send, and have none of Ray's tokens or certificates, so they keep to loopback.
"""

from __future__ import annotations

import functools
import importlib
from collections.abc import Callable
from typing import Any, NoReturn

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


class _RefusingChannel:
    """Stands for a channel to another machine.

    Serve opens a channel to every replica, even if it then calls the replica as an actor.
    """

    def __init__(self, address: str) -> None:
        self._address = address

    def _refuse(self, *args: object, **kwargs: object) -> NoReturn:
        raise ConnectionError(
            f"the replica at {self._address} listens on loopback only: call it as an actor, which is Serve's default, "
            "not by gRPC"
        )

    def unary_unary(self, *args: object, **kwargs: object) -> Callable[..., NoReturn]:
        return self._refuse

    unary_stream = stream_unary = stream_stream = unary_unary

    async def close(self, grace: float | None = None) -> None:
        """Does nothing, because there is no connection."""


def channel(address: str, options: object = None, asynchronous: bool = False) -> Any:
    """Returns a channel to such a server.

    If the server is on another machine, calls on the channel raise ConnectionError.
    """
    host, _, port = address.rpartition(":")
    if host not in (HOST, get_node_ip_address()):
        return _RefusingChannel(address)
    return importlib.import_module("grpc.aio" if asynchronous else "grpc").insecure_channel(
        f"{HOST}:{port}", options=options
    )


class _Overlay:
    """Has the given names, and all other names of a module."""

    def __init__(self, module: str, **names: object) -> None:
        self._module = module
        vars(self).update(names)

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        return getattr(importlib.import_module(self._module), name)


GRPC = _Overlay(
    "grpc", aio=_Overlay("grpc.aio", server=server, insecure_channel=functools.partial(channel, asynchronous=True))
)
"""Replaces the module ``grpc`` where older releases of Serve create a replica's server and its channels directly."""
