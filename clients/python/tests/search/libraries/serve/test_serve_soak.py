"""Replicas are killed and updated while all of them are full and more requests wait. With -s it prints its figures."""

import asyncio
import json
import os
import random
import signal
import subprocess
import time
from pathlib import Path

import pytest
from libraries.serve.serving import children
from support.eventually import eventually

from mobula import serve
from mobula.util import state

SECONDS = float(os.environ.get("MOBULA_SERVE_SOAK", "600"))
RATE = float(os.environ.get("MOBULA_SERVE_SOAK_RATE", "2000"))
"""Requests per second at most."""
INSIDE = 2
"""Requests that one caller has at a replica. A model has two callers."""


def application():
    @serve.deployment(num_replicas=2, max_ongoing_requests=INSIDE)
    async def model(n):
        await asyncio.sleep(2 * INSIDE / RATE)
        return 2 * n

    @serve.deployment(num_replicas=2, max_ongoing_requests=INSIDE, logging_config={"log_level": "CRITICAL"})
    class Front:
        def __init__(self, model):
            self.model = model

        async def __call__(self):
            n = random.random()
            assert await self.model.remote(n) == 2 * n

    return Front.bind(model.bind())


def pids(class_name):
    return [
        actor.pid for actor in state.list_actors(filters=[("state", "=", "ALIVE")]) if actor.class_name == class_name
    ]


def footprint(pid):
    """Returns the MB and the descriptors of a process."""
    return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") >> 20, len(
        os.listdir(f"/proc/{pid}/fd")
    )


def kill_one():
    victim = random.choice(pids("ServeReplica"))
    os.kill(victim, signal.SIGKILL)
    eventually(
        lambda: (
            len(set(pids("ServeReplica")) - {victim}) == 4
            and serve.status().applications["default"].status == "RUNNING"
        )
    )


@pytest.mark.timeout(SECONDS + 600)
def test_only_requests_inside_killed_replicas_are_lost(url, tmp_path):
    generator = tmp_path / "httpload"
    subprocess.run(
        ["go", "build", "-o", generator, "./tests/bench/serve/httpload"], cwd=Path(__file__).parents[6], check=True
    )
    serve.run(application())
    (controller,) = pids("ServeController")
    watched = {"controller": controller, "proxy": children(pids("ServeProxy")[0])[0], "node": children(os.getpid())[0]}
    answered = 0
    lost = []
    footprints = []
    end = time.monotonic() + SECONDS
    while time.monotonic() < end:
        updates = len(footprints) % 5 == 4
        with subprocess.Popen([generator, "-connections", "16", "-for", "10s", url], stdout=subprocess.PIPE) as load:
            time.sleep(random.uniform(0.2, 1))  # the moment of the fault
            if updates:
                serve.run(application())
            else:
                kill_one()
            result = json.load(load.stdout)
        failed = result["failed"].pop("500 Internal Server Error", 0)
        assert result["answered"] and not result["failed"] and failed <= (0 if updates else 2 * INSIDE), (
            updates,
            failed,
            result,
        )
        answered += result["answered"]
        lost += [] if updates else [failed]
        footprints.append({name: footprint(pid) for name, pid in watched.items()})
    halfway = footprints[len(footprints) // 2]
    last = footprints[-1]
    print(
        f"{answered} answered, {sum(lost)} lost in {len(lost)} kills, {len(footprints) - len(lost)} updates; "
        f"MB and descriptors: {halfway}, {last}"
    )
    assert all(after < before + 32 for name in watched for before, after in zip(halfway[name], last[name], strict=True))
