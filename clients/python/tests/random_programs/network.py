"""The networks on which the nodes of a test cluster run. Neither lets a packet leave the machine."""

from __future__ import annotations

import subprocess
from collections.abc import Iterable

from support.nodes import loopback_host

UNSHARE = [
    "unshare",
    "--map-root-user",
    "--net",
    "--mount",
    "--pid",
    "--kill-child",
    "--mount-proc",
    "bash",
    "-euc",
    '"$@"; exit',
    "bash",
]
"""Runs a command in namespaces of its own.

The shell stays as process 1, so that it reaps the workers of killed nodes.
"""

_ROUTER = """
mount -t tmpfs none /run
ip link set lo up
echo 1 > /proc/sys/net/ipv4/ip_forward
"""
_HOST = """
ip netns add {slot}
ip link add to-{slot} type veth peer name wire netns {slot}
ip addr add 10.77.{number}.1/24 dev to-{slot}
ip link set to-{slot} up
nsenter --net=/run/netns/{slot} sh -ec '
  ip addr add 10.77.{number}.2/24 dev wire; ip link set lo up; ip link set wire up
  ip route add default via 10.77.{number}.1'
"""


def namespaces_available() -> bool:
    """Reports whether the system allows the namespaces that ``Routed`` needs."""
    try:
        return (
            subprocess.run(
                [*UNSHARE, "bash", "-euc", _ROUTER + _HOST.format(slot="probe", number=1)], capture_output=True
            ).returncode
            == 0
        )
    except OSError:
        return False


class Loopback:
    """Gives each slot a loopback address of its own, so that no other test takes its port. It cannot be partitioned."""

    def __init__(self, slots: Iterable[str]) -> None:
        self.hosts = {slot: loopback_host() for slot in slots}

    def prefix(self, slot: str) -> list[str]:
        """Returns the words that run a command on the host of a slot."""
        return []

    def set_cut(self, one: str, other: str, cut: bool) -> None:
        """Drops all packets between two slots, or stops dropping them."""
        raise NotImplementedError("a partition needs network namespaces")


class Routed(Loopback):
    """Gives each slot a network namespace, and routes between them. This process must run under ``UNSHARE``.

    The nodes cannot use their shortcut for the same host, so values travel over TLS, as they do between machines.
    """

    def __init__(self, slots: Iterable[str]) -> None:
        numbers = {slot: number for number, slot in enumerate(slots, 1)}
        self.hosts = {slot: f"10.77.{number}.2" for slot, number in numbers.items()}
        subprocess.run(
            ["bash", "-euc", _ROUTER + "".join(_HOST.format(slot=slot, number=n) for slot, n in numbers.items())],
            check=True,
        )

    def prefix(self, slot: str) -> list[str]:
        """Returns the words that run a command on the host of a slot."""
        return ["nsenter", f"--net=/run/netns/{slot}"]

    def set_cut(self, one: str, other: str, cut: bool) -> None:
        """Drops all packets between two slots, or stops dropping them."""
        for source, destination in (one, other), (other, one):
            rule = ["from", self.hosts[source], "to", self.hosts[destination], "blackhole"]
            subprocess.run(["ip", "rule", "add" if cut else "del", *rule], check=True)
