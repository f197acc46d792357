"""How jobs share a cluster, on Mobula and on Ray.

Three jobs with backlogs run on four nodes behind a head without CPUs. A fourth job then submits one task. The tasks
sleep, so that a few cores can stand for many.
"""

from __future__ import annotations

import contextlib
import importlib
import random
import subprocess
import sys
import time
from pathlib import Path

from sample import QUICK, SYSTEM, main, record
from scaling.measure import cluster_of

NODES = 4
CPUS_PER_NODE = 2
TASK_SECONDS = (0.25, 0.5, 1.0)  # the mean for each job
BACKLOG_SECONDS = 1000  # the CPU time that each job submits
WARM_UP_SECONDS, WINDOW_SECONDS, LATE_LIMIT_SECONDS = (0, 1, 2) if QUICK else (5, 12, 15)


def occupy(seconds: float, log: str) -> None:
    """Sleeps, and appends the times of its start and its end to a file."""
    start = time.monotonic()
    time.sleep(seconds)
    with Path(log).open("a") as file:
        file.write(f"{start} {time.monotonic()}\n")


def run_backlog(address: str, seconds: str, log: str) -> None:
    """Is the driver of a job with a backlog. It creates the log when it has submitted all tasks."""
    ray = importlib.import_module("ray")
    ray.init(address=address, log_to_driver=False)
    task = ray.remote(occupy)
    mean = float(seconds)
    draw = random.Random(0)
    refs = [task.remote(mean * draw.uniform(0.5, 1.5), log) for _ in range(int(BACKLOG_SECONDS / mean))]
    Path(log).touch()
    ray.get(refs)


def late_wait(address: str) -> float | None:
    """Returns how long the first task of a new job waits, or None if it does not start within the limit."""
    ray = importlib.import_module("ray")
    ray.init(address=address, log_to_driver=False)
    try:
        start = time.monotonic()
        done, _ = ray.wait([ray.remote(lambda: time.monotonic()).remote()], timeout=LATE_LIMIT_SECONDS)
        return float(ray.get(done[0])) - start if done else None
    finally:
        ray.shutdown()


def share_of(log: Path, begin: float) -> float:
    """Returns the part of the cluster's CPU time that the tasks in a log have had during the window."""
    spans = (map(float, line.split()) for line in log.read_text().splitlines())
    used = sum(max(0, min(end, begin + WINDOW_SECONDS) - max(start, begin)) for start, end in spans)
    return used / (NODES * CPUS_PER_NODE * WINDOW_SECONDS)


def measure() -> None:
    """Starts the cluster and the jobs, and records the shares and the late job's wait."""
    python = [sys.executable, "-m", "mobula.ray"] if SYSTEM == "Mobula" else [sys.executable]
    logs = [Path(f"{seconds}.log").absolute() for seconds in TASK_SECONDS]
    with cluster_of([0] + [CPUS_PER_NODE] * NODES) as (head, *_), contextlib.ExitStack() as stack:
        for seconds, log in zip(TASK_SECONDS, logs, strict=True):
            job = stack.enter_context(
                subprocess.Popen([*python, __file__, "run_backlog", head.address, str(seconds), str(log)])
            )
            stack.callback(job.kill)
            while not log.exists():
                if job.poll() is not None:
                    raise RuntimeError("a driver has exited")
                time.sleep(0.1)
            time.sleep(1)  # The next job finds the cluster full.
        begin = time.monotonic() + WARM_UP_SECONDS
        time.sleep(WARM_UP_SECONDS + WINDOW_SECONDS + 2 * max(TASK_SECONDS))
        for seconds, log in zip(TASK_SECONDS, logs, strict=True):
            record("shares", f"Share of the job with tasks of {seconds:g} s", "", share_of(log, begin))
        wait = late_wait(head.address)
        record("shares", "Wait of the late job", "s", *([] if wait is None else [wait]))


if __name__ == "__main__":
    main(measure, run_backlog)
