"""How well tasks spread over the nodes of a cluster, and what a task costs each node.

Each measurement starts its own cluster on this machine. The tasks sleep, so that a few cores can stand for many.
"""

from __future__ import annotations

import contextlib
import importlib
import json
import os
import subprocess
import time
from collections.abc import Callable, Generator, Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from sample import BUILT, QUICK, SYSTEM, main, record

CPUS_PER_NODE = 8
STORE_BYTES = 80 << 20  # the least that Ray accepts

Rounds = list[list[float]]
"""The lengths of the tasks of each round, in seconds. A round begins when the round before it has finished."""

Driver = Callable[[Rounds], float]
"""Runs rounds of tasks, and returns the seconds that they took."""


@dataclass(frozen=True)
class Workload:
    """Rounds of tasks for a number of CPUs."""

    name: str
    rounds: Callable[[int], Rounds]


# They run in this order on one cluster, and call one function. So the run times that the nodes have measured are wrong
# when each begins.
WORKLOADS = (
    Workload("the first wave of 2 s tasks on a new cluster", lambda cpus: [[2.0] * cpus]),
    Workload("20 rounds of one 100 ms task per CPU", lambda cpus: [[0.1] * cpus] * 20),
    Workload("100 tasks of 20 ms per CPU", lambda cpus: [[0.02] * (100 * cpus)]),
    Workload(
        "40 tasks of 1 ms per CPU, then one 2 s task per CPU", lambda cpus: [[0.001] * (40 * cpus) + [2.0] * cpus]
    ),
)


def sleep(seconds: float) -> float:
    """Occupies a CPU of its node without using the machine's."""
    time.sleep(seconds)
    return seconds


@contextlib.contextmanager
def cluster_of(cpus: Iterable[int]) -> Generator[list[Any]]:
    """Starts a node for each number of CPUs, and yields the nodes. The first is the head."""
    cluster = importlib.import_module("ray.cluster_utils").Cluster()
    try:
        yield [
            cluster.add_node(num_cpus=count, object_store_memory=STORE_BYTES, include_dashboard=False) for count in cpus
        ]
    finally:
        cluster.shutdown()


@contextlib.contextmanager
def python_driver(address: str) -> Generator[Driver]:
    """Makes this process a driver."""
    ray = importlib.import_module("ray")
    ray.init(address=address)
    task = ray.remote(sleep)

    def run(rounds: Rounds) -> float:
        start = time.perf_counter()
        for lengths in rounds:
            if ray.get([task.remote(seconds) for seconds in lengths]) != lengths:
                raise RuntimeError("a task has returned a wrong value")
        return time.perf_counter() - start

    try:
        yield run
    finally:
        ray.shutdown()


@contextlib.contextmanager
def go_driver(address: str) -> Generator[Driver]:
    """Starts main.go as a driver."""
    with subprocess.Popen(
        [BUILT / "scaling", address], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as process:
        requests = process.stdin
        answers = process.stdout
        if requests is None or answers is None or not answers.readline():
            raise RuntimeError("the Go driver has not connected")

        def run(rounds: Rounds) -> float:
            print(json.dumps(rounds), file=requests, flush=True)
            return float(answers.readline())

        yield run


def machine_seconds() -> float:
    """Returns the CPU time that all processes of the machine have used."""
    user, nice, system, _idle, _iowait, irq, softirq = map(int, Path("/proc/stat").read_text().split()[1:8])
    return (user + nice + system + irq + softirq) / os.sysconf("SC_CLK_TCK")


def process_seconds(pid: int) -> float:
    """Returns the CPU time that a process has used, without its children."""
    return time.clock_gettime(~pid << 3 | 2)  # This is the clock that clock_getcpuclockid returns on Linux.


def node_seconds(nodes: Iterable[Any]) -> float:
    """Returns the CPU time that the processes of nodes have used, without their workers."""
    return sum(process_seconds(node.all_processes["raylet"][0].process.pid) for node in nodes)


def shares(size: str) -> None:
    """Records the share of the ideal speed for each workload.

    It also records the CPU seconds of the machine and of the node managers.
    """
    count = 1 if QUICK else int(size)
    cpus = count * CPUS_PER_NODE
    with cluster_of([CPUS_PER_NODE] * count) as nodes:
        address = nodes[0].address
        with go_driver(address) if SYSTEM == "Mobula in Go" else python_driver(address) as run:
            for workload in WORKLOADS:
                rounds = workload.rounds(cpus)
                managers = [] if SYSTEM == "Ray" else nodes
                machine_before = machine_seconds()
                managers_before = node_seconds(managers)
                share = sum(map(sum, rounds)) / cpus / run(rounds)
                case = f"{count} nodes: {workload.name}"
                record("shares", case, "", share)
                record("cpu", case, "s", machine_seconds() - machine_before)
                if managers:
                    record(
                        "cpu", case, "s", node_seconds(managers) - managers_before, column=f"{SYSTEM}: node managers"
                    )


def costs(size: str) -> None:
    """Records tasks per second, and the CPU microseconds per task.

    The latter are those of the owner, of all executors and of the control plane.
    """
    count = 1 if QUICK else int(size)
    cpus = count * CPUS_PER_NODE
    with cluster_of([0, 0] + [CPUS_PER_NODE] * count) as (head, owner, *executors), go_driver(owner.directory) as run:
        run([[1.0] * cpus])  # This opens the links and starts the workers.
        empty = [
            [0.0] * (100 if QUICK else 100_000)
        ] * 3  # A node's first thousands of tasks cost more, and in a large cluster they are a large share of these.
        for name, rounds in (("20 ms", [[0.02] * (100 * cpus)]), ("empty", empty), ("empty, again", empty)):
            roles = ([owner], executors, [head])
            tasks = sum(map(len, rounds))
            before = [node_seconds(role) for role in roles]
            rate = tasks / run(rounds)
            case = f"{name}; executor nodes: {count}"
            record("costs", case, "/s", rate, column="Tasks")
            for column, role, start in zip(("Owner", "Executors", "Control plane"), roles, before, strict=True):
                record("costs", case, "µs", (node_seconds(role) - start) * 1e6 / tasks, column=column)


if __name__ == "__main__":
    main(shares, costs)
