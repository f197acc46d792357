"""Measures the CPU time and the memory that the dashboard costs its node.

Four nodes run the same empty tasks in turn.
"""

from __future__ import annotations

import base64
import contextlib
import http.client
import itertools
import json
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Generator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import NamedTuple

from sample import QUICK, main, record

import mobula
from mobula._program.node import find_binary

BATCH = 1000
ROUNDS, SECONDS = (1, 0.1) if QUICK else (4, 1)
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
    pid = int((directory / "pid").read_text())
    done = threading.Event()
    with mobula.init(str(directory)), ThreadPoolExecutor(1) as pool:
        empty = mobula.remote(lambda: None)
        mobula.get([empty.remote() for _ in range(BATCH)])
        job = mobula.get_runtime_context().get_job_id()
        tasks = 0
        before = cpu_seconds(pid)
        end = time.monotonic() + seconds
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


def measure() -> None:
    with tempfile.TemporaryDirectory() as history, contextlib.ExitStack() as stack:

        def serving(*flags: str) -> Path:
            return stack.enter_context(node(find_binary(), "--dashboard-port=0", *flags))

        runs: dict[str, Callable[[float], Run]] = {
            "no dashboard": partial(run, stack.enter_context(node(find_binary(), "--no-dashboard"))),
            "no page is open": partial(run, serving()),
            "a page is open": partial(run, serving(), page=True),
            "jobs are recorded": partial(run, serving(f"--history-dir={history}"), history=Path(history)),
        }
        for number in range(ROUNDS):
            for name in reversed(runs) if number % 2 else runs:
                found = runs[name](SECONDS)
                record("cost", name, "µs", found.cpu_us, column="CPU time per task")
                record("cost", name, "MB", found.resident_mb, column="Resident memory")
                record("cost", name, "/s", found.tasks_per_second, column="Tasks")


if __name__ == "__main__":
    main(measure)
