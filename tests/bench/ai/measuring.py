"""Times workloads in the driver's process, checks their results, and prints their figures for `run.py`."""

from __future__ import annotations

import argparse
import json
import os
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from adapters import SYSTEMS, WORKERS

Figures = dict[str, float]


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
    return sum(int(ticks) for text in read_all("stat") for ticks in text.rpartition(")")[2].split()[11:15]) / os.sysconf("SC_CLK_TCK")


def pss_gigabytes() -> float:
    """Returns the memory of the `processes`. A page that they share counts once."""
    return sum(int(line.split()[1]) for text in read_all("smaps_rollup") for line in text.splitlines() if line.startswith("Pss:")) * 1024 / 1e9


def timed(work: Callable[[], Any], is_right: Callable[[Any], bool]) -> Figures:
    """Returns the elapsed time and the CPU time of the work. Raises AssertionError if its result is wrong."""
    cpu, start = cpu_seconds(), time.perf_counter()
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


def main(workloads: Mapping[str, Callable[[Any], Figures]]) -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("system", choices=SYSTEMS)
    parser.add_argument("workloads", nargs="+", choices=workloads)
    options = parser.parse_args()
    start = time.perf_counter()
    system = SYSTEMS[options.system]()
    start_seconds = time.perf_counter() - start
    try:
        for name in options.workloads:
            figures = workloads[name](system)
            print("figures:", json.dumps({"workload": name, "with_start": start_seconds + figures["seconds"], **figures}), flush=True)
    finally:
        system.close()
