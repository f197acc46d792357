#!/usr/bin/env python3
"""Transfers of values between nodes, on Mobula and on Ray: ``make bench-transfers``.

Each measurement starts its own cluster on this machine. The driver is on a head without CPUs, and reads none of the values. The byte counts
come from the counters of Mobula's nodes, so they are empty for Ray.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import platform
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Generator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

MB, MIB = 1_000_000, 1 << 20
HEAD_STORE_BYTES = 80 * MIB  # the least that Ray accepts


@contextlib.contextmanager
def cluster_of(members: int, store_bytes: int) -> Generator[Any]:
    """Starts a cluster, connects to its head, and yields the module ``ray``. Member ``i`` has the resource ``member<i>`` and a running worker."""
    import importlib

    ray = importlib.import_module("ray")
    cluster = importlib.import_module("ray.cluster_utils").Cluster(
        initialize_head=True, head_node_args={"num_cpus": 0, "object_store_memory": HEAD_STORE_BYTES, "resources": {"head": 1}}
    )
    try:
        for i in range(members):
            cluster.add_node(num_cpus=1, resources={f"member{i}": 1}, object_store_memory=max(store_bytes, HEAD_STORE_BYTES))
        ray.init(address=cluster.address)
        ray.get([ray.remote(size_of).options(resources={f"member{i}": 1}).remote() for i in range(members)])
        yield ray
    finally:
        ray.shutdown()
        cluster.shutdown()


def size_of(*arrays: Any) -> int:
    """Returns the number of bytes in arrays of ones, from a sample of their elements."""
    import numpy as np

    return sum(array.size for array in arrays if np.all(array[:: 1 << 16] == 1))


def ones(size: int, count: int) -> Any:
    """Returns arrays of ones, or a single array if count is 1."""
    import numpy as np

    array = np.ones(size, np.uint8)
    return array if count == 1 else (array,) * count


def traffic(resource: str) -> tuple[int, int]:
    """Returns the bytes that the Mobula node with a resource has sent and received."""
    import mobula
    from mobula._gen import state_pb2
    from mobula._session.ask import ask_state

    wanted = next(node["NodeID"] for node in mobula.nodes() if resource in node["Resources"])
    nodes = ask_state("ListNodes", state_pb2.ListNodesRequest(scope=state_pb2.SCOPE_CLUSTER)).nodes
    store = next(node.store for node in nodes if node.record.ref.node_id.hex() == wanted)
    return store.sent_bytes, store.received_bytes


def shuffle(options: argparse.Namespace) -> dict[str, float]:
    """Sixteen tasks on four members each send a part of their output to each of sixteen other tasks."""
    members, tasks = 4, 16
    part = options.shuffle_mb * MB // tasks**2
    total = part * tasks**2
    with cluster_of(members, total * 2 // members) as ray:
        split, join = ray.remote(ones), ray.remote(size_of)
        start = time.perf_counter()
        parts = [split.options(num_returns=tasks, resources={f"member{i % members}": 1}).remote(part, tasks) for i in range(tasks)]
        sizes = ray.get([join.options(resources={f"member{i % members}": 1}).remote(*(p[i] for p in parts)) for i in range(tasks)])
        name = f"shuffle of {options.shuffle_mb} MB over four members"
        figures = {f"{name} (s)": time.perf_counter() - start}
        if sum(sizes) != total:
            raise RuntimeError(f"{sum(sizes)} of {total} bytes have arrived")
        if options.on == "mobula":
            figures[f"{name}: bytes through the driver's node (%)"] = 100 * max(traffic("head")) / total
        return figures


def broadcast(options: argparse.Namespace) -> dict[str, float]:
    """Eight members read one value that a ninth has computed."""
    readers, size = 8, options.broadcast_mib * MIB
    with cluster_of(readers + 1, size * 5 // 4) as ray:
        value = ray.remote(ones).options(resources={"member0": 1}).remote(size, 1)
        ray.wait([value], fetch_local=False)
        start = time.perf_counter()
        sizes = ray.get([ray.remote(size_of).options(resources={f"member{i + 1}": 1}).remote(value) for i in range(readers)])
        name = f"broadcast of {options.broadcast_mib} MiB to eight nodes"
        figures = {f"{name} (s)": time.perf_counter() - start}
        if sizes != [size] * readers:
            raise RuntimeError(f"the readers have got {sizes} of {size} bytes")
        if options.on == "mobula":
            figures[f"{name}: sent by the source (copies)"] = traffic("member0")[0] / size
        return figures


MEASUREMENTS = {"shuffle": shuffle, "broadcast": broadcast}


def measure(name: str, ray_python: Path | None, options: argparse.Namespace) -> dict[str, float] | None:
    """Runs one measurement in its own process, on Ray or else on Mobula. Returns None if it fails."""
    from beside_ray import offline

    with tempfile.TemporaryDirectory() as folder, tempfile.TemporaryFile("w+") as output:
        out = Path(folder, "figures.json")
        python = [str(ray_python)] if ray_python else [sys.executable, "-m", "mobula.ray"]
        flags = [f"--on={'ray' if ray_python else 'mobula'}", f"--only={name}", f"--out={out}"]
        sizes = [f"--shuffle-mb={options.shuffle_mb}", f"--broadcast-mib={options.broadcast_mib}"]
        env = {**os.environ, **(offline(Path(folder)) if ray_python else {})}
        with subprocess.Popen([*python, __file__, *flags, *sizes], env=env, stdout=output, stderr=output, start_new_session=True) as process:
            try:
                process.wait(options.limit)
            except subprocess.TimeoutExpired:
                output.write(f"it took longer than {options.limit:.0f} s")
            finally:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
        if out.exists():
            return dict(json.loads(out.read_text()))
        output.seek(0)
        print(f"{name} failed on {'Ray' if ray_python else 'Mobula'}: {output.read()[-2000:]}", file=sys.stderr, flush=True)
        return None


def compare(options: argparse.Namespace) -> bool:
    """Prints the table, and reports whether all measurements have succeeded."""
    from beside_ray import RAY, ROOT, figure, install

    ray_python = None if options.alone else options.ray_python or install(ROOT / ".venv-ray", RAY, "numpy")
    print(f"{datetime.now(UTC):%Y-%m-%d %H:%M} UTC, {os.cpu_count()} CPUs, {platform.machine()}, CPython {platform.python_version()}\n")
    print("| line | Mobula | Ray | load |\n|---|--:|--:|--:|", flush=True)
    succeeded = True
    for name in [options.only] if options.only else MEASUREMENTS:
        load = os.getloadavg()[0]
        ours, theirs = measure(name, None, options), measure(name, ray_python, options) if ray_python else {}
        succeeded &= ours is not None and theirs is not None
        for line in {**(ours or {}), **(theirs or {})}:
            cells = ["failed" if side is None else figure(side[line]) if line in side else "" for side in (ours, theirs)]
            print("| " + " | ".join([line, *cells, f"{load:.1f}"]) + " |", flush=True)
    return succeeded


def main() -> None:
    """Runs the measurements that the arguments ask for."""
    parser = argparse.ArgumentParser(description="Transfers of values between nodes, on Mobula and on Ray.")
    parser.add_argument("--only", choices=list(MEASUREMENTS), help="run one measurement")
    parser.add_argument("--shuffle-mb", type=int, default=4000, metavar="N", help="size of the shuffle; it needs twice as much memory (default 4000)")
    parser.add_argument("--broadcast-mib", type=int, default=1024, metavar="N", help="size of the value; it needs nine times as much (default 1024)")
    parser.add_argument("--alone", action="store_true", help="do not measure Ray")
    parser.add_argument("--ray-python", type=Path, help="a Python that has Ray already: nothing is installed")
    parser.add_argument("--limit", type=float, default=600, metavar="S", help="how long a measurement may take (default 600 s)")
    parser.add_argument("--on", choices=["mobula", "ray"], help=argparse.SUPPRESS)  # with --out, in the process of one measurement
    parser.add_argument("--out", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.on:
        options.out.write_text(json.dumps(MEASUREMENTS[options.only](options)))
    elif not compare(options):
        sys.exit(1)


if __name__ == "__main__":
    main()
