"""Standing nodes with an HTTP port, for the tests of the Jobs API."""

from __future__ import annotations

import contextlib
import http.client
import json
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from support.eventually import SECONDS, eventually


def environment(**more: str) -> dict[str, str]:
    """Returns this process's variables without those that would change a test. The Python of the tests is first on PATH."""
    unwanted = re.compile(r"RAY_.*|MOBULA_(CACHE_DIR|PYTHON)|CUDA_VISIBLE_DEVICES|(?i:(http|https|all)_proxy)")
    kept = {name: value for name, value in os.environ.items() if not unwanted.fullmatch(name)}
    return kept | {"PATH": os.path.dirname(sys.executable) + os.pathsep + os.environ["PATH"]} | more


class Node:
    """A node of ``mobula up`` or ``mobula join`` that serves the HTTP port."""

    def __init__(self, binary: str, directory: Path, *arguments: str, env: Mapping[str, str] | None = None) -> None:
        self.binary, self.directory = binary, directory
        command = [binary, *arguments, "--dir", str(directory), "--dashboard-port", "0", "--cpus", "1", "--store-bytes", "32MiB"]
        with open(directory.with_suffix(".log"), "ab") as log, open(directory.with_suffix(".out"), "wb") as banner:
            self.process = subprocess.Popen(command, env=environment(**(env or {})), cwd=directory.parent, stdout=banner, stderr=log)
        try:
            eventually(lambda: self.process.poll() is not None or directory.with_suffix(".out").stat().st_size, "the start of the node")
            assert self.process.poll() is None, directory.with_suffix(".log").read_text()
        except BaseException:
            self.kill()
            raise
        access = json.loads((directory / "http-api.json").read_text())
        self.url: str = access["url"]
        self.token: str = access["token"]

    def join_arguments(self) -> list[str]:
        """Returns the arguments with which another node joins this node's cluster."""
        return re.findall(r"mobula (join \S+ --token \S+)", self.directory.with_suffix(".out").read_text())[0].split()

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait(SECONDS)

    def connect(self) -> http.client.HTTPConnection:
        return http.client.HTTPConnection(self.url.removeprefix("http://"), timeout=SECONDS)

    def call(self, method: str, path: str, body: Any = None, *, token: str | None = None) -> tuple[int, str]:
        """Returns the status and the body of an answer. A body that is not bytes is sent as JSON."""
        with contextlib.closing(self.connect()) as connection:
            content = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
            connection.request(method, path, content, {"Authorization": f"Bearer {self.token if token is None else token}"})
            answer = connection.getresponse()
            return answer.status, answer.read().decode()

    def run(self, *arguments: str, cwd: Path | None = None) -> subprocess.CompletedProcess[str]:
        """Runs a command of the mobula program against this node."""
        env = environment(MOBULA_ADDRESS=str(self.directory))
        return subprocess.run([self.binary, *arguments], env=env, cwd=cwd, capture_output=True, text=True, timeout=2 * SECONDS, check=False)


class Nodes:
    """Starts nodes in one temporary directory."""

    def __init__(self, binary: str, directory: Path) -> None:
        self.binary, self.directory = binary, directory
        self.started: list[Node] = []
        self.lease = "30s"  # It outlasts a stall of a busy machine. A test that waits for a lease to expire sets "", for the usual one.

    def start(self, name: str, *arguments: str, env: Mapping[str, str] | None = None) -> Node:
        variables = {"XDG_CACHE_HOME": str(self.directory / f"{name}-cache"), "MOBULA_TEST_LEASE": self.lease, **(env or {})}
        self.started.append(Node(self.binary, self.directory / name, *arguments, env=variables))
        return self.started[-1]


@contextlib.contextmanager
def nodes(binary: str) -> Iterator[Nodes]:
    """Yields a way to start nodes, and kills them afterwards. Their directories are in memory if possible, where no fsync outlasts a lease."""
    with tempfile.TemporaryDirectory(prefix="mobula-", dir=_memory(), ignore_cleanup_errors=True) as directory:
        group = Nodes(binary, Path(directory).resolve())
        try:
            yield group
        finally:
            for node in reversed(group.started):
                node.kill()


def _memory() -> str | None:
    with contextlib.suppress(OSError):
        memory = os.statvfs("/dev/shm")
        if not memory.f_flag & os.ST_NOEXEC and memory.f_bavail * memory.f_frsize >= 2 << 30:
            return "/dev/shm"
    return None
