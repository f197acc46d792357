"""Starts and replaces the nodes on which random programs run."""

from __future__ import annotations

import itertools
import json
import os
import subprocess
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from .network import Loopback
from .steps import HOME, SLOTS

SERVERS = ("s1", "s2", "s3")
"""The slots of the servers. They run no tasks."""
ALL_SLOTS = (*SERVERS, HOME, *SLOTS)
TIMEOUT_S = 60

_STORE_BYTES = 16 << 20


def until(condition: Callable[[], object], what: str) -> None:
    """Polls until a condition is true."""
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {TIMEOUT_S} s until {what}")
        time.sleep(0.02)


class Node:
    """One process of a node. Its output is appended to a file beside its directory."""

    def __init__(self, slot: str, binary: str, command: list[str], directory: Path) -> None:
        self.slot, self.binary, self.directory = slot, binary, directory
        self._output = directory.with_suffix(".log")
        with self._output.open("ab") as output:
            self._start = output.tell()
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        try:
            until(lambda: "Mobula is ready" in self.log() or self.process.poll() is not None, f"{directory.name} is ready")
            if self.process.poll() is not None:
                raise RuntimeError(f"{directory.name} did not start: {self.log()}")
        except BaseException:
            self.kill()
            raise
        self.id: str = json.loads((directory / "node").read_text())["node"]
        self.first_descriptors, self.first_resident_bytes = len(self.descriptors()), self.resident_bytes()

    def log(self) -> str:
        """Returns the output of this process."""
        return self._output.read_bytes()[self._start :].decode(errors="replace")

    def kill(self) -> None:
        """Kills the process, unless it has exited."""
        self.process.kill()
        self.process.wait()

    def run(self, *words: str) -> subprocess.CompletedProcess[str]:
        """Runs a command of the mobula program at this node."""
        return subprocess.run([self.binary, *words, f"--address={self.directory}"], capture_output=True, text=True, timeout=2 * TIMEOUT_S)

    def query(self, *words: str) -> Any:
        """Returns the JSON output of a command."""
        done = self.run(*words, "--json")
        if done.returncode:
            raise RuntimeError(f"mobula {' '.join(words)} at {self.directory.name}: {done.stderr}")
        return json.loads(done.stdout)

    def descriptors(self) -> list[str]:
        """Returns what the open descriptors of the process refer to."""
        return [os.path.realpath(path).rpartition("/fd/")[2] for path in Path(f"/proc/{self.process.pid}/fd").iterdir()]

    def resident_bytes(self) -> int:
        """Returns the resident memory of the process."""
        return int(Path(f"/proc/{self.process.pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")


class Cluster:
    """Has one node in each slot.

    Attributes:
        binaries: the program that the next node of each slot runs.
        nodes: the current node of each slot.
        started: all nodes, including those that have exited.
    """

    def __init__(self, directory: Path, network: Loopback, binaries: Mapping[str, str]) -> None:
        self.directory, self.network, self.binaries = directory, network, dict(binaries)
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
        directory = directory or self.directory / f"{slot}-{next(self._numbers)}"
        flags = [f"--dir={directory}", f"--listen={self.network.hosts[slot]}", "--gpus=0", f"--store-bytes={_STORE_BYTES}"]
        flags += [f"--spill-dir={directory / 'spill'}"]
        flags += ["--cpus=0"] if slot in SERVERS else ["--cpus=2", f"--resource={slot}=100"]
        flags += ["--resource=bundle=4"] if slot in SLOTS else []
        node = Node(slot, self.binaries[slot], [*self.network.prefix(slot), self.binaries[slot], *self._command(slot), *flags], directory)
        self.started.append(node)
        self.nodes[slot] = node
        return node

    def _command(self, slot: str) -> list[str]:
        if slot == SERVERS[0]:
            return ["up"]
        addresses = ",".join(self.network.hosts[server] for server in SERVERS if server in self.nodes and server != slot)
        token = (self.nodes[SERVERS[0]].directory / "join-token").read_text().strip()
        return ["join", addresses, f"--token={token}", *(["--control"] if slot in SERVERS else [])]

    def close(self) -> None:
        """Kills all nodes. Their workers die with them."""
        for node in reversed(self.started):
            node.kill()
