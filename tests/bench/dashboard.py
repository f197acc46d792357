#!/usr/bin/env python3
"""The cost of the dashboard to its node: ``make bench-dashboard``.

Three nodes run the same empty tasks in turn. The first serves no dashboard. The second is polled as the page of the running job polls it. The
third is polled too, and records its jobs. The result is each node's own CPU time per task, and its resident memory. A page costs about the
same in every second, so its share is larger on a busy machine, which runs fewer tasks per second.
"""

from __future__ import annotations

import argparse
import base64
import contextlib
import http.client
import itertools
import json
import statistics
import subprocess
import tempfile
import threading
import time
from collections.abc import Generator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import mobula

BATCH = 1000
CLUSTER = {"scope": "SCOPE_CLUSTER"}


def calls_of_job_page(job: str) -> list[tuple[int, str, dict[str, object]]]:
    """Returns the calls of a job's page, each with its interval in seconds."""
    of_job: dict[str, object] = {**CLUSTER, "jobId": job}
    return [
        (1, "GetProgress", of_job),
        (1, "GetWaiting", of_job),
        (1, "GetTaskStream", {**of_job, "pixels": 1200}),
        (1, "SearchLogs", {"jobId": job, "tail": True, "limit": 200}),
        (2, "ListJobs", {}),
        (3, "ListActors", {**of_job, "newestFirst": True, "limit": 200}),
        (3, "ListEvents", {**of_job, "limit": 100}),
        (3, "ListServers", {}),
    ]


def poll(directory: Path, job: str, done: threading.Event) -> None:
    """Makes the calls of a job's page until ``done`` is set."""
    access = json.loads((directory / "dashboard.json").read_text())
    headers = {"Authorization": f"Bearer {access['readToken']}", "Content-Type": "application/json"}
    with contextlib.closing(http.client.HTTPConnection(access["url"].removeprefix("http://"))) as connection:
        connection.request("GET", "/app.js", headers={"Accept-Encoding": "gzip"})
        connection.getresponse().read()
        for second in itertools.count():
            for interval, method, request in calls_of_job_page(job):
                if second % interval == 0:
                    connection.request("POST", f"/api/rpc/{method}", json.dumps(request), headers)
                    response = connection.getresponse()
                    text = response.read()
                    if response.status != 200:
                        raise RuntimeError(f"{method}: {text!r}")
            if done.wait(1):
                return


@contextlib.contextmanager
def node(binary: str, *flags: str) -> Generator[Path]:
    """Runs a node, and yields its directory."""
    with tempfile.TemporaryDirectory() as directory:
        subprocess.run([binary, "up", "--detach", "--dir", directory, *flags], check=True, stdout=subprocess.DEVNULL)
        try:
            yield Path(directory)
        finally:
            subprocess.run([binary, "down", "--address", directory], check=True, capture_output=True)


def cpu_seconds(pid: int) -> float:
    """Returns the CPU time of a process, without its children."""
    return time.clock_gettime(~pid << 3 | 2)  # what clock_getcpuclockid returns on Linux


def resident_mb(pid: int) -> float:
    [line] = (line for line in Path(f"/proc/{pid}/status").read_text().splitlines() if line.startswith("VmRSS"))
    return int(line.split()[1]) * 1024 / 1e6


def run(directory: Path, seconds: float) -> tuple[float, float, float]:
    """Runs tasks on a node, and returns its microseconds of CPU time per task, its resident megabytes, and the tasks per second."""
    pid, done = int((directory / "pid").read_text()), threading.Event()
    with mobula.init(str(directory)), ThreadPoolExecutor(1) as pool:
        empty = mobula.remote(lambda: None)
        mobula.get([empty.remote() for _ in range(BATCH)])
        job = base64.b64encode(bytes.fromhex(mobula.get_runtime_context().get_job_id())).decode()
        tasks, before, end = 0, cpu_seconds(pid), time.monotonic() + seconds
        page = pool.submit(poll, directory, job, done) if (directory / "dashboard.json").exists() else None
        try:
            while time.monotonic() < end:
                tasks += len(mobula.get([empty.remote() for _ in range(BATCH)]))
            return (cpu_seconds(pid) - before) / tasks * 1e6, resident_mb(pid), tasks / seconds
        finally:
            done.set()
            if page is not None:
                page.result()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--mobula", default="bin/mobula", help="the binary")
    parser.add_argument("--rounds", type=int, default=10)
    parser.add_argument("--seconds", type=float, default=3, help="the length of each run")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as history, contextlib.ExitStack() as stack:
        flags = {
            "no dashboard": ["--no-dashboard"],
            "a page is open": ["--dashboard-port=0"],
            "and jobs are recorded": ["--dashboard-port=0", f"--history-dir={history}"],
        }
        nodes = {name: stack.enter_context(node(args.mobula, *words)) for name, words in flags.items()}
        results: dict[str, list[tuple[float, float, float]]] = {name: [] for name in nodes}
        for round_ in range(args.rounds):
            for name in list(nodes)[:: -1 if round_ % 2 else 1]:
                results[name].append(run(nodes[name], args.seconds))
    base = statistics.median(cpu for cpu, _, _ in results["no dashboard"])
    for name, runs in results.items():
        cpu = [cpu for cpu, _, _ in runs]
        median, memory, rate = map(statistics.median, zip(*runs, strict=True))
        cost = f"{median:5.2f} µs per task ({min(cpu):.2f} to {max(cpu):.2f}), {median / base - 1:+.1%}"
        print(f"{name:22} {cost}; {memory:.1f} MB; {rate:,.0f} tasks/s")


if __name__ == "__main__":
    main()
