"""Measures a remote driver on loopback, compared with Ray Client and plain TCP.

The same program drives both systems.
"""

from __future__ import annotations

import json
import mmap
import os
import secrets
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from sample import QUICK, SYSTEM, main, record

VALUE_BYTES, ROUNDS = (1 << 20, 1) if QUICK else (64 << 20, 3)
# Serves Ray Client at a free port until its standard input is closed.
RAY_SERVER = """import socket, sys, ray
from ray.util.client.server.server import serve
ray.init(include_dashboard=False, object_store_memory=2 << 30)
with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
server = serve("127.0.0.1", port)
print("PORT", port, flush=True)
sys.stdin.read()
server.stop(0)
ray.shutdown()"""


def rates(amount: float, work: Callable[[], object]) -> list[float]:
    """Returns the amount per second of each round, after one round that warms up."""
    seconds = []
    for _ in range(ROUNDS + 1):
        start = time.perf_counter()
        work()
        seconds.append(time.perf_counter() - start)
    return [amount / each for each in seconds[1:]]


def drive(address: str) -> None:
    """Runs as the driver."""
    ray: Any = __import__(SYSTEM.lower())
    calls = 500 if QUICK or SYSTEM == "Ray" else 20_000
    ray.init(address)
    echo = ray.remote(lambda x: x)
    value = os.urandom(1 << 20) * (VALUE_BYTES >> 20)

    def upload() -> None:
        ref = ray.put(value)
        ray.get(echo.remote(0))  # Its answer shows that the last byte has arrived.
        del ref

    record("driver", "Pipelined calls", "/s", *rates(calls, lambda: ray.get([echo.remote(i) for i in range(calls)])))
    record("driver", "Calls, one at a time", "/s", *rates(200, lambda: [ray.get(echo.remote(i)) for i in range(200)]))
    record("driver", "Upload", "MB/s", *rates(VALUE_BYTES / 1e6, upload))
    make = ray.remote(lambda: b"x" * VALUE_BYTES)
    refs = [make.remote() for _ in range(ROUNDS + 1)]  # A client may keep a value that it has read.
    ray.get([ray.remote(lambda v: len(v)).remote(ref) for ref in refs])
    record("driver", "Download", "MB/s", *rates(VALUE_BYTES / 1e6, lambda: ray.get(refs.pop())))
    ray.shutdown()


def run_driver(env: dict[str, str], address: str) -> None:
    subprocess.run([sys.executable, __file__, "drive", address], env=env, check=True)


def measure_mobula() -> None:
    from mobula._program.node import find_binary

    directory = Path("node").absolute()
    subprocess.run([find_binary(), "up", "--detach", "--dir", directory, "--dashboard-port", "0"], check=True)
    try:
        access = json.loads((directory / "http-api.json").read_text())
        run_driver({**os.environ, "RAY_AUTH_TOKEN": access["token"]}, access["url"].replace("http", "mobula"))
    finally:
        subprocess.run([find_binary(), "down", "--address", directory], check=True)


def measure_ray() -> None:
    env = {**os.environ, "RAY_AUTH_MODE": "token", "RAY_AUTH_TOKEN": secrets.token_hex(32)}
    command = [sys.executable, "-c", RAY_SERVER]
    with subprocess.Popen(
        command, env={**env, "RAY_ADDRESS": "local"}, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as server:
        assert server.stdout is not None
        try:
            port = next(line.split()[1] for line in server.stdout if line.startswith("PORT "))
            run_driver(env, f"ray://127.0.0.1:{port}")
        finally:
            server.communicate()


def receive(port: str, into: str) -> None:
    """Runs as the receiver of plain TCP. It answers each value with one byte."""
    keep = into == "keep"
    with socket.create_connection(("127.0.0.1", int(port))) as connection:
        for _ in range(ROUNDS + 1):
            with mmap.mmap(-1, VALUE_BYTES if keep else 1 << 20) as memory, memoryview(memory) as view:
                done = 0
                while done < VALUE_BYTES:
                    done += connection.recv_into(view[done:] if keep else view) or sys.exit("the sender has left")
                connection.sendall(b".")


def tcp_rates(into: str) -> list[float]:
    value = os.urandom(1 << 20) * (VALUE_BYTES >> 20)
    with (
        socket.create_server(("127.0.0.1", 0)) as server,
        subprocess.Popen([sys.executable, __file__, "receive", str(server.getsockname()[1]), into]),
    ):
        server.settimeout(60)
        with server.accept()[0] as connection:

            def send() -> None:
                connection.sendall(value)
                connection.recv(1)

            return rates(VALUE_BYTES / 1e6, send)


def measure_tcp() -> None:
    record("tcp", "The receiver discards the bytes", "MB/s", *tcp_rates("discard"))
    record("tcp", "The receiver writes to new shared memory", "MB/s", *tcp_rates("keep"))


if __name__ == "__main__":
    main(measure_mobula, measure_ray, measure_tcp, drive, receive)
