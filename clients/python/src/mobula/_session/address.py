"""The address of this node."""

from __future__ import annotations

import os

from mobula._session.process import process
from mobula._wire.frames import interrupts

_ANYWHERE = "192.0.2.1:9"
"""An address that is reserved for documentation, so only a default route leads to it."""


def get_node_ip_address(address: str = _ANYWHERE) -> str:
    """Returns the address that this program's node advertises to its cluster.

    Without a cluster, or if ``address`` (host:port) is given, it returns the address from which this machine would
    reach ``address``. That is 127.0.0.1 if there is no route. Nothing is sent. For a remote driver whose node is alone,
    it returns the host in the driver's address.
    """
    if address != _ANYWHERE:
        return route_source(host_of(address)) or "127.0.0.1"
    return advertised_host() or gateway_host() or default_address()


def default_address() -> str:
    """Returns the source address of this machine's default route, IPv4 first.

    It returns 127.0.0.1 if there is no such route.
    """
    return route_source(host_of(_ANYWHERE)) or route_source("2001:db8::1") or "127.0.0.1"


def advertised_host() -> str:
    """Returns the host at which other nodes reach this program's node.

    It is empty without a session, or if the node is alone.
    """
    return "" if process.session is None else host_of(process.session.network_address)


def node_directory(address: str) -> str:
    """Returns the directory of a node, given that directory or the address of a socket in it."""
    path = address.removeprefix("unix:")
    return path if os.path.isdir(path) else os.path.dirname(path)


def cluster_address(address: str) -> str:
    """Returns an address for ``init`` that is valid on every machine of a cluster.

    The argument is the path of a node on this machine.

    Any other address is returned unchanged. So is the path of a node whose cluster cannot have other machines.
    internal/registry writes the file.
    """
    if not os.path.exists(address.removeprefix("unix:")):
        return address
    try:
        with open(os.path.join(node_directory(address), "cluster-address"), encoding="utf-8") as file:
            return file.read() or address
    except OSError as e:
        if interrupts(e):
            raise
        return address


def gateway_host() -> str:
    """Returns the host to which a remote driver is connected. It is empty in any other process."""
    if process.session is None or not process.session.gateway:
        return ""
    from urllib.parse import urlsplit

    return urlsplit(process.session.gateway).hostname or ""


def host_of(address: str) -> str:
    """Returns the host of ``host:port`` or ``[host]:port``."""
    return address.rpartition(":")[0].strip("[]")


def route_source(host: str) -> str | None:
    """Returns this machine's address on the route to a host, or None if there is no route.

    Connecting a UDP socket sends no packet.
    """
    import socket

    for family in (socket.AF_INET, socket.AF_INET6):
        try:
            with socket.socket(family, socket.SOCK_DGRAM) as s:
                s.connect((host, 9))
                return str(s.getsockname()[0])
        except OSError as e:
            if interrupts(e):
                raise
    return None
