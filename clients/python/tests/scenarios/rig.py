"""Starts nodes with the mobula program, as an operator does, and injects failures."""

from __future__ import annotations

import json
import os
import random
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import mobula

TIMEOUT_S = 40
STORE_BYTES = 64 << 20
FAR: dict[str, Any] = {"num_cpus": 0, "resources": {"far": 0.01}}


def until(condition: Callable[[], object], timeout: float = TIMEOUT_S) -> None:
    """Polls until the condition is true."""
    end = time.monotonic() + timeout
    while not condition():
        assert time.monotonic() < end, "it did not become true in time"
        time.sleep(0.02)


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
    until(lambda: ended(pid))


class Node:
    """A node with a directory and its own loopback address, so that no other process takes its port while it is down."""

    def __init__(self, binary: str, directory: Path, command: list[str], flags: tuple[str, ...]) -> None:
        self.binary, self.directory = binary, directory
        self.host = "127." + ".".join(str(random.SystemRandom().randrange(1, 255)) for _ in range(3))
        self.server = command == ["up"] or "--control" in flags
        self._command = [binary, *command, f"--dir={directory}", f"--listen={self.host}", "--gpus=0", f"--store-bytes={STORE_BYTES}", *flags]
        self._output = directory.with_suffix(".log")
        self.start()

    def start(self) -> None:
        """Starts or restarts the node."""
        with self._output.open("w") as output:
            self.process = subprocess.Popen(self._command, stdout=output, stderr=output)
        until(lambda: "Mobula is ready" in self.log() or self.process.poll() is not None)
        assert self.process.poll() is None, self.log()
        self.id: str = json.loads((self.directory / "node").read_text())["node"]

    def log(self) -> str:
        """Returns the node's output since its last start."""
        return self._output.read_text()

    def end(self, how: signal.Signals = signal.SIGKILL) -> None:
        """Stops the node with a signal."""
        self.process.send_signal(how)
        self.process.wait(TIMEOUT_S)

    def connect(self) -> None:
        """Makes this process a driver at the node."""
        mobula.init(address=str(self.directory), namespace="scenarios")

    def run(self, *words: str) -> subprocess.CompletedProcess[str]:
        """Runs a command of the mobula program at the node."""
        return subprocess.run([self.binary, *words, f"--address={self.directory}"], capture_output=True, text=True, timeout=TIMEOUT_S)

    def status(self) -> Any:
        """Returns what ``mobula status`` says."""
        return json.loads(self.run("status", "--json").stdout)

    def stored(self) -> int:
        """Returns the number of objects in its store."""
        return int(self.status()["store"]["objects"])


class Site:
    """The nodes of one cluster, the head first."""

    far: Node

    def __init__(self, binary: str) -> None:
        self.binary = binary
        self.nodes: list[Node] = []
        self._root = Path(tempfile.mkdtemp(prefix="mobula-site-"))  # the paths of sockets must be short
        self._drivers: list[subprocess.Popen[bytes]] = []
        self._command = ["up"]

    def start(self, *flags: str) -> Node:
        """Starts a node: the head, or one that joins it."""
        node = Node(self.binary, self._root / str(len(self.nodes)), self._command, flags)
        if not self.nodes:
            self._command = next(line for line in node.log().splitlines() if line.startswith("mobula join")).split()[1:]
        self.nodes.append(node)
        return node

    def start_far(self, *flags: str) -> Node:
        """Starts a node with the resource ``far``."""
        self.far = self.start("--cpus=1", "--resource=far=1", *flags)
        return self.far

    def replace_far(self) -> None:
        """Kills that node, and starts another in its place."""
        self.far.end()
        self.start_far()

    @contextmanager
    def down(self) -> Iterator[None]:
        """Kills all servers, and starts them again at the end."""
        servers = [node for node in self.nodes if node.server]
        for node in servers:
            node.end()
        yield
        with ThreadPoolExecutor() as threads:
            list(threads.map(Node.start, servers))
        until(lambda: servers[0].run("list", "jobs").returncode == 0)

    def drive(self, node: Node, code: str) -> subprocess.Popen[bytes]:
        """Starts another driver, and returns when it has run the code. It stays until it is killed."""
        program = f"import mobula\nmobula.init({str(node.directory)!r}, namespace='scenarios')\n{code}\nprint(flush=True)\ninput()"
        driver = subprocess.Popen([sys.executable, "-c", program], stdin=subprocess.PIPE, stdout=subprocess.PIPE, cwd=Path(__file__).parents[1])
        self._drivers.append(driver)
        assert driver.stdout is not None and driver.stdout.readline()
        return driver

    def close(self) -> None:
        """Stops all processes. The logs are shown if the test has failed."""
        mobula.shutdown()
        for driver in self._drivers:
            with driver:
                driver.kill()
        for node in reversed(self.nodes):
            node.end()
            print(f"--- node {node.directory.name}\n{node.log()[-2000:]}")
        shutil.rmtree(self._root)
