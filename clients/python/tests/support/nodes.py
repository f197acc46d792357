"""The one way in which tests start long-running nodes, with ``mobula up`` and ``mobula join``."""

from __future__ import annotations

import contextlib
import http.client
import json
import os
import random
import re
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from support.eventually import SECONDS, eventually

_DEFAULT_FLAGS = {"--dashboard-port": "0", "--cpus": "1", "--store-bytes": "32MiB"}
_REPORTED_CHARACTERS = 20_000

_log_files: set[Path] = set()


def environment(**more: str) -> dict[str, str]:
    """Returns this process's variables without those that would change a test.

    The Python of the tests is first on PATH.
    """
    unwanted = re.compile(r"RAY_.*|MOBULA_(CACHE_DIR|PYTHON)|CUDA_VISIBLE_DEVICES|(?i:(http|https|all)_proxy)")
    kept = {name: value for name, value in os.environ.items() if not unwanted.fullmatch(name)}
    return kept | {"PATH": os.path.dirname(sys.executable) + os.pathsep + os.environ["PATH"]} | more


def loopback_host() -> str:
    """Returns a random loopback address.

    If a node listens on it, no other test takes the node's port while the node is down.
    """
    return "127." + ".".join(str(random.SystemRandom().randrange(1, 255)) for _ in range(3))


def logs(below: Path = Path("/")) -> str:
    """Returns the logs of the nodes whose directories still exist, for the report of a failed test.

    A long log loses its beginning.
    """
    files = sorted(file for file in _log_files if file.is_relative_to(below) and file.exists())
    return "".join(
        f"--- node {file.stem}\n{file.read_text(errors='replace')[-_REPORTED_CHARACTERS:]}\n" for file in files
    )


class Node:
    """A node that is a child of this process. Its output is appended to a file beside its directory.

    Args:
        arguments: ``up`` or ``join``, and all flags except ``--dir``.
        env: all variables of the node. By default it inherits those of this process.
        prefix: a command that runs the node, such as nsenter.
    """

    start_stop_seconds = SECONDS
    command_seconds = 2 * SECONDS

    def __init__(
        self,
        binary: str,
        directory: Path,
        *arguments: str,
        env: Mapping[str, str] | None = None,
        cwd: Path | None = None,
        prefix: Sequence[str] = (),
    ) -> None:
        self.binary = binary
        self.directory = directory
        self.arguments = arguments
        self._command = [*prefix, binary, *arguments, f"--dir={directory}"]
        self._env = env
        self._cwd = cwd
        self._log_file = directory.with_suffix(".log")
        _log_files.add(self._log_file)
        self.start()

    def start(self) -> None:
        """Starts or restarts the node, and waits until it is ready."""
        with self._log_file.open("ab") as log:
            self._log_start = log.tell()
            self.process = subprocess.Popen(
                self._command, env=self._env, cwd=self._cwd, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )
        try:
            eventually(
                lambda: "Mobula is ready" in self.log() or self.process.poll() is not None,
                "the start of the node",
                self.start_stop_seconds,
            )
            assert self.process.poll() is None, f"{self.directory.name} did not start: {self.log()}"
        except BaseException:
            self.kill()
            raise
        self.id: str = json.loads((self.directory / "node").read_text())["node"]

    def log(self) -> str:
        """Returns the node's output since its last start."""
        return self._log_file.read_bytes()[self._log_start :].decode(errors="replace")

    def join_arguments(self) -> list[str]:
        """Returns the arguments with which another node joins this node's cluster."""
        return re.findall(r"mobula (join \S+ --token \S+)", self.log())[0].split()

    def stop(self, how: signal.Signals = signal.SIGTERM) -> None:
        """Sends a signal to the node unless it has exited, and waits until it exits."""
        self.process.send_signal(how)
        self.process.wait(self.start_stop_seconds)

    def kill(self) -> None:
        self.stop(signal.SIGKILL)

    def down(self, *flags: str) -> None:
        """Stops the node with ``mobula down``, which must succeed."""
        self.must("down", f"--address={self.directory}", *flags)
        self.process.wait(self.start_stop_seconds)

    @property
    def url(self) -> str:
        return json.loads((self.directory / "http-api.json").read_text())["url"]

    @property
    def token(self) -> str:
        return json.loads((self.directory / "http-api.json").read_text())["token"]

    def connect(self) -> http.client.HTTPConnection:
        return http.client.HTTPConnection(self.url.removeprefix("http://"), timeout=SECONDS)

    def call(self, method: str, path: str, body: Any = None, *, token: str | None = None) -> tuple[int, str]:
        """Returns the status and the body of an answer. A body that is not bytes is sent as JSON."""
        with contextlib.closing(self.connect()) as connection:
            content = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
            connection.request(
                method, path, content, {"Authorization": f"Bearer {self.token if token is None else token}"}
            )
            answer = connection.getresponse()
            return answer.status, answer.read().decode()

    def run(self, *arguments: str, cwd: Path | None = None) -> subprocess.CompletedProcess[str]:
        """Runs a command of the mobula program against this node."""
        env = environment(MOBULA_ADDRESS=str(self.directory))
        return subprocess.run(
            [self.binary, *arguments],
            env=env,
            cwd=cwd,
            capture_output=True,
            text=True,
            timeout=self.command_seconds,
            check=False,
        )

    def must(self, *arguments: str, cwd: Path | None = None) -> str:
        """Returns the output of a command that must succeed."""
        done = self.run(*arguments, cwd=cwd)
        assert done.returncode == 0, f"mobula {' '.join(arguments)} at {self.directory.name}: {done.stderr}"
        return done.stdout

    def query(self, *arguments: str) -> Any:
        """Returns the JSON output of a command that must succeed."""
        return json.loads(self.must(*arguments, "--json"))


class Nodes:
    """Starts nodes in one temporary directory, which is also their working directory."""

    def __init__(self, binary: str, directory: Path) -> None:
        self.binary = binary
        self.directory = directory
        self.started: list[Node] = []

    def start(self, name: str, *arguments: str, env: Mapping[str, str] | None = None) -> Node:
        """Starts a node with an HTTP port. It has one CPU and a small store, unless the arguments say otherwise."""
        given = {argument.partition("=")[0] for argument in arguments}
        defaults = [f"{flag}={value}" for flag, value in _DEFAULT_FLAGS.items() if flag not in given]
        variables = environment(XDG_CACHE_HOME=str(self.directory / f"{name}-cache")) | dict(env or {})
        self.started.append(
            Node(self.binary, self.directory / name, *arguments, *defaults, env=variables, cwd=self.directory)
        )
        return self.started[-1]


@contextlib.contextmanager
def nodes(binary: str, *, on_disk: bool = False) -> Iterator[Nodes]:
    """Yields a way to start nodes, and kills them afterwards.

    Their directories have paths that are short enough for sockets. They are in memory if possible, where no fsync
    outlasts a lease.
    """
    with tempfile.TemporaryDirectory(
        prefix="mobula-", dir=None if on_disk else _memory(), ignore_cleanup_errors=True
    ) as directory:
        group = Nodes(binary, Path(directory).resolve())
        try:
            yield group
        except BaseException:
            print(logs(group.directory))  # The files are gone when pytest writes its report.
            raise
        finally:
            for node in reversed(group.started):
                node.kill()


def _memory() -> str | None:
    with contextlib.suppress(OSError):
        memory = os.statvfs("/dev/shm")
        if not memory.f_flag & os.ST_NOEXEC and memory.f_bavail * memory.f_frsize >= 2 << 30:
            return "/dev/shm"
    return None
