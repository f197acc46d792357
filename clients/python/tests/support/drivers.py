"""Further drivers for the tests of a shared cluster.

As a program, this file is such a driver: it evaluates each line of its input.
"""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import mobula
from mobula.util import placement_group, remove_placement_group
from mobula.util.scheduling_strategies import NodeAffinitySchedulingStrategy, PlacementGroupSchedulingStrategy

KINDS = ("task", "nested", "actor", "group")


@contextlib.contextmanager
def driver(address: str, priority: int = 0) -> Iterator[Callable[[str], Any]]:
    """Starts a job, and yields a function that evaluates an expression in its driver.

    The expression may use the names of this module.
    """
    env = os.environ | {"MOBULA_PRIORITY": str(priority)}
    with subprocess.Popen(
        [sys.executable, "-P", __file__, address], env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as process:

        def evaluate(expression: str) -> Any:
            assert process.stdout is not None
            print(expression, file=process.stdin, flush=True)
            answer = process.stdout.readline()
            assert answer, f"the driver has failed in {expression}"
            return json.loads(answer)

        try:
            yield evaluate
        finally:
            process.kill()


@mobula.remote
def sleep(seconds: float = 0) -> float:
    """Returns the time of its start."""
    start = time.monotonic()
    time.sleep(seconds)
    return start


@mobula.remote
def parent(cpus: float) -> float:
    return mobula.get(sleep.options(num_cpus=cpus).remote())


@mobula.remote
def hold(gate: str) -> None:
    """Creates a file, and runs until the file is deleted."""
    Path(gate).touch()
    while Path(gate).exists():
        time.sleep(0.01)


@mobula.remote
class Clock:
    def now(self) -> float:
        return time.monotonic()


_kept: list[Any] = []


def keep(ref: Any) -> str:
    """Keeps a ref alive, and returns its id."""
    _kept.append(ref)
    return ref.hex()


def fill(lengths: list[float], finished: int, cpus: float = 1) -> None:
    """Submits a backlog of tasks, and waits until some of them have finished."""
    task = sleep.options(num_cpus=cpus)
    _kept.extend(task.remote(seconds) for seconds in lengths)
    mobula.wait(_kept, num_returns=finished)


def start_workers() -> None:
    """Starts the job's first worker on each node that has CPUs, without using a CPU."""
    for node in mobula.nodes():
        if node["Resources"].get("CPU"):
            mobula.get(
                sleep.options(
                    num_cpus=0, scheduling_strategy=NodeAffinitySchedulingStrategy(node["NodeID"], soft=False)
                ).remote()
            )


def first_start(kind: str, cpus: int = 1, strategy: str = "PACK") -> float:
    """Runs one piece of work, and returns for how many seconds it has waited. A group has a bundle for each CPU."""
    start = time.monotonic()
    with contextlib.ExitStack() as stack:
        if kind == "actor":
            actor = Clock.options(num_cpus=cpus).remote()
            stack.callback(mobula.kill, actor)
            ref = actor.now.remote()
        elif kind == "group":
            group = placement_group([{"CPU": 1}] * cpus, strategy=strategy)
            stack.callback(remove_placement_group, group)
            ref = sleep.options(scheduling_strategy=PlacementGroupSchedulingStrategy(group)).remote()
        else:
            ref = parent.remote(cpus) if kind == "nested" else sleep.options(num_cpus=cpus).remote()
        return mobula.get(ref, timeout=60) - start


if __name__ == "__main__":
    mobula.init(sys.argv[1], log_to_driver=False)
    for line in sys.stdin:
        print(json.dumps(eval(line)), flush=True)
