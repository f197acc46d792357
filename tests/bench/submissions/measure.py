"""Measures the overhead of a submission through the Jobs API.

One client submits ``true`` to Mobula or to Ray, over loopback.
"""

from __future__ import annotations

import contextlib
import os
import secrets
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from sample import QUICK, main, record

from mobula._program.node import find_binary
from mobula.job_submission import JobStatus, JobSubmissionClient

LIMIT_S = 120
ROUNDS, SMALL_BURST, LARGE_BURST, FILL = (1, 2, 3, 10) if QUICK else (3, 5, 50, 9000)
# Serves until its standard input is closed.
RAY_HEAD = (
    "import ray, sys; url = ray.init(include_dashboard=True).dashboard_url; print('URL', url, flush=True); "
    "sys.stdin.read(); ray.shutdown()"
)


@contextlib.contextmanager
def mobula_head() -> Iterator[tuple[JobSubmissionClient, int]]:
    """Yields a client of a new node, and the node's process id."""
    with tempfile.TemporaryDirectory() as home:
        env = {
            **os.environ,
            "XDG_STATE_HOME": home,
            "PATH": os.path.dirname(sys.executable) + os.pathsep + os.environ["PATH"],
        }
        directory = os.path.join(home, "node")
        subprocess.run(
            [find_binary(), "up", "--detach", "--dir", directory, "--dashboard-port", "0"],
            env=env,
            check=True,
            capture_output=True,
        )
        try:
            yield JobSubmissionClient(directory), int(Path(directory, "pid").read_text().split()[0])
        finally:
            subprocess.run([find_binary(), "down", "--address", directory], env=env, check=True, capture_output=True)


@contextlib.contextmanager
def ray_head() -> Iterator[JobSubmissionClient]:
    """Yields a client of a new head of Ray."""
    token = secrets.token_hex(32)
    env = {**os.environ, "RAY_ADDRESS": "local", "RAY_AUTH_MODE": "token", "RAY_AUTH_TOKEN": token}
    with subprocess.Popen(
        [sys.executable, "-c", RAY_HEAD], env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as head:
        assert head.stdin is not None and head.stdout is not None
        try:
            url = next(line.split()[1] for line in head.stdout if line.startswith("URL "))
            yield JobSubmissionClient(f"http://{url}", headers={"Authorization": f"Bearer {token}"})
        finally:
            head.communicate()


def run(client: JobSubmissionClient, count: int) -> float:
    """Returns the seconds from submitting ``count`` entrypoints at once until all have succeeded."""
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
    """Submits ``count`` entrypoints whose package is missing."""
    with ThreadPoolExecutor(16) as threads:
        list(
            threads.map(
                lambda _: client.submit_job(entrypoint="true", runtime_env={"working_dir": "gcs://missing.zip"}),
                range(count),
            )
        )


def record_times(client: JobSubmissionClient) -> None:
    run(client, 1)  # The first submission loads code.
    record("times", "One submission", "s", *(run(client, 1) for _ in range(ROUNDS)))
    record("times", f"{SMALL_BURST} submissions at once", "s", run(client, SMALL_BURST))


def footprint(pid: int) -> dict[str, int]:
    """Returns the anonymous memory and the open files of a process."""
    status = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())
    return {"MB": int(status["RssAnon"].split()[0]) // 1000, "files": len(os.listdir(f"/proc/{pid}/fd"))}


def start_head() -> float:
    """Returns the seconds until ``mobula ray start --head`` has returned.

    The head has a new home directory, so it also creates its token.
    """
    ports = ["--port=0", "--dashboard-port=0", "--dashboard-agent-listen-port=0", "--ray-client-server-port=0"]
    with tempfile.TemporaryDirectory() as home:
        env = {"HOME": home, "TMPDIR": home, "PATH": os.environ["PATH"]}
        start = time.monotonic()
        try:
            subprocess.run(
                [find_binary(), "ray", "start", "--head", "--node-ip-address=127.0.0.2", *ports],
                env=env,
                check=True,
                capture_output=True,
            )
            return time.monotonic() - start
        finally:
            subprocess.run([find_binary(), "ray", "stop"], env=env, check=True, capture_output=True)


def measure_mobula() -> None:
    record("times", "`ray start --head`", "s", *(start_head() for _ in range(ROUNDS)))
    with mobula_head() as (client, pid):
        record_times(client)
        fill_history(client, FILL)
        for number in range(1, ROUNDS + 1):
            record("times", f"{LARGE_BURST} submissions at once", "s", run(client, LARGE_BURST))
            time.sleep(3)  # Workers exit, and the node returns memory.
            after = footprint(pid)
            record("head", f"After burst {number}", "MB", after["MB"], column="Anonymous resident memory")
            record("head", f"After burst {number}", "", after["files"], column="Open files")


def measure_ray() -> None:
    with ray_head() as client:
        record_times(client)


if __name__ == "__main__":
    main(measure_mobula, measure_ray)
