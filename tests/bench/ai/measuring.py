"""Times workloads in the driver's process, checks their results, and records their figures."""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from adapters import SYSTEMS, WORKERS
from sample import SYSTEM, record

Figures = dict[str, float]
TITLES = {
    "weights": "A state dict of 200 MB is put three times, and four tasks get it each time",
    "writes": "That state dict, with tasks that write to every page",
    "actors": "Eight actors that use torch start and answer",
    "max-calls": "Eight torch tasks with `max_calls=1`",
    "tensors": "2,000 calls with two small tensors",
    "dataclass": "2,000 calls with an instance of a dataclass from the script",
    "options": "4,000 calls, each with its own `.options(name=…)`",
    "calls": "5,000 actor calls, one at a time",
}


def processes() -> list[Path]:
    """Returns the directories in /proc of this process and of all processes below it."""
    found = [Path(f"/proc/{os.getpid()}")]
    for process in found:  # the list grows meanwhile
        with suppress(OSError):  # the process has exited
            for thread in (process / "task").iterdir():
                with suppress(OSError):
                    found += [Path("/proc", child) for child in (thread / "children").read_text().split()]
    return found


def read_all(name: str) -> list[str]:
    """Returns the text of one file in /proc for each of the `processes`."""
    texts = []
    for process in processes():
        with suppress(OSError):
            texts.append((process / name).read_text())
    return texts


def cpu_seconds() -> float:
    """Returns the CPU time of the `processes`. It includes an exited process only if its parent has waited for it."""
    return sum(
        int(ticks) for text in read_all("stat") for ticks in text.rpartition(")")[2].split()[11:15]
    ) / os.sysconf("SC_CLK_TCK")


def pss_gigabytes() -> float:
    """Returns the memory of the `processes`. A page that they share counts once."""
    return (
        sum(
            int(line.split()[1])
            for text in read_all("smaps_rollup")
            for line in text.splitlines()
            if line.startswith("Pss:")
        )
        * 1024
        / 1e9
    )


def timed(work: Callable[[], Any], is_right: Callable[[Any], bool]) -> Figures:
    """Returns the elapsed time and the CPU time of the work. Raises AssertionError if its result is wrong."""
    cpu = cpu_seconds()
    start = time.perf_counter()
    result = work()
    figures = {"seconds": time.perf_counter() - start, "cpu": cpu_seconds() - cpu}
    if not is_right(result):
        raise AssertionError("a workload has returned a wrong result")
    return figures


def start_workers(system: Any, argument: object) -> None:
    """Returns when every worker has received the argument, and so has imported its package."""

    def worker_pid(_: object) -> int:
        time.sleep(0.05)
        return os.getpid()

    submit = system.task(worker_pid)
    while len(set(system.get([submit(argument) for _ in range(2 * WORKERS)]))) < WORKERS:
        pass


def run(workloads: Mapping[str, Callable[[Any], Figures]], names: tuple[str, ...]) -> None:
    """Starts the system, and measures the named workloads."""
    start = time.perf_counter()
    system = SYSTEMS[SYSTEM]()
    start_seconds = time.perf_counter() - start
    try:
        for name in names:
            figures = workloads[name](system)
            record("times", TITLES[name], "s", figures["seconds"])
            if name == "actors":
                record("times", "Those actors, including the system's start", "s", start_seconds + figures["seconds"])
                record("times", "The memory of those actors and their system", "GB", figures["memory"])
            if name != "max-calls":  # Its workers exit, so their CPU time is unknown.
                record("cpu", TITLES[name], "s", figures["cpu"])
    finally:
        system.close()
