"""Runs each node on a host of its own. The nodes and the driver belong to an ordinary user."""

from __future__ import annotations

import signal
import subprocess
import time
from collections.abc import Mapping
from pathlib import Path

from support.hosts import Host, Hosts, command_pid, send_signal

from .cluster import TIMEOUT_S, Cluster, Node
from .driver import VARIABLES, DriverProcess
from .faults import Faults
from .program import LONG_S
from .steps import HOME, SLOTS, Step

_LEASE_S = 15
_SHORT_OUTAGE_S = 4
"""An outage of this length must lose nothing."""


class _Network:
    """Has a host for each slot. One host has its Python at another path."""

    def __init__(self, group: Hosts, slots: Mapping[str, str]) -> None:
        self._group = group
        self.hosts = {
            slot: group.add(slot, environment="/home/team/venv" if slot == SLOTS[0] else "/opt/mobula").address
            for slot in slots
        }

    def prefix(self, slot: str) -> list[str]:
        return self._group.added[slot].prefix(MOBULA_LEASE=f"{_LEASE_S}s")


class _Node(Node):
    """A node whose process is a grandchild of this process, and whose commands run on its host."""

    @property
    def pid(self) -> int:
        return command_pid(self.process)

    def stop(self, how: signal.Signals = signal.SIGTERM) -> None:
        send_signal(self.process, how)
        self.process.wait(TIMEOUT_S)

    def run(self, *arguments: str, cwd: Path | None = None) -> subprocess.CompletedProcess[str]:
        command = [*self.prefix, f"MOBULA_ADDRESS={self.directory}", self.binary, *arguments]
        return subprocess.run(command, capture_output=True, text=True, timeout=self.command_seconds, check=False)


class HostCluster(Cluster):
    """A cluster whose hosts have their disks in a directory below /tmp."""

    node_type = _Node

    def __init__(self, directory: Path, binaries: Mapping[str, str]) -> None:
        self.group = Hosts(directory, binaries[HOME])
        network = _Network(self.group, binaries)
        super().__init__(
            self.group.shared, network, binaries, DriverProcess(self.group.added[HOME].prefix(**VARIABLES))
        )

    def directory_of(self, slot: str) -> Path:
        """Returns the home directory on the slot's host."""
        return self.group.added[slot].path("")

    def _command(self, slot: str) -> list[str]:
        """Lets a new member wait, because another fault may have taken the server away."""
        return [*super()._command(slot), *([f"--join-timeout={TIMEOUT_S}s"] if slot in SLOTS else [])]

    def close(self) -> None:
        """Ends the hosts."""
        self.group.close()
        self.driver.close()
        super().close()


class HostFaults(Faults):
    """Adds pulled cables, power cuts and delay."""

    def finish(self) -> None:
        """Also ends the delays."""
        super().finish()
        for host in self._cluster.group.added.values():
            host.cable.delay(0)

    def _host(self, node: Node) -> Host:
        return self._cluster.group.added[node.slot]

    def _delay(self, step: Step, node: Node) -> None:
        self._host(node).cable.delay(step.seconds)

    def _cable(self, step: Step, node: Node) -> None:
        """Pulls a cable. A node that loses its lease must join again by itself."""
        if long := step.seconds == LONG_S:
            self._note_loss()
        self._host(node).cable.pull()
        time.sleep(_LEASE_S + 2 if long else _SHORT_OUTAGE_S)
        self._host(node).cable.plug()
        if long:
            node.await_rejoin()

    def _power(self, step: Step, node: Node) -> None:
        """Cuts the power, and then starts the node in its old directory, as a service manager would."""
        if node.slot in SLOTS:  # A server runs no tasks, so its restart within the lease must lose nothing.
            self._note_loss()
        self._host(node).power_off()
        node.process.wait(TIMEOUT_S)
        time.sleep(_LEASE_S + 2 if step.seconds == LONG_S else step.seconds)
        self._host(node).power_on()
        self._cluster.start(node.slot, node.directory)
