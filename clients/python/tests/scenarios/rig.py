"""Starts nodes with the mobula program, as an operator does, and injects failures."""

from __future__ import annotations

import functools
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any, cast

import support.eventually
from support import nodes

import mobula

TIMEOUT_S = 40
STORE_BYTES = 64 << 20
FAR: dict[str, Any] = {"num_cpus": 0, "resources": {"far": 0.01}}


eventually = functools.partial(support.eventually.eventually, seconds=TIMEOUT_S, pause=0.02)
"""Waits no longer than `get` does."""


def get(refs: Any) -> Any:
    """Is ``mobula.get`` with a timeout, so that a hang fails the test."""
    return mobula.get(refs, timeout=TIMEOUT_S)


def finish(*refs: Any) -> None:
    """Waits for results without fetching them."""
    assert not mobula.wait(list(refs), num_returns=len(refs), timeout=TIMEOUT_S, fetch_local=False)[1]


def ended(pid: int) -> bool:
    """Reports whether a process has exited."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "Z"
    except (FileNotFoundError, ProcessLookupError):
        return True


def kill(pid: int) -> None:
    """Kills a process of the test, and waits until it has exited."""
    os.kill(pid, signal.SIGKILL)
    eventually(lambda: ended(pid))


class Node(nodes.Node):
    """A node with the operations that scenarios repeat."""

    start_stop_seconds = command_seconds = TIMEOUT_S

    def init(self) -> None:
        """Makes this process a driver at the node."""
        mobula.init(address=str(self.directory), namespace="scenarios")

    def status(self) -> Any:
        """Returns the output of ``mobula status``."""
        return self.query("status")

    def stored(self) -> int:
        """Returns the number of objects in its store."""
        return int(self.status()["store"]["objects"])


class Site:
    """The nodes of one cluster, the head first."""

    far: Node

    def __init__(self, group: nodes.Nodes) -> None:
        self.nodes = cast(list[Node], group.started)
        self._group = group
        self._drivers: list[subprocess.Popen[bytes]] = []

    def start(self, *flags: str) -> Node:
        """Starts a node: the head, or one that joins it."""
        command = self.nodes[0].join_arguments() if self.nodes else ["up"]
        common = [f"--listen={nodes.loopback_host()}", "--gpus=0", f"--store-bytes={STORE_BYTES}"]
        node = Node(self._group.binary, self._group.directory / str(len(self.nodes)), *command, *common, *flags)
        self.nodes.append(node)
        return node

    def start_far(self, *flags: str) -> Node:
        """Starts a node with the resource ``far``."""
        self.far = self.start("--cpus=1", "--resource=far=1", *flags)
        return self.far

    def replace_far(self) -> None:
        """Kills that node, and starts another in its place."""
        self.far.kill()
        self.start_far()

    @contextmanager
    def down(self) -> Iterator[None]:
        """Kills all servers, and starts them again at the end."""
        servers = [node for node in self.nodes if node is self.nodes[0] or "--control" in node.arguments]
        for node in servers:
            node.kill()
        yield
        with ThreadPoolExecutor() as threads:
            list(threads.map(Node.start, servers))
        eventually(lambda: servers[0].run("list", "jobs").returncode == 0)

    def drive(self, node: Node, code: str) -> subprocess.Popen[bytes]:
        """Starts another driver, and returns when it has run the code. It stays until it is killed."""
        program = (
            f"import mobula\nmobula.init({str(node.directory)!r}, namespace='scenarios')\n{code}\nprint(flush=True)\n"
            "input()"
        )
        driver = subprocess.Popen(
            [sys.executable, "-c", program],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            cwd=Path(__file__).parents[1],
        )
        self._drivers.append(driver)
        assert driver.stdout is not None and driver.stdout.readline()
        return driver

    def close(self) -> None:
        """Stops all drivers."""
        mobula.shutdown()
        for driver in self._drivers:
            with driver:
                driver.kill()
