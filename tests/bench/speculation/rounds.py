"""Runs rounds of eight sleeping tasks on a test host, and prints each round's seconds.

The arguments are the shared directory and the number of rounds. Each attempt adds its run time to a file of its host.
"""

from __future__ import annotations

import random
import socket
import sys
import time
from pathlib import Path

import mobula

TASKS = 8
SECONDS = 0.5
SLOWDOWN = 10


@mobula.remote
def work(shared: Path, number: int, seconds: float) -> int:
    began, host = time.monotonic(), socket.gethostname()
    try:
        time.sleep(seconds * SLOWDOWN if (shared / f"slow-{host}").exists() else seconds)
        return number
    finally:
        with (shared / f"work-{host}").open("a") as log:
            log.write(f"{time.monotonic() - began}\n")


def duration(generator: random.Random, *, varies: bool) -> float:
    """Returns how long a task sleeps on a healthy host. If that varies, one task in twenty takes 2.3 times as long."""
    return SECONDS * generator.lognormvariate(0, 0.5) if varies else SECONDS


def main(shared: Path, rounds: int) -> None:
    generator, varies = random.Random(1), (shared / "varies").exists()
    for _ in range(rounds):
        durations = [duration(generator, varies=varies) for _ in range(TASKS)]
        began = time.monotonic()
        if mobula.get([work.remote(shared, *task) for task in enumerate(durations)]) != list(range(TASKS)):
            raise RuntimeError("a round has wrong results")
        print(time.monotonic() - began, sum(durations), flush=True)


if __name__ == "__main__":
    main(Path(sys.argv[1]), int(sys.argv[2]))
