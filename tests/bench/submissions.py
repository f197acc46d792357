#!/usr/bin/env python3
"""Submissions through the Jobs API, on Mobula and on Ray: ``python tests/bench/submissions.py [--only mobula]``.

One client measures both systems over loopback. The entrypoint is ``true``, so the figures are the overhead of a submission. Ray gets a smaller
burst, because each of its submissions starts a Python process that imports Ray. The exit status is 1 if Mobula misses a target.

A new head's memory grows until the control plane has 1,000 records of submissions and 16 MiB of recent changes. So the bursts follow submissions
that fail at once, which fill both without starting a process. With ``--fill 0`` the table shows that growth, and the memory is not judged.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import secrets
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from beside_ray import RAY, ROOT, install, offline

from mobula._program.node import find_binary
from mobula.job_submission import JobStatus, JobSubmissionClient

LIMIT_S = 120
# How much the node's memory may grow from the first burst to the last.
GROWTH_MAX = 1.25
# Serves until its standard input is closed.
RAY_HEAD = "import ray, sys; url = ray.init(include_dashboard=True).dashboard_url; print('URL', url, flush=True); sys.stdin.read(); ray.shutdown()"


@contextlib.contextmanager
def mobula_head() -> Iterator[tuple[JobSubmissionClient, int]]:
    """Yields a client of a new node, and the node's process id."""
    with tempfile.TemporaryDirectory() as home:
        env = {**os.environ, "XDG_STATE_HOME": home, "PATH": os.path.dirname(sys.executable) + os.pathsep + os.environ["PATH"]}
        directory = os.path.join(home, "node")
        subprocess.run([find_binary(), "up", "--detach", "--dir", directory, "--dashboard-port", "0"], env=env, check=True, capture_output=True)
        try:
            yield JobSubmissionClient(directory), int(Path(directory, "pid").read_text().split()[0])
        finally:
            subprocess.run([find_binary(), "down", "--address", directory], env=env, check=True, capture_output=True)


@contextlib.contextmanager
def ray_head(python: Path) -> Iterator[JobSubmissionClient]:
    """Yields a client of a new head of Ray."""
    with tempfile.TemporaryDirectory() as home:
        token = secrets.token_hex(32)
        env = {**os.environ, **offline(Path(home)), "RAY_ADDRESS": "local", "RAY_AUTH_MODE": "token", "RAY_AUTH_TOKEN": token}
        with subprocess.Popen([python, "-c", RAY_HEAD], env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as head:
            assert head.stdin is not None and head.stdout is not None
            try:
                url = next(line.split()[1] for line in head.stdout if line.startswith("URL "))
                yield JobSubmissionClient(f"http://{url}", headers={"Authorization": f"Bearer {token}"})
            finally:
                head.communicate()


def run(client: JobSubmissionClient, count: int) -> float:
    """Returns the seconds from submitting so many entrypoints at once until all have succeeded."""
    start = time.monotonic()
    with ThreadPoolExecutor(count) as threads:
        waiting = list(threads.map(lambda _: client.submit_job(entrypoint="true"), range(count)))
    for submission in waiting:
        while (details := client.get_job_info(submission)).status != JobStatus.SUCCEEDED:
            if details.status.is_terminal() or time.monotonic() - start > LIMIT_S:
                raise RuntimeError(f"{submission} is {details.status}: {details.message}")
            time.sleep(0.01 if count == 1 else 0.1)
    return time.monotonic() - start


def fill_history(client: JobSubmissionClient, count: int) -> None:
    """Submits so many entrypoints whose package is missing."""
    with ThreadPoolExecutor(16) as threads:
        list(threads.map(lambda _: client.submit_job(entrypoint="true", runtime_env={"working_dir": "gcs://missing.zip"}), range(count)))


def one_at_a_time(client: JobSubmissionClient, rounds: int) -> float:
    run(client, 1)  # The first submission loads code.
    return statistics.median(run(client, 1) for _ in range(rounds))


def footprint(pid: int) -> dict[str, int]:
    """Returns the anonymous memory and the open files of a process."""
    status = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())
    return {"MB": int(status["RssAnon"].split()[0]) // 1000, "files": len(os.listdir(f"/proc/{pid}/fd"))}


def start_head() -> float:
    """Returns the seconds until ``mobula ray start --head`` has returned. The head has a new home directory, so it also creates its token."""
    ports = ["--port=0", "--dashboard-port=0", "--dashboard-agent-listen-port=0", "--ray-client-server-port=0"]
    with tempfile.TemporaryDirectory() as home:
        env = {"HOME": home, "TMPDIR": home, "PATH": os.environ["PATH"]}
        start = time.monotonic()
        try:
            subprocess.run([find_binary(), "ray", "start", "--head", "--node-ip-address=127.0.0.2", *ports], env=env, check=True, capture_output=True)
            return time.monotonic() - start
        finally:
            subprocess.run([find_binary(), "ray", "stop"], env=env, check=True, capture_output=True)


def measure_mobula(burst: int, bursts: int, fill: int) -> bool:
    """Prints Mobula's rows, and reports whether they meet the targets."""
    start = statistics.median(start_head() for _ in range(5))
    print(f"| Mobula | ray start --head, median of 5 | {start:.3f} s | |", flush=True)
    with mobula_head() as (client, pid):
        latency = one_at_a_time(client, 10)
        print(f"| Mobula | one submission, median of 10 | {latency:.3f} s | |", flush=True)
        fill_history(client, fill)
        memory = []
        for number in range(1, bursts + 1):
            seconds = run(client, burst)
            time.sleep(3)  # Workers exit, and the node returns memory.
            after = footprint(pid)
            memory.append(after["MB"])
            print(f"| Mobula | {burst} at once, burst {number} | {seconds:.1f} s | {json.dumps(after)} |", flush=True)
    return start < 1 and latency < 1 and (fill == 0 or memory[-1] <= GROWTH_MAX * memory[0])


def measure_ray(python: Path, burst: int) -> None:
    with ray_head(python) as client:
        print(f"| Ray | one submission, median of 3 | {one_at_a_time(client, 3):.3f} s | |", flush=True)
        print(f"| Ray | {burst} at once | {run(client, burst):.1f} s | |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.split(":")[0])
    parser.add_argument("--only", choices=["mobula", "ray"], help="measure one system")
    parser.add_argument("--ray-python", type=Path, help="a Python that has ray[default] (default: it is installed into .venv-ray-jobs)")
    parser.add_argument("--burst", type=int, default=200, help="submissions at once on Mobula (default 200)")
    parser.add_argument("--bursts", type=int, default=5, help="how often that is repeated (default 5)")
    parser.add_argument("--fill", type=int, default=9000, help="failing submissions before the bursts (default 9000)")
    parser.add_argument("--ray-burst", type=int, default=10, help="submissions at once on Ray (default 10)")
    options = parser.parse_args()
    print(f"{os.cpu_count()} CPUs, load {os.getloadavg()[0]:.1f}\n\n| System | Measurement | Time | The node afterwards |\n|---|---|--:|---|")
    met = options.only == "ray" or measure_mobula(options.burst, options.bursts, options.fill)
    if options.only != "mobula":
        measure_ray(options.ray_python or install(ROOT / ".venv-ray-jobs", RAY.replace("ray", "ray[default]")), options.ray_burst)
    if not met:
        sys.exit("Mobula has missed a target: a head or a submission within one second, or flat memory")


if __name__ == "__main__":
    main()
