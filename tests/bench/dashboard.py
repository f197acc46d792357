#!/usr/bin/env python3
"""The cost of the dashboard to its node: ``make bench-dashboard``.

Four nodes run the same empty tasks in turn. The first serves no dashboard, and with ``--baseline`` it runs an earlier binary that counts no
tasks either. The second serves the dashboard, but no page is open. The third is polled as the page of the running job polls it. The fourth
records its jobs, and its time includes each job's final record.

The result is each node's own CPU time per task, and its resident memory. A difference is the median over the rounds, each of which compares
runs that were seconds apart. A page costs about the same in every second, so its share is larger on a busy machine, which runs fewer tasks.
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
from collections.abc import Callable, Generator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import NamedTuple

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
        (2, "ListJobs", {"jobId": job}),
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


class Run(NamedTuple):
    """The figures of one job."""

    cpu_us: float  # per task
    resident_mb: float
    tasks_per_second: float


def await_final_record(path: Path) -> None:
    """Waits until the record of a job is complete."""
    deadline = time.monotonic() + 60
    while not (path.exists() and b'"complete":true' in path.read_bytes().partition(b"\n")[0]):
        if time.monotonic() > deadline:
            raise TimeoutError(f"{path} is not complete")
        time.sleep(0.1)


def run(directory: Path, seconds: float, *, page: bool = False, history: Path | None = None) -> Run:
    """Runs one job on a node. If the node records it in ``history``, the run lasts until the record is complete."""
    pid, done = int((directory / "pid").read_text()), threading.Event()
    with mobula.init(str(directory)), ThreadPoolExecutor(1) as pool:
        empty = mobula.remote(lambda: None)
        mobula.get([empty.remote() for _ in range(BATCH)])
        job = mobula.get_runtime_context().get_job_id()
        tasks, before, end = 0, cpu_seconds(pid), time.monotonic() + seconds
        polling = pool.submit(poll, directory, base64.b64encode(bytes.fromhex(job)).decode(), done) if page else None
        try:
            while time.monotonic() < end:
                tasks += len(mobula.get([empty.remote() for _ in range(BATCH)]))
            cpu, memory = cpu_seconds(pid) - before, resident_mb(pid)
        finally:
            done.set()
            if polling is not None:
                polling.result()
    if history is not None:
        await_final_record(history / f"job-{job}.jsonl")
        cpu = cpu_seconds(pid) - before
    return Run(cpu / tasks * 1e6, memory, tasks / seconds)


def report(results: dict[str, list[Run]]) -> None:
    """Prints each node's figures, and how they differ from those of the first node."""
    base = next(iter(results.values()))
    for name, runs in results.items():
        cpu, memory, rate = map(statistics.median, zip(*runs, strict=True))
        line = f"{name:18} {cpu:5.2f} µs per task, {rate:7,.0f} tasks/s, {memory:5.1f} MB"
        if runs is not base:
            pairs = list(zip(runs, base, strict=True))
            low, middle, high = statistics.quantiles(a.cpu_us / b.cpu_us - 1 for a, b in pairs)
            more = statistics.median(a.resident_mb - b.resident_mb for a, b in pairs[len(pairs) // 2 :])  # once the node's buffers are full
            line += f"; CPU {middle:+.1%} (quartiles {low:+.1%} and {high:+.1%}), memory {more:+.1f} MB"
        print(line)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--mobula", default="bin/mobula", help="the binary")
    parser.add_argument("--baseline", help="the binary of the node without a dashboard (default: the same binary)")
    parser.add_argument("--rounds", type=int, default=10, help="at least 2")
    parser.add_argument("--seconds", type=float, default=5, help="the length of each run")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as history, contextlib.ExitStack() as stack:

        def serving(*flags: str) -> Path:
            return stack.enter_context(node(args.mobula, "--dashboard-port=0", *flags))

        runs: dict[str, Callable[[float], Run]] = {
            "baseline": partial(run, stack.enter_context(node(args.baseline or args.mobula, "--no-dashboard"))),
            "no page is open": partial(run, serving()),
            "a page is open": partial(run, serving(), page=True),
            "jobs are recorded": partial(run, serving(f"--history-dir={history}"), history=Path(history)),
        }
        results: dict[str, list[Run]] = {name: [] for name in runs}
        for round_ in range(args.rounds):
            for name in list(runs)[:: -1 if round_ % 2 else 1]:
                results[name].append(runs[name](args.seconds))
    report(results)


if __name__ == "__main__":
    main()
