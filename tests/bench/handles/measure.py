"""The time of a call to an actor on another node, on Mobula and on Ray.

It is measured by the number of nodes through which the actor's handle has travelled.

The driver is on the head, and three equal actors are on one member. Two more members, the middle nodes, create and pass
on the handles.
"""

from __future__ import annotations

import contextlib
import importlib
import random
import signal
import statistics
import time
from collections.abc import Generator
from typing import Any

from sample import QUICK, main, record

ROUNDS = 1 if QUICK else 7
# A pause lasts for one round, which must be much shorter than a lease.
ROUND_SECONDS = 0.2 if QUICK else 1.0
CALL_TIMEOUT_SECONDS = 60
STORE_BYTES = 80 << 20  # the least that Ray accepts


class Echo:
    """The actor that is called."""

    def echo(self, value: int) -> int:
        return value


class Relay:
    """An actor on a middle node. It keeps the handles that it passes on."""

    def __init__(self) -> None:
        self.ray = importlib.import_module("ray")
        self.kept: list[Any] = []
        self.empty: Any = None

    def create(self) -> Any:
        self.kept.append(create_echo(self.ray))
        return self.kept[-1]

    def fetch(self, other: Any) -> Any:
        self.kept.append(self.ray.get(other.create.remote()))
        return self.kept[-1]

    def run_tasks(self, resource: str, seconds: float) -> None:
        """Keeps this node busy with empty tasks."""
        self.empty = self.empty or self.ray.remote(resources={resource: 1})(lambda: None)
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            self.ray.get([self.empty.remote() for _ in range(200)])


def create_echo(ray: Any) -> Any:
    return ray.remote(num_cpus=0, resources={"host": 1})(Echo).remote()


@contextlib.contextmanager
def paused(nodes: list[Any]) -> Generator[None]:
    """Stops the node managers of some nodes. Their workers keep running."""
    processes = [node.all_processes["raylet"][0].process for node in nodes]
    for process in processes:
        process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        for process in processes:
            process.send_signal(signal.SIGCONT)


def one_round(ray: Any, table: str, handles: dict[str, Any]) -> None:
    """Calls the actors in turn, and records the median time of each.

    A change of the machine's speed then affects all of them.
    """
    times: dict[str, list[float]] = {case: [] for case in handles}
    end = time.monotonic() + ROUND_SECONDS
    number = 0
    while not number or time.monotonic() < end:
        number += 1
        # A fixed order could follow the time slices of the kernel.
        for case, handle in random.sample(list(handles.items()), len(handles)):
            start = time.perf_counter()
            answer = ray.get(handle.echo.remote(number), timeout=CALL_TIMEOUT_SECONDS)
            times[case].append(time.perf_counter() - start)
            if answer != number:
                raise RuntimeError(f"the call of {number} has returned {answer}")
    for case, seconds in times.items():
        record(table, case, "µs", statistics.median(seconds) * 1e6)


def measure() -> None:
    """Measures each handle three times.

    The middle nodes are idle, then the first of them is busy, and then both are paused.
    """
    ray = importlib.import_module("ray")
    cluster = importlib.import_module("ray.cluster_utils").Cluster(
        initialize_head=True, head_node_args={"num_cpus": 0, "object_store_memory": STORE_BYTES}
    )
    try:
        _, *middle = (
            cluster.add_node(num_cpus=1, resources={name: 3}, object_store_memory=STORE_BYTES)
            for name in ("host", "first", "second")
        )
        ray.init(address=cluster.address)
        first, second = (ray.remote(num_cpus=0, resources={name: 1})(Relay).remote() for name in ("first", "second"))
        handles = {
            "through no other node": create_echo(ray),
            "through one other node": ray.get(first.create.remote()),
            "through two other nodes": ray.get(second.fetch.remote(first)),
        }
        ray.get(
            [
                first.run_tasks.remote("first", ROUND_SECONDS),
                *(handle.echo.remote(0) for handle in handles.values() for _ in range(200)),
            ]
        )
        for _ in range(ROUNDS):
            one_round(ray, "idle", handles)
            busy = first.run_tasks.remote("first", ROUND_SECONDS)
            one_round(ray, "busy", handles)
            ray.get(busy)
            with paused(middle):
                one_round(ray, "paused", handles)
    finally:
        ray.shutdown()
        cluster.shutdown()


if __name__ == "__main__":
    main(measure)
