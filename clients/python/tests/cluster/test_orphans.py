"""The work of a process that has died, on a head without CPUs and two members with one CPU each."""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Iterator
from typing import Any

import pytest
from support.eventually import eventually
from support.nodes import logs, nodes

import mobula

HEAD = {"head": 1.0}
FAR = {"far": 1.0}


@pytest.fixture(scope="module")
def cluster(binary: str) -> Iterator[None]:
    """Connects to a cluster."""
    with nodes(binary) as group:
        head = group.start("head", "up", "--listen", "127.0.0.1", "--cpus", "0", "--resource", "head=50")
        group.start("member", *head.join_arguments(), "--cpus", "1", "--resource", "far=50")
        group.start("other", *head.join_arguments(), "--cpus", "1")
        mobula.init(address=str(head.directory))
        yield
        mobula.shutdown()


@pytest.fixture
def keeper(cluster: None) -> Any:
    """Returns an actor class that keeps what its functions return, once all CPUs are free."""

    @mobula.remote(num_cpus=0)
    class Keeper:
        kept: Any = None

        def keep(self, function: Any) -> int:
            self.kept = function()
            return os.getpid()

        def give(self) -> Any:
            return self.kept

        def work(self) -> None:
            time.sleep(3600)

    eventually(lambda: mobula.available_resources().get("CPU") == 2)
    return Keeper


def test_a_restarted_controller_gets_the_cpus_of_its_busy_workers(keeper: Any) -> None:
    def launch() -> Any:
        workers = [keeper.options(num_cpus=1).remote() for _ in range(2)]
        mobula.get([worker.give.remote() for worker in workers])
        return workers, [worker.work.remote() for worker in workers]

    controller = keeper.options(resources=HEAD, max_restarts=1, max_task_retries=1).remote()
    os.kill(mobula.get(controller.keep.remote(launch), timeout=60), signal.SIGKILL)
    mobula.get(controller.keep.remote(launch), timeout=60)
    mobula.kill(controller)


def test_the_tasks_of_a_killed_actor_stop(keeper: Any) -> None:
    sleep = mobula.remote(num_cpus=1)(lambda seconds: time.sleep(seconds))
    trial = keeper.options(resources=FAR).remote()
    mobula.get(trial.keep.remote(lambda: [sleep.remote(3600) for _ in range(20)]), timeout=60)
    eventually(lambda: not mobula.available_resources().get("CPU"))
    mobula.kill(trial)
    mobula.get(sleep.remote(0), timeout=60)


def test_a_restarted_controller_replaces_its_named_worker_that_the_driver_holds(keeper: Any) -> None:
    def launch() -> Any:
        worker = keeper.options(name="worker", resources=HEAD).remote()
        mobula.get(worker.give.remote())
        return worker

    controller = keeper.options(resources=FAR, max_restarts=1, max_task_retries=1).remote()
    pid = mobula.get(controller.keep.remote(launch), timeout=60)
    old = mobula.get_actor("worker")
    os.kill(pid, signal.SIGKILL)
    mobula.get(old.give.remote(), timeout=60)
    mobula.get(controller.keep.remote(launch), timeout=60)
    with pytest.raises(mobula.exceptions.ActorDiedError, match="another actor with its name"):
        mobula.get(old.give.remote(), timeout=60)
    mobula.get(mobula.get_actor("worker").give.remote(), timeout=60)
    mobula.kill(controller)


@pytest.mark.long
def test_the_driver_learns_of_a_held_orphan_that_blocks_a_task(keeper: Any) -> None:
    controller = keeper.options(resources=HEAD).remote()
    controller.keep.remote(lambda: keeper.options(name="blocker", resources={"far": 50}).remote())
    orphan = mobula.get(controller.give.remote(), timeout=60)
    mobula.get(orphan.give.remote(), timeout=60)
    mobula.kill(controller)
    waiting = mobula.remote(num_cpus=0, resources=FAR)(lambda: None).remote()
    eventually(lambda: "is held by the driver of job" in logs())
    assert '\\"blocker\\"' in logs()
    mobula.get(orphan.give.remote(), timeout=60)
    del orphan
    mobula.get(waiting, timeout=60)
