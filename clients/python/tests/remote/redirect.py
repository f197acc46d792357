"""Turns every driver into a remote driver.

A node that a test would start for itself becomes a node of ``mobula up``, and ``init`` connects to its gateway. The
node shares the driver's variables and import path, as tests expect. drivers/test_remote_driver.py has the tests in
which it does not.
"""

from __future__ import annotations

import _thread
import functools
import importlib
import json
import os
import select
import signal
import socket
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from typing import Any

from mobula._program import hello
from mobula._program.node import NodeProcess, StartError, find_binary
from mobula._session.process import process

init = importlib.import_module("mobula._program.init")

NETWORK = "MOBULA_TEST_NETWORK"
"""The command of a proxy between the relay and the gateway, without its target. It is empty for a direct connection."""
RECORD = "MOBULA_TEST_RECORD"
"""A file that gets the line "session" for each remote session, and the number of its cuts when it ends."""

WAIT_S = 60
"""How long a node may take to start, and a proxy to answer."""

_FLAGS = {
    "CPUs": "cpus",
    "GPUs": "gpus",
    "Memory": "memory",
    "StoreBytes": "store-bytes",
    "SpillDir": "spill-dir",
    "SpillBytes": "spill-bytes",
    "MetricsPort": "metrics-port",
    "Listen": "listen",
}


def start_node(
    binary: str, settings: Mapping[str, Any], *, kept: bool = True, env: Mapping[str, str] | None = None
) -> tuple[Any, NodeProcess]:
    """Starts a node with a gateway. It stops when the returned socket closes."""
    directory = tempfile.mkdtemp(prefix="mobula-node-")
    join = settings.get("Join")
    command = [binary, "join", join["Address"], "--token", join["Token"]] if join else [binary, "up"]
    command += ["--dir", directory, "--dashboard-port", "0", "--log-level", "warn"]
    command += [f"--{flag}={settings[name]}" for name, flag in _FLAGS.items() if name in settings]
    command += [f"--resource={name}={amount}" for name, amount in settings.get("Resources", {}).items()]
    command += [f"--labels={name}={value}" for name, value in settings.get("Labels", {}).items()]
    lifeline, theirs = socket.socketpair()
    variables = {name: value for name, value in os.environ.items() if name != NETWORK} | dict(env or {})
    with theirs, tempfile.TemporaryFile() as banner:
        started = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=banner, env=variables, process_group=0)
        # The watcher outlives a killed driver. It is in the node's process group, which keeps the node's pid from being
        # reused.
        stop = 'kill "$0"; while kill -0 "$0"; do sleep 0.1; done; rm -rf "$1"'
        watcher = f"exec 3<&0; (read -r _ <&3; {stop}) >/dev/null 2>&1 &"
        subprocess.run(
            ["sh", "-c", watcher, str(started.pid), directory], stdin=theirs, process_group=started.pid, check=True
        )
        deadline = time.monotonic() + WAIT_S
        while not os.fstat(banner.fileno()).st_size:
            if started.poll() is not None:
                lifeline.close()
                raise StartError(f"start a node: exit status {started.returncode}")
            if time.monotonic() > deadline:
                started.kill()
                started.wait()
                lifeline.close()
                raise StartError(f"start a node: it was not ready after {WAIT_S} s")
            time.sleep(0.005)
    return lifeline, NodeProcess(started, directory)


def _record(line: str) -> None:
    with open(os.environ[RECORD], "a") as file:
        file.write(line + "\n")


def _read_line(pipe: Any) -> str:
    """Returns the proxy's answer. The proxy writes one line for each request, so no line waits in the pipe's buffer."""
    poller = select.poll()
    poller.register(pipe, select.POLLIN)
    if not poller.poll(WAIT_S * 1000):
        raise TimeoutError(f"the proxy did not answer within {WAIT_S} s")
    return str(pipe.readline().strip())


def _through_proxy(target: str, stack: ExitStack) -> str:
    # The network outlasts a killed driver, so that the relay can report the driver's death.
    command = ["sh", "-c", '(cat; sleep 10) | "$@"', "sh", *os.environ[NETWORK].split(), "-target", target]
    proxy = subprocess.Popen(
        command,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        text=True,
        start_new_session=True,
    )
    assert proxy.stdin is not None and proxy.stdout is not None

    def stop(stdin: Any = proxy.stdin, stdout: Any = proxy.stdout) -> None:
        try:
            with stdin, stdout:
                print("count", file=stdin, flush=True)
                _record(_read_line(stdout))
        finally:
            os.killpg(proxy.pid, signal.SIGKILL)
            proxy.wait()

    stack.callback(stop)
    return _read_line(proxy.stdout)


def _own_node(settings: Mapping[str, Any], stack: ExitStack) -> str:
    """Starts a node in place of the node that init would start, and returns its directory."""
    lifeline, node = start_node(find_binary(), settings)
    stack.callback(node.stop)
    stack.callback(_cut, lifeline)
    return node.directory


def _reach(directory: str, stack: ExitStack) -> str:
    """Returns the remote address of the node in a directory, and sets its token."""
    with open(f"{directory}/http-api.json") as file:
        access = json.load(file)
    target = access["url"].removeprefix("http://")
    os.environ["RAY_AUTH_TOKEN"] = access["token"]
    stack.callback(os.environ.pop, "RAY_AUTH_TOKEN", None)
    return f"ray://{_through_proxy(target, stack) if os.environ[NETWORK] else target}"


@contextmanager
def _interrupts_postponed() -> Iterator[None]:
    """Keeps Ctrl-C out of the block, which would leak what it is starting.

    The signal arrives later instead, as if the block had taken no time.
    """
    if (
        threading.current_thread() is not threading.main_thread()
        or signal.getsignal(signal.SIGINT) is not signal.default_int_handler
    ):
        yield
        return

    def interrupt(delay: float) -> None:
        time.sleep(delay)
        os.kill(os.getpid(), signal.SIGINT)

    began = time.monotonic()
    delays: list[float] = []
    signal.signal(signal.SIGINT, lambda *_: delays.append(time.monotonic() - began))
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, signal.default_int_handler)
        for delay in delays:
            # Thread.start waits for the thread, and must not be interrupted then.
            _thread.start_new_thread(interrupt, (delay,))


@functools.cache
def install() -> None:
    """Changes ``init`` and ``Cluster`` in this process, once."""
    from mobula import cluster_utils

    open_session = init._open
    make_remote_hello = hello.make_remote_hello

    def with_import_path(*arguments: Any) -> Any:
        message = make_remote_hello(*arguments)
        message.worker_env["MOBULA_DRIVER_PATH"] = os.pathsep.join(hello._import_path())
        return message

    def open_remotely(directory: str | None, settings: dict[str, object], *rest: Any) -> Any:
        if directory is not None and (settings or not os.path.exists(f"{directory}/http-api.json")):
            return open_session(directory, settings, *rest)
        with ExitStack() as stack:
            with _interrupts_postponed():
                address = _reach(directory or _own_node(settings, stack), stack)
            context = open_session(address, {}, *rest)
            stack.callback(process.node.stop)
            process.node.stop = stack.pop_all().close
        _record("session")
        return context

    init._open = open_remotely
    hello.make_remote_hello = with_import_path
    cluster_utils.start_node = start_node


def _cut(lifeline: socket.socket) -> None:
    with lifeline:
        lifeline.shutdown(socket.SHUT_RDWR)  # A forked child of the driver may keep the socket open.
