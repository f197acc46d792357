"""Starts and replaces the nodes on which random programs run."""

from __future__ import annotations

import contextlib
import itertools
import os
from collections.abc import Mapping
from pathlib import Path

from support import nodes
from support.eventually import eventually

from .driver import Driver, DriverProcess
from .network import Loopback
from .steps import HOME, SERVERS, SLOTS

ALL_SLOTS = (*SERVERS, HOME, *SLOTS)
TIMEOUT_S = 60

_STORE_BYTES = 16 << 20


class Node(nodes.Node):
    """A node in a slot. It remembers what it used at its start, so that a leak can be detected."""

    def __init__(self, slot: str, binary: str, directory: Path, *arguments: str, prefix: list[str]) -> None:
        super().__init__(binary, directory, *arguments, prefix=prefix)
        self.slot = slot
        self.prefix = prefix
        self._rejoins = 0
        self.first_descriptors, self.first_resident_bytes = len(self.descriptors()), self.resident_bytes()

    @property
    def pid(self) -> int:
        """The id of the node's process."""
        return self.process.pid

    def descriptors(self) -> list[str]:
        """Returns what the open descriptors of the process refer to."""
        targets = []
        for path in Path(f"/proc/{self.pid}/fd").iterdir():
            # The process may have closed the descriptor since the listing.
            with contextlib.suppress(FileNotFoundError):
                targets.append(os.readlink(path))
        return targets

    def await_rejoin(self) -> None:
        """Waits until the node, which has lost its lease, has joined again."""
        self._rejoins += 1
        eventually(
            lambda: self.log().count("node is ready") > self._rejoins, f"{self.directory.name} to join again", pause=0.1
        )

    def stopped_by_itself(self) -> bool:
        """Reports whether the node has exited, or has lost its lease more often than the faults explain."""
        return self.process.poll() is not None or self.log().count("node is stopping") > self._rejoins

    def resident_bytes(self) -> int:
        """Returns the resident memory of the process."""
        return int(Path(f"/proc/{self.pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")


class Cluster:
    """Has one node in each slot.

    Attributes:
        binaries: the program that the next node of each slot runs.
        nodes: the current node of each slot.
        started: all nodes, including those that have exited.
    """

    node_type = Node

    def __init__(
        self, directory: Path, network: Loopback, binaries: Mapping[str, str], driver: DriverProcess | None = None
    ) -> None:
        self.driver = driver or Driver()
        self.directory = directory
        self.network = network
        self.binaries = dict(binaries)
        self.nodes: dict[str, Node] = {}
        self.started: list[Node] = []
        self._numbers = itertools.count()
        try:
            for slot in binaries:
                self.start(slot)
        except BaseException:
            self.close()
            raise

    def start(self, slot: str, directory: Path | None = None) -> Node:
        """Starts the node of a slot, in a new directory unless one is given."""
        directory = directory or self.directory_of(slot) / f"{slot}-{next(self._numbers)}"
        flags = [f"--listen={self.network.hosts[slot]}", "--gpus=0", f"--store-bytes={_STORE_BYTES}"]
        flags += [f"--spill-dir={directory / 'spill'}"]
        flags += ["--cpus=0"] if slot in SERVERS else ["--cpus=2", f"--resource={slot}=100"]
        flags += ["--resource=bundle=4"] if slot in SLOTS else []
        node = self.node_type(
            slot, self.binaries[slot], directory, *self._command(slot), *flags, prefix=self.network.prefix(slot)
        )
        self.started.append(node)
        self.nodes[slot] = node
        return node

    def directory_of(self, slot: str) -> Path:
        """Returns where the nodes of a slot have their directories."""
        return self.directory

    def _command(self, slot: str) -> list[str]:
        if slot == SERVERS[0]:
            return ["up"]
        addresses = ",".join(
            self.network.hosts[server] for server in SERVERS if server in self.nodes and server != slot
        )
        token = (self.nodes[SERVERS[0]].directory / "join-token").read_text().strip()
        return ["join", addresses, f"--token={token}", *(["--control"] if slot in SERVERS else [])]

    def close(self) -> None:
        """Kills all nodes. Their workers die with them."""
        for node in reversed(self.started):
            node.kill()
