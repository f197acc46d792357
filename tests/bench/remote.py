#!/usr/bin/env python3
"""A remote driver on loopback, beside plain TCP and Ray Client: ``python tests/bench/remote.py [--only mobula]``.

The same program measures both systems. Each figure is the median of its rounds. Plain TCP is measured twice between two processes: into one
small buffer that the receiver discards, and into new shared memory, which is where an object store keeps a value. The exit status is 1 if
Mobula misses a target.
"""

from __future__ import annotations

import argparse
import json
import mmap
import os
import secrets
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

VALUE_BYTES = 256 << 20
ROUNDS = 5
CALLS_MIN = 20_000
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


def rate(amount: float, work: Callable[[], object]) -> float:
    """Returns the median amount per second, after one round that warms up."""
    seconds = []
    for _ in range(ROUNDS + 1):
        start = time.perf_counter()
        work()
        seconds.append(time.perf_counter() - start)
    return amount / statistics.median(seconds[1:])


def drive(system: str, address: str, calls: int) -> None:
    """Runs as the driver, and prints its figures as JSON."""
    ray: Any = __import__(system)
    ray.init(address)
    echo = ray.remote(lambda x: x)
    value = os.urandom(1 << 20) * (VALUE_BYTES >> 20)

    def upload() -> None:
        ref = ray.put(value)
        ray.get(echo.remote(0))  # Its answer shows that the last byte has arrived.
        del ref

    figures = {
        "pipelined calls/s": rate(calls, lambda: ray.get([echo.remote(i) for i in range(calls)])),
        "calls/s, one at a time": rate(200, lambda: [ray.get(echo.remote(i)) for i in range(200)]),
        "upload, MB/s": rate(VALUE_BYTES / 1e6, upload),
    }
    make = ray.remote(lambda: b"x" * VALUE_BYTES)
    refs = [make.remote() for _ in range(ROUNDS + 1)]  # A client may keep a value that it has read.
    ray.get([ray.remote(lambda v: len(v)).remote(ref) for ref in refs])
    figures["download, MB/s"] = rate(VALUE_BYTES / 1e6, lambda: ray.get(refs.pop()))
    ray.shutdown()
    print("FIGURES", json.dumps(figures))


def run_driver(python: Path | str, env: dict[str, str], system: str, address: str, calls: int) -> dict[str, float]:
    output = subprocess.run([python, __file__, "--drive", system, address, str(calls)], env=env, check=True, stdout=subprocess.PIPE, text=True).stdout
    figures: dict[str, float] = json.loads(output.rpartition("FIGURES")[2])
    return figures


def measure_mobula() -> dict[str, float]:
    from mobula._program.node import find_binary

    with tempfile.TemporaryDirectory() as home:
        env, directory = {**os.environ, "XDG_STATE_HOME": home, "MOBULA_PYTHON": sys.executable}, os.path.join(home, "node")
        subprocess.run([find_binary(), "up", "--detach", "--dir", directory, "--dashboard-port", "0"], env=env, check=True, capture_output=True)
        try:
            access = json.loads(Path(directory, "http-api.json").read_text())
            return run_driver(sys.executable, {**env, "RAY_AUTH_TOKEN": access["token"]}, "mobula", access["url"].replace("http", "mobula"), 50_000)
        finally:
            subprocess.run([find_binary(), "down", "--address", directory], env=env, check=True, capture_output=True)


def measure_ray(python: Path | None) -> dict[str, float]:
    from beside_ray import RAY, ROOT, install, offline

    python = python or install(ROOT / ".venv-ray-client", RAY.replace("ray", "ray[client]"))
    with tempfile.TemporaryDirectory() as home:
        env = {**os.environ, **offline(Path(home)), "RAY_AUTH_MODE": "token", "RAY_AUTH_TOKEN": secrets.token_hex(32)}
        with subprocess.Popen(
            [python, "-c", RAY_SERVER], env={**env, "RAY_ADDRESS": "local"}, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        ) as server:
            assert server.stdout is not None
            try:
                port = next(line.split()[1] for line in server.stdout if line.startswith("PORT "))
                return run_driver(python, env, "ray", f"ray://127.0.0.1:{port}", 500)
            finally:
                server.communicate()


def receive(port: int, keep: bool) -> None:
    """Runs as the receiver of plain TCP. It answers each value with one byte."""
    with socket.create_connection(("127.0.0.1", port)) as connection:
        for _ in range(ROUNDS + 1):
            with mmap.mmap(-1, VALUE_BYTES if keep else 1 << 20) as memory, memoryview(memory) as view:
                done = 0
                while done < VALUE_BYTES:
                    done += connection.recv_into(view[done:] if keep else view) or sys.exit("the sender has left")
                connection.sendall(b".")


def measure_tcp(into: str) -> float:
    value = os.urandom(1 << 20) * (VALUE_BYTES >> 20)
    with (
        socket.create_server(("127.0.0.1", 0)) as server,
        subprocess.Popen([sys.executable, __file__, "--receive", str(server.getsockname()[1]), into]),
    ):
        server.settimeout(60)
        with server.accept()[0] as connection:

            def send() -> None:
                connection.sendall(value)
                connection.recv(1)

            return rate(VALUE_BYTES / 1e6, send)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.split(":")[0])
    parser.add_argument("--only", choices=["mobula", "ray"], help="measure one system")
    parser.add_argument("--ray-python", type=Path, help="a Python that has ray[client] (default: it is installed into .venv-ray-client)")
    parser.add_argument("--drive", nargs=3, help=argparse.SUPPRESS)
    parser.add_argument("--receive", nargs=2, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.drive:
        return drive(options.drive[0], options.drive[1], int(options.drive[2]))
    if options.receive:
        return receive(int(options.receive[0]), options.receive[1] == "keep")
    print(f"{os.cpu_count()} CPUs, load {os.getloadavg()[0]:.1f}\n\n| System | Measurement | Figure |\n|---|---|--:|", flush=True)
    tcp = measure_tcp("discard")
    results = {"plain TCP": {"discarded, MB/s": tcp, "into new shared memory, MB/s": measure_tcp("keep")}}
    if options.only != "ray":
        results["Mobula"] = measure_mobula()
    if options.only != "mobula":
        results["Ray Client"] = measure_ray(options.ray_python)
    for system, figures in results.items():
        for name, figure in figures.items():
            print(f"| {system} | {name} | {figure:,.0f} |")
    if (own := results.get("Mobula")) and (own["pipelined calls/s"] < CALLS_MIN or own["upload, MB/s"] < tcp / 2):
        sys.exit(f"Mobula has missed a target: {CALLS_MIN:,} pipelined calls per second, or uploads at {tcp / 2:,.0f} MB/s (half of plain TCP)")


if __name__ == "__main__":
    main()
