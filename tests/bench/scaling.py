#!/usr/bin/env python3
"""How well tasks spread over the nodes of a cluster, and what a task costs each node: ``make bench-scaling``.

Each measurement starts its own cluster on this machine. The tasks sleep, so that a few cores can stand for many. docs/internals/scaling.md explains
the figures.
"""

from __future__ import annotations

import argparse
import contextlib
import importlib
import json
import os
import platform
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Generator, Iterable
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

CPUS_PER_NODE = 8
STORE_BYTES = 80 << 20  # the least that Ray accepts
RAY_NODES = 2
LANGUAGES = ("Python", "Go", "Ray")

Rounds = list[list[float]]
"""The lengths of the tasks of each round, in seconds. A round begins when the round before it has finished."""

Driver = Callable[[Rounds], float]
"""Runs rounds of tasks, and returns the seconds that they took."""


@dataclass(frozen=True)
class Workload:
    """Rounds of tasks for a number of CPUs, and the share of the ideal speed that is wanted on up to ``goal_nodes`` nodes."""

    name: str
    rounds: Callable[[int], Rounds]
    goal: float
    goal_nodes: int = 8


# They run in this order on one cluster, and call one function. So the run times that the nodes have measured are wrong when each begins.
WORKLOADS = (
    Workload("the first wave of 2 s tasks on a new cluster", lambda cpus: [[2.0] * cpus], 0.85, goal_nodes=2),
    Workload("20 rounds of one 100 ms task per CPU", lambda cpus: [[0.1] * cpus] * 20, 0.93),
    Workload("100 tasks of 20 ms per CPU", lambda cpus: [[0.02] * (100 * cpus)], 0.9),
    Workload("40 tasks of 1 ms per CPU, then one 2 s task per CPU", lambda cpus: [[0.001] * (40 * cpus) + [2.0] * cpus], 0.9),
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
        yield [cluster.add_node(num_cpus=count, object_store_memory=STORE_BYTES, include_dashboard=False) for count in cpus]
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
def go_driver(program: Path, address: str) -> Generator[Driver]:
    """Starts the program in tests/bench/scaling as a driver."""
    with subprocess.Popen([program, address], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        requests, answers = process.stdin, process.stdout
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


def node_seconds(nodes: Iterable[Any]) -> float:
    """Returns the CPU time that the processes of nodes have used, without their workers."""
    pids = [node.all_processes["raylet"][0].process.pid for node in nodes]
    return sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)  # This is the clock that clock_getcpuclockid returns on Linux.


def shares(options: argparse.Namespace) -> dict[str, list[float]]:
    """Returns the share of the ideal speed for each workload, and the CPU seconds of the machine and of the node managers."""
    count = options.nodes[0]
    cpus = count * CPUS_PER_NODE
    figures: dict[str, list[float]] = {}
    with cluster_of([CPUS_PER_NODE] * count) as nodes:
        address = nodes[0].address
        with go_driver(options.go_driver, address) if options.on == "Go" else python_driver(address) as run:
            for workload in WORKLOADS:
                rounds, managers = workload.rounds(cpus), [] if options.on == "Ray" else nodes
                machine_before, managers_before = machine_seconds(), node_seconds(managers)
                share = sum(map(sum, rounds)) / cpus / run(rounds)
                figures[workload.name] = [share, machine_seconds() - machine_before, node_seconds(managers) - managers_before]
    return figures


def costs(options: argparse.Namespace) -> dict[str, list[float]]:
    """Returns tasks per second, and the CPU microseconds per task of the owner, of all executors and of the control plane."""
    count = options.nodes[0]
    cpus = count * CPUS_PER_NODE
    figures: dict[str, list[float]] = {}
    with cluster_of([0, 0] + [CPUS_PER_NODE] * count) as (head, owner, *executors), go_driver(options.go_driver, owner.directory) as run:
        run([[1.0] * cpus])  # This opens the links and starts the workers.
        empty = [[0.0] * 100_000] * 3  # A node's first thousands of tasks cost more, and in a large cluster they are a large share of these.
        for name, rounds in (("20 ms", [[0.02] * (100 * cpus)]), ("empty", empty), ("empty, again", empty)):
            roles, tasks = ([owner], executors, [head]), sum(map(len, rounds))
            before = [node_seconds(role) for role in roles]
            rate = tasks / run(rounds)
            figures[name] = [rate, *((node_seconds(role) - start) * 1e6 / tasks for role, start in zip(roles, before, strict=True))]
    return figures


MEASUREMENTS = {"shares": shares, "costs": costs}


def measure(name: str, on: str, nodes: int, options: argparse.Namespace) -> dict[str, list[float]]:
    """Runs a measurement several times, each in its own process, and returns the medians. Raises RuntimeError if one fails."""
    from beside_ray import offline

    runs: list[dict[str, list[float]]] = []
    for _ in range(options.repeats):
        with tempfile.TemporaryDirectory() as folder, tempfile.TemporaryFile("w+") as output:
            out = Path(folder, "figures.json")
            python = [str(options.ray_python)] if on == "Ray" else [sys.executable, "-m", "mobula.ray"]
            flags = [f"--child={on}", f"--only={name}", f"--nodes={nodes}", f"--out={out}", f"--go-driver={options.go_driver}"]
            env = {**os.environ, **(offline(Path(folder)) if on == "Ray" else {})}
            with subprocess.Popen([*python, __file__, *flags], env=env, stdout=output, stderr=output, start_new_session=True) as process:
                try:
                    process.wait(options.limit)
                except subprocess.TimeoutExpired:
                    output.write(f"it took longer than {options.limit:.0f} s")
                finally:
                    with contextlib.suppress(ProcessLookupError):
                        os.killpg(process.pid, signal.SIGKILL)
            if not out.exists():
                output.seek(0)
                raise RuntimeError(f"{name} failed in {on} on {nodes} nodes: {output.read()[-2000:]}")
            runs.append(json.loads(out.read_text()))
    return {line: [statistics.median(column) for column in zip(*(run[line] for run in runs), strict=True)] for line in runs[0]}


def print_shares(options: argparse.Namespace) -> None:
    """Prints each share of the ideal speed beside its goal."""
    print("| workload | nodes | driver | share of the ideal speed | goal | | CPU time of the machine, s | of the node managers, s |")
    print("|---|--:|---|--:|--:|---|--:|--:|")
    for nodes in options.nodes or (2, 8, 32):
        for on in options.drivers:
            if on == "Ray" and nodes != RAY_NODES:
                continue
            figures = measure("shares", on, nodes, options)
            for workload in WORKLOADS:
                share, used, by_managers = figures[workload.name]
                goal = f"{workload.goal} | {'met' if share >= workload.goal else 'missed'}" if on != "Ray" and nodes <= workload.goal_nodes else "|"
                print(
                    f"| {workload.name} | {nodes} | {on} | {share:.3f} | {goal} | {used:.2f} | {f'{by_managers:.2f}' if by_managers else ''} |",
                    flush=True,
                )


def print_costs(options: argparse.Namespace) -> None:
    """Prints the CPU time per task."""
    print("| tasks | executor nodes | tasks/s | owner, µs | executors, µs | control plane, µs |\n|---|--:|--:|--:|--:|--:|")
    for nodes in options.nodes or (1, 8, 32):
        for name, (rate, *times) in measure("costs", "Go", nodes, options).items():
            print(f"| {name} | {nodes} | {rate:,.0f} | " + " | ".join(f"{each:.2f}" for each in times) + " |", flush=True)


def report(options: argparse.Namespace) -> None:
    """Prints the tables."""
    from beside_ray import RAY, ROOT, install

    if "Ray" in options.drivers and options.only != "costs":
        options.ray_python = options.ray_python or install(ROOT / ".venv-ray", RAY, "numpy")
    with tempfile.TemporaryDirectory() as folder:
        if options.go_driver is None:
            options.go_driver = Path(folder, "scaling")
            subprocess.run(["go", "build", "-ldflags=-s -w", "-o", options.go_driver, "./tests/bench/scaling"], cwd=ROOT, check=True)
        print(f"{datetime.now(UTC):%Y-%m-%d %H:%M} UTC, {os.cpu_count()} CPUs, {platform.machine()}, CPython {platform.python_version()}")
        for name, table in (("shares", print_shares), ("costs", print_costs)):
            if options.only in (None, name):
                print()
                table(options)


def main() -> None:
    """Runs the measurements that the arguments ask for."""
    parser = argparse.ArgumentParser(description="How well tasks spread over the nodes of a cluster, and what a task costs each node.")
    parser.add_argument("--only", choices=list(MEASUREMENTS), help="print only the shares of the ideal speed, or only the CPU time per task")
    parser.add_argument("--nodes", type=int, action="extend", nargs="+", metavar="N", help="cluster sizes (default 2 8 32; for the costs 1 8 32)")
    parser.add_argument("--drivers", choices=LANGUAGES, action="extend", nargs="+", help=f"for the shares (default all; Ray on {RAY_NODES} nodes)")
    parser.add_argument("--repeats", type=int, default=1, metavar="N", help="print the medians of this many clusters (default 1)")
    parser.add_argument("--ray-python", type=Path, help="a Python that has Ray already: nothing is installed")
    parser.add_argument("--go-driver", type=Path, help="the program in tests/bench/scaling: nothing is built")
    parser.add_argument("--limit", type=float, default=300, metavar="S", help="how long a measurement may take (default 300 s)")
    parser.add_argument("--child", dest="on", choices=LANGUAGES, help=argparse.SUPPRESS)  # with --out, in the process of one measurement
    parser.add_argument("--out", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.on:
        options.out.write_text(json.dumps(MEASUREMENTS[options.only](options)))
        return
    if min(options.repeats, *(options.nodes or [1])) < 1:
        parser.error("--nodes and --repeats must be at least 1")
    if options.only == "costs" and options.drivers not in (None, ["Go"]):
        parser.error("the costs are measured only with the driver in Go")
    usable = [on for on in LANGUAGES if on != "Ray" or RAY_NODES in (options.nodes or [RAY_NODES])]
    options.drivers = options.drivers or usable
    if not set(options.drivers) <= set(usable):
        parser.error(f"Ray runs only on {RAY_NODES} nodes")
    report(options)


if __name__ == "__main__":
    main()
