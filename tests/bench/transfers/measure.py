"""Transfers of values between nodes, on Mobula and on Ray.

Each measurement starts its own cluster on this machine. The driver is on a head without CPUs, and reads none of the
values. The byte counts come from the counters of Mobula's nodes, so they are empty for Ray.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Generator
from typing import Any

from sample import QUICK, SYSTEM, main, record

MB = 1_000_000
MIB = 1 << 20
SHUFFLE_MB, BROADCAST_MIB = (50, 4) if QUICK else (1000, 256)
HEAD_STORE_BYTES = 80 * MIB  # the least that Ray accepts


@contextlib.contextmanager
def cluster_of(members: int, store_bytes: int) -> Generator[Any]:
    """Starts a cluster, connects to its head, and yields the module ``ray``.

    Member ``i`` has the resource ``member<i>`` and a running worker.
    """
    import importlib

    ray = importlib.import_module("ray")
    cluster = importlib.import_module("ray.cluster_utils").Cluster(
        initialize_head=True,
        head_node_args={"num_cpus": 0, "object_store_memory": HEAD_STORE_BYTES, "resources": {"head": 1}},
    )
    try:
        for i in range(members):
            cluster.add_node(
                num_cpus=1, resources={f"member{i}": 1}, object_store_memory=max(store_bytes, HEAD_STORE_BYTES)
            )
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


def shuffle() -> None:
    """Sixteen tasks on four members each send a part of their output to each of sixteen other tasks."""
    members = 4
    tasks = 16
    part = SHUFFLE_MB * MB // tasks**2
    total = part * tasks**2
    with cluster_of(members, total * 2 // members) as ray:
        split = ray.remote(ones)
        join = ray.remote(size_of)
        start = time.perf_counter()
        parts = [
            split.options(num_returns=tasks, resources={f"member{i % members}": 1}).remote(part, tasks)
            for i in range(tasks)
        ]
        sizes = ray.get(
            [join.options(resources={f"member{i % members}": 1}).remote(*(p[i] for p in parts)) for i in range(tasks)]
        )
        name = f"shuffle of {SHUFFLE_MB:,} MB over four members"
        seconds = time.perf_counter() - start
        if sum(sizes) != total:
            raise RuntimeError(f"{sum(sizes)} of {total} bytes have arrived")
        record("times", name, "s", seconds)
        if SYSTEM == "Mobula":
            record("times", "bytes of that shuffle through the driver's node", "%", 100 * max(traffic("head")) / total)


def broadcast() -> None:
    """Eight members read one value that a ninth has computed."""
    readers = 8
    size = BROADCAST_MIB * MIB
    with cluster_of(readers + 1, size * 5 // 4) as ray:
        value = ray.remote(ones).options(resources={"member0": 1}).remote(size, 1)
        ray.wait([value], fetch_local=False)
        start = time.perf_counter()
        sizes = ray.get(
            [ray.remote(size_of).options(resources={f"member{i + 1}": 1}).remote(value) for i in range(readers)]
        )
        name = f"broadcast of {BROADCAST_MIB} MiB to eight nodes"
        seconds = time.perf_counter() - start
        if sizes != [size] * readers:
            raise RuntimeError(f"the readers have got {sizes} of {size} bytes")
        record("times", name, "s", seconds)
        if SYSTEM == "Mobula":
            record("times", "copies of that value sent by the source", "", traffic("member0")[0] / size)


if __name__ == "__main__":
    main(shuffle, broadcast)
