#!/usr/bin/env python3
"""How jobs share a cluster, on Mobula and on Ray: ``make bench-sharing``.

Three jobs with backlogs run on four nodes behind a head without CPUs. A fourth job then submits one task. The tasks sleep, so that a few
cores can stand for many. docs/clusters/sharing.md explains the figures.
"""

from __future__ import annotations

import argparse
import contextlib
import importlib
import json
import os
import random
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from scaling import cluster_of

NODES, CPUS_PER_NODE = 4, 2
TASK_SECONDS = (0.25, 0.5, 1.0)  # the mean for each job
BACKLOG_SECONDS = 1000  # the CPU time that each job submits
WARM_UP_SECONDS, WINDOW_SECONDS, LATE_LIMIT_SECONDS = 5, 25, 20
TOLERANCE = 0.1
LIMIT_SECONDS = 300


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
    task, mean, draw = ray.remote(occupy), float(seconds), random.Random(0)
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


def run_cluster(out: Path) -> None:
    """Starts the cluster and the jobs, and writes the shares and the late job's wait to a file."""
    python = [sys.executable, "-m", "mobula.ray"] if "mobula" in sys.modules else [sys.executable]
    logs = [out.with_name(f"{seconds}.log") for seconds in TASK_SECONDS]
    with cluster_of([0] + [CPUS_PER_NODE] * NODES) as (head, *_), contextlib.ExitStack() as stack:
        for seconds, log in zip(TASK_SECONDS, logs, strict=True):
            job = stack.enter_context(subprocess.Popen([*python, __file__, "--backlog", head.address, str(seconds), str(log)]))
            stack.callback(job.kill)
            while not log.exists():
                if job.poll() is not None:
                    raise RuntimeError("a driver has exited")
                time.sleep(0.1)
            time.sleep(1)  # The next job finds the cluster full.
        begin = time.monotonic() + WARM_UP_SECONDS
        time.sleep(WARM_UP_SECONDS + WINDOW_SECONDS + 2 * max(TASK_SECONDS))
        out.write_text(json.dumps([[share_of(log, begin) for log in logs], late_wait(head.address)]))


def report(on: str, python: list[str]) -> None:
    """Measures one system in a process of its own, and prints its row."""
    from beside_ray import offline

    with tempfile.TemporaryDirectory() as folder, tempfile.TemporaryFile("w+") as output:
        out = Path(folder, "figures.json")
        env = {**os.environ, **(offline(Path(folder)) if on == "Ray" else {})}
        with subprocess.Popen([*python, __file__, f"--out={out}"], env=env, stdout=output, stderr=output, start_new_session=True) as process:
            try:
                process.wait(LIMIT_SECONDS)
            finally:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
        if not out.exists():
            output.seek(0)
            raise RuntimeError(f"the measurement has failed on {on}: {output.read()[-2000:]}")
        shares, wait = json.loads(out.read_text())
    fair = all(abs(share * len(shares) - 1) <= TOLERANCE for share in shares)
    waited = f"more than {LATE_LIMIT_SECONDS}" if wait is None else f"{wait:.2f}"
    print(f"| {on} | {' | '.join(f'{share:.3f}' for share in shares)} | {'yes' if fair else 'no'} | {waited} |", flush=True)


def main() -> None:
    """Runs the measurements that the arguments ask for."""
    parser = argparse.ArgumentParser(description="How jobs share a cluster, on Mobula and on Ray.")
    parser.add_argument("--only", choices=("Mobula", "Ray"), help="measure only one system")
    parser.add_argument("--ray-python", type=Path, help="a Python that has Ray already: nothing is installed")
    parser.add_argument("--out", type=Path, help=argparse.SUPPRESS)  # in the process of one measurement
    parser.add_argument("--backlog", nargs=3, help=argparse.SUPPRESS)  # in the process of one job
    options = parser.parse_args()
    if options.backlog:
        run_backlog(*options.backlog)
    elif options.out:
        run_cluster(options.out)
    else:
        from beside_ray import RAY, ROOT, install

        jobs = " | ".join(f"share with tasks of {seconds:g} s" for seconds in TASK_SECONDS)
        print(f"| | {jobs} | a third each, within 10 % | wait of a late job, s |\n|---|--:|--:|--:|---|--:|")
        if options.only != "Ray":
            report("Mobula", [sys.executable, "-m", "mobula.ray"])
        if options.only != "Mobula":
            report("Ray", [str(options.ray_python or install(ROOT / ".venv-ray", RAY, "numpy"))])


if __name__ == "__main__":
    main()
