"""The local address and interface of a node. Its advertised address may be a name, or an address outside a NAT."""

from __future__ import annotations

import ctypes
import ipaddress
import socket
import sys

from mobula._library_api.runtime import route_source

__all__: list[str] = []


def listen(host: str) -> socket.socket:
    """Returns a socket that listens on a free port of one address of this machine."""
    return socket.create_server(
        (host, 0), family=socket.AF_INET6 if ":" in host else socket.AF_INET, backlog=socket.SOMAXCONN
    )


def local_address(advertised: str, peer: str) -> str:
    """Returns the IP address of this machine at which connections to ``advertised`` arrive from the node ``peer``."""
    try:
        candidates = [str(info[4][0]) for info in socket.getaddrinfo(advertised, None, type=socket.SOCK_STREAM)]
    except socket.gaierror:
        candidates = []  # Only other machines know the name.
    for address in candidates:
        # Many machines resolve their own name to a loopback address, which other machines cannot reach.
        if (address == advertised or not ipaddress.ip_address(address).is_loopback) and interface_of(address):
            return address
    if source := route_source(peer):
        return source
    raise OSError(
        f"this node advertises {advertised}, which is not an address of its machine, "
        f"and has no route to the node at {peer}: check --advertise"
    )


class _InterfaceAddress(ctypes.Structure):
    """The first fields of C's ``struct ifaddrs``."""

    _fields_ = (
        ("next", ctypes.c_void_p),
        ("name", ctypes.c_char_p),
        ("flags", ctypes.c_uint),
        ("address", ctypes.c_void_p),
    )


def interface_of(address: str) -> str | None:
    """Returns the name of the network interface that has an IP address. It asks ``getifaddrs``, as gloo does."""
    wanted = ipaddress.ip_address(address)
    if wanted.is_loopback:
        wanted = ipaddress.ip_address("127.0.0.1" if wanted.version == 4 else "::1")
    family, start = (socket.AF_INET, 4) if wanted.version == 4 else (socket.AF_INET6, 8)
    libc = ctypes.CDLL(None, use_errno=True)
    first = ctypes.c_void_p()
    if libc.getifaddrs(ctypes.byref(first)) != 0:
        raise OSError(ctypes.get_errno(), "the network interfaces cannot be listed")
    try:
        pointer = first.value
        while pointer:
            entry = _InterfaceAddress.from_address(pointer)
            if (
                entry.address
                and _family(entry.address) == family
                and ctypes.string_at(entry.address + start, len(wanted.packed)) == wanted.packed
            ):
                return str(entry.name.decode())
            pointer = entry.next
    finally:
        libc.freeifaddrs(first)
    return None


def _family(sockaddr: int) -> int:
    """Returns the family of C's ``struct sockaddr``."""
    return (
        ctypes.c_ushort.from_address(sockaddr) if sys.platform == "linux" else ctypes.c_ubyte.from_address(sockaddr + 1)
    ).value
