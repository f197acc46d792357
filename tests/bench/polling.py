"""Measures what busy polling gains on an idle machine, and what it costs on a busy machine: ``make bench-polling``.

Two drivers have a node each, and only one of them polls. They take turns in short rounds, so both meet the same changes of the machine's speed.
"""

from __future__ import annotations

import argparse
import math
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import cache
from typing import Any

from rounds import table

import mobula

CPUS = len(os.sched_getaffinity(0))
SECONDS = 0.3
"""The approximate duration of one measurement."""


def rate(step: Callable[[], object]) -> float:
    """Repeats a step, and returns the steps per second."""
    start, count = time.perf_counter(), 0
    while (elapsed := time.perf_counter() - start) < SECONDS:
        step()
        count += 1
    return count / elapsed


@mobula.remote
def burn(seconds: float, *_: None) -> None:
    end = time.thread_time() + seconds
    while time.thread_time() < end:
        pass


@mobula.remote
class Member:
    def answer(self) -> None:
        pass

    def call(self, other: Any) -> float:
        return rate(lambda: mobula.get(other.answer.remote()))

    def compute(self) -> float:
        """Returns the share of a CPU that it gets."""
        start = time.thread_time()
        rate(lambda: None)
        return (time.thread_time() - start) / SECONDS


@cache
def member(_: int) -> Any:
    return Member.remote()


def one_caller() -> float:
    actor = member(0)
    return rate(lambda: mobula.get(actor.answer.remote()))


def pairs(count: int) -> float:
    return float(sum(mobula.get([member(2 * i).call.remote(member(2 * i + 1)) for i in range(count)])))


def beside_computation() -> tuple[float, float]:
    """Returns the rate of one caller, and the CPUs that the computing actors get meanwhile."""
    shares = [member(1 + i).compute.remote() for i in range(CPUS)]
    return one_caller(), sum(mobula.get(shares))


def steps() -> None:
    last: list[Any] = []
    for _ in range(200):
        last = [burn.remote(100e-6, *last) for _ in range(CPUS)]
    mobula.get(last)


def batches(tasks: int, seconds: float) -> float:
    return rate(lambda: mobula.get([burn.remote(seconds) for _ in range(tasks * CPUS)]))


WORKLOADS: dict[str, tuple[str, Callable[[], float]]] = {
    "one": ("One caller and its actor", one_caller),
    "pairs": ("One such pair for each core", lambda: pairs(CPUS)),
    "more-pairs": ("Two pairs for each core", lambda: pairs(2 * CPUS)),
    "steps": ("Steps of one 100 µs task for each core", lambda: rate(steps)),
    "tasks": ("Independent tasks of 1 ms", lambda: batches(100, 1e-3)),
    "caller": ("One pair while every core computes: the calls", lambda: beside_computation()[0]),
    "computation": ("One pair while every core computes: the computation", lambda: beside_computation()[1]),
}


def serve() -> None:
    """Reads the names of workloads, and answers each name with the workload's speed."""
    mobula.init(num_cpus=CPUS, include_dashboard=False)
    for line in sys.stdin:
        print(WORKLOADS[line.strip()][1](), flush=True)


def start_driver(variables: dict[str, str]) -> subprocess.Popen[str]:
    return subprocess.Popen(
        [sys.executable, __file__, "--serve"], env=os.environ | variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    )


def speed(driver: subprocess.Popen[str], workload: str) -> float:
    assert driver.stdin is not None and driver.stdout is not None
    print(workload, file=driver.stdin, flush=True)
    return float(driver.stdout.readline())


def compare(workload: str, rounds: int) -> list[str]:
    """Returns the row of a workload, with the geometric mean of the ratios within rounds and two standard errors around that mean."""
    with ExitStack() as stack:
        on, off = (stack.enter_context(start_driver({"MOBULA_BUSY_POLL": value})) for value in ("", "0"))
        speeds = [{driver: speed(driver, workload) for driver in ((on, off) if number % 2 else (off, on))} for number in range(rounds + 1)]
    logs = [math.log(found[on] / found[off]) for found in speeds[1:]]  # the first round starts the workers
    mean, error = statistics.mean(logs), 2 * statistics.stdev(logs) / math.sqrt(rounds)
    return [WORKLOADS[workload][0], f"{math.exp(mean):.2f}", f"{math.exp(mean - error):.2f} to {math.exp(mean + error):.2f}"]


def main() -> None:
    parser = argparse.ArgumentParser(description="Measure the speed with busy polling, relative to the speed without it.")
    parser.add_argument("--only", nargs="+", choices=WORKLOADS, default=[*WORKLOADS], help="the workloads (default: all)")
    parser.add_argument("--rounds", type=int, default=30, help="how often each workload runs with and without polling (default: 30)")
    parser.add_argument("--serve", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.rounds < 2:
        parser.error("the interval needs at least two rounds")
    if options.serve:
        serve()
    else:
        print(table(["Workload", "Relative speed", "95 % interval"], [compare(workload, options.rounds) for workload in options.only]))


if __name__ == "__main__":
    main()
