"""Finds the mobula program, starts an embedded node, and reads the token of a running node."""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import secrets
import shutil
import signal
import socket
import sys
import tempfile
import threading
from typing import TYPE_CHECKING, NoReturn

from mobula._session.takeover import VARIABLES, VERSION, read

if TYPE_CHECKING:
    import subprocess
    from collections.abc import Iterator, Mapping

_START_SECONDS = 60.0  # it allows for an overloaded machine; a node that exits is noticed at once
_STOP_SECONDS = 15.0  # it allows for an overloaded machine
_RECORDING_STOP_SECONDS = 25.0  # the node first writes the final record of its job
_NODE_SETTING = "head"
_KEPT_SETTING = "kept"


class StartError(Exception):
    """A node could not be started."""


class NodeProcess:
    """An embedded node. It stops when its connection closes, or when the session on that connection ends.

    Attributes:
        process: the node's process.
        pid: its process id.
        directory: its directory, which is removed when it stops.
    """

    def __init__(self, process: subprocess.Popen[bytes], directory: str, stop_seconds: float = _STOP_SECONDS) -> None:
        self.process = process
        self.pid = process.pid
        self.directory = directory
        self._stop_seconds = stop_seconds

    def poll(self) -> int | None:
        """Returns the node's exit status, or None if it is running."""
        return self.process.poll()

    def stop(self, timeout: float | None = None) -> None:
        """Waits for the node to exit, which it does when the session ends.

        Kills it after timeout seconds, by default 15 or more.
        """
        import subprocess

        try:
            self.process.wait(self._stop_seconds if timeout is None else timeout)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
        shutil.rmtree(self.directory, ignore_errors=True)


def exec_binary(arguments: list[str]) -> NoReturn:
    """Replaces this process with the mobula program. Its commands that run Python use this interpreter by default."""
    if arguments[:1] in (["debug"], ["serve"], ["ray"]):
        os.environ.setdefault("MOBULA_PYTHON", sys.executable)
    try:
        os.execv(find_binary(), ["mobula", *arguments])
    except (OSError, StartError) as error:
        sys.exit(f"mobula: {error}")


def find_binary() -> str:
    """Returns the path of the mobula binary, from MOBULA_BINARY, this package or PATH, in this order.

    Raises StartError.
    """
    given = os.environ.get("MOBULA_BINARY")
    if given:
        if not os.access(given, os.X_OK):
            raise StartError(f"MOBULA_BINARY={given!r} is not a program")
        return given
    packaged = os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "_bin", "mobula")
    if os.access(packaged, os.X_OK):
        return packaged
    found = shutil.which("mobula")
    if found is None or _is_script(found):
        raise StartError(
            "the mobula program was found neither in this package nor on PATH: "
            "run `pip install ./clients/python` in a clone (with Go on "
            "PATH), or set MOBULA_BINARY to the output of `go build ./cmd/mobula`"
        )
    return found


def _is_script(path: str) -> bool:
    """Reports whether a program is this package's console script.

    That script has the same name and would start itself recursively.
    """
    with open(path, "rb") as file:
        return file.read(2) == b"#!"


def start_node(
    binary: str, settings: Mapping[str, object], *, kept: bool = False, env: Mapping[str, str] | None = None
) -> tuple[socket.socket, NodeProcess]:
    """Starts an embedded node and returns the connection for its session, and the process.

    Args:
        binary: the path of the mobula program.
        settings: fields of Go's agent.Config by name: CPUs, GPUs, Memory, Resources, StoreBytes, Build. This function
            chooses Dir.
        kept: if true, the connection has no session and only keeps the node running. Sessions are opened through the
            node's directory.
        env: variables to add to the environment that the node inherits.

    Raises:
        StartError: the node did not start within a minute, or reported an error.
    """
    node = None
    try:
        with _uninterrupted() as came:
            connection, node = _launch(binary, settings, kept, env or {})
        for number in came:
            signal.raise_signal(number)
        _await_ready(connection)
    except BaseException as e:
        if node is None:
            raise
        connection.close()  # pyright: ignore[reportPossiblyUnboundVariable]
        if not isinstance(e, (OSError, StartError)):  # after Ctrl-C, the node must not be left running
            node.stop(0.0)
            raise
        node.stop(1.0)
        code = node.poll()
        status = "" if code in (None, -signal.SIGKILL) else f" (exit status {code})"
        raise StartError(f"start a node: {e}{status}; its final output is on standard error") from e
    return connection, node


def _launch(
    binary: str, settings: Mapping[str, object], kept: bool, more: Mapping[str, str]
) -> tuple[socket.socket, NodeProcess]:
    """Starts the process of an embedded node."""
    import subprocess

    directory = tempfile.mkdtemp(prefix="mobula-node-")
    secret = secrets.token_bytes(32)
    role = {_NODE_SETTING: json.dumps({**settings, "Dir": directory})} | ({_KEPT_SETTING: "1"} if kept else {})
    message = json.dumps({"version": VERSION, "kind": "node", "secret": secret.hex(), "settings": role}).encode()
    ours, theirs = socket.socketpair()
    env = {name: value for name, value in (os.environ | dict(more)).items() if name not in VARIABLES}
    values = ("node", str(theirs.fileno()), hashlib.sha256(secret).hexdigest())
    env.update(zip(VARIABLES, values, strict=True))
    ours.sendall(len(message).to_bytes(4, "big") + message)
    try:
        try:
            process = subprocess.Popen(
                [binary], env=env, pass_fds=(theirs.fileno(),), stdin=subprocess.DEVNULL, start_new_session=True
            )
        finally:
            theirs.close()
    except OSError as e:
        ours.close()
        shutil.rmtree(directory, ignore_errors=True)
        raise StartError(f"start a node: {binary}: {e}") from e
    dashboard = settings.get("Dashboard")
    records = isinstance(dashboard, dict) and "HistoryDir" in dashboard
    return ours, NodeProcess(process, directory, _RECORDING_STOP_SECONDS if records else _STOP_SECONDS)


@contextlib.contextmanager
def _uninterrupted() -> Iterator[list[int]]:
    """Defers signals that have handlers, and lists them for the caller to raise.

    An interrupt could otherwise leak a process that has just started.
    """
    came: list[int] = []
    handlers = {}
    if threading.current_thread() is threading.main_thread():  # only the main thread runs signal handlers
        handlers = {
            number: handler for number in signal.valid_signals() if callable(handler := signal.getsignal(number))
        }
    try:
        for number in handlers:
            signal.signal(number, lambda number, _: came.append(number))
        yield came
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)


def _await_ready(connection: socket.socket) -> None:
    """Waits until the started process has taken over."""
    connection.settimeout(_START_SECONDS)
    try:
        answer = read(connection, 1)
        if answer == b"\x02":
            raise StartError(
                "the node refused its role: "
                + read(connection, int.from_bytes(read(connection, 4), "big")).decode(errors="replace")
            )
    except TimeoutError:
        raise StartError(f"the node did not take over within {_START_SECONDS:g} s") from None
    if answer != b"\x01":
        raise StartError(f"the node answered {answer!r}")
    connection.settimeout(None)


def read_token(directory: str) -> bytes:
    """Returns the secret of a node's directory, for Hello; the node's socket is node.sock there.

    Raises OSError, ValueError.
    """
    with open(os.path.join(directory, "token"), encoding="ascii") as f:
        return bytes.fromhex(f.read().strip())
