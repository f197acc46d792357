"""Runs the cases of ``mobula.bench`` on Mobula or on Ray, with shorter rounds, and records every round."""

from __future__ import annotations

import importlib
import time
from collections.abc import Callable, Sequence
from typing import Any

from sample import QUICK, SYSTEM, main, record

from mobula import bench

MODULE = "ray" if SYSTEM == "Ray" else "mobula.ray"
ROUNDS, ROUND_SECONDS = (1, 0.01) if QUICK else (3, 0.25)
CASE_SECONDS = 4
"""After this time, a round begins only if the case has no sample yet."""
SKIPPED = ("actors started", "start of 100 actors (s)") if SYSTEM == "Ray" else ()
"""On two cores, Ray needs about a minute to start 100 actors."""


def rates(call: Callable[[], object], operations: float) -> list[float]:
    """Returns the operations per second of each round.

    Like Ray's timer, it reads the clock about ten times in a round.
    """
    found: list[float] = []
    step = 1
    deadline = time.perf_counter() + CASE_SECONDS
    while len(found) < 2 or (len(found) <= ROUNDS and time.perf_counter() < deadline):
        calls = 0
        start = time.perf_counter()
        while not calls or time.perf_counter() - start < ROUND_SECONDS:
            for _ in range(step):
                call()
            calls += step
        found.append(operations * calls / (time.perf_counter() - start))
        step = calls // 10 + 1
    return found[1:]  # The first round is the warm-up, which includes the start of the case's processes.


def measure(table: str, start: Callable[[Any], Callable[[], None]], cases: Sequence[tuple[str, float, Any]]) -> None:
    ray = importlib.import_module(MODULE)
    stop = start(ray)
    try:
        kit = bench._Kit(ray)
        for name, count, prepare in cases[:2] if QUICK else cases:
            if name in SKIPPED:
                continue
            call = prepare(kit)
            large = "gigabytes" in name
            # The first puts touch new memory, which a case of `new_processes` measures.
            for _ in range(3 if large else 0):
                call()
            record(table, name, "GB/s" if large else "/s", *rates(call, count if count > 0 else -count * kit.servers))
            del call  # This stops the actors of the case.
    finally:
        stop()


def one_node() -> None:
    measure("one-node", bench._start_node, bench._LINES)


def four_nodes() -> None:
    measure("four-nodes", bench._start_cluster, bench._CLUSTER_LINES)


def new_processes() -> None:
    for names, program, _ in bench._PROGRAMS[:1] if QUICK else bench._PROGRAMS:
        if names[0] in SKIPPED:
            continue
        for line in bench._measure_program(MODULE, names, program, 1):
            name, _, unit = line.name.removesuffix(")").rpartition(" (")
            record("new-processes", name, unit, line.mean)


if __name__ == "__main__":
    main(one_node, four_nodes, new_processes)
