"""Measures what busy polling gains on an idle machine, and what it costs on a busy machine.

Two drivers have a node each, and only one of them polls. They take turns in short rounds, so both meet the same changes
of the machine's speed.
"""

from __future__ import annotations

import os
import subprocess
import sys
import time
from collections.abc import Callable
from functools import cache
from typing import Any

from sample import QUICK, main, record

import mobula

CPUS = len(os.sched_getaffinity(0))
ROUNDS = 1 if QUICK else 7
SECONDS = 0.15
"""The approximate duration of one measurement."""


def rate(step: Callable[[], object]) -> float:
    """Repeats a step, and returns the steps per second."""
    start = time.perf_counter()
    count = 0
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
        [sys.executable, __file__, "serve"],
        env=os.environ | variables,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    )


def speed(driver: subprocess.Popen[str], workload: str) -> float:
    assert driver.stdin is not None and driver.stdout is not None
    print(workload, file=driver.stdin, flush=True)
    return float(driver.stdout.readline())


def measure() -> None:
    """Records the ratio of the two speeds in each round."""
    for workload, (title, _) in WORKLOADS.items():
        with start_driver({"MOBULA_BUSY_POLL": ""}) as on, start_driver({"MOBULA_BUSY_POLL": "0"}) as off:
            speeds = [
                {driver: speed(driver, workload) for driver in ((on, off) if number % 2 else (off, on))}
                for number in range(ROUNDS + 1)
            ]
        ratios = [found[on] / found[off] for found in speeds[1:]]  # The first round starts the workers.
        record("speeds", title, "", *ratios, column="Relative speed")


if __name__ == "__main__":
    main(measure, serve)
