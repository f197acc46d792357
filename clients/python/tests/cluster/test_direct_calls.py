"""A call depends only on its caller's node and on its actor's node."""

import os
import pickle
import signal
import time

import cloudpickle
import pytest
from support.eventually import eventually

import mobula
from mobula import exceptions

pytestmark = pytest.mark.long


def on(name):
    return {"num_cpus": 0, "resources": {name: 1}}


def start(cluster, *names):
    """Starts a head and a node for each name, which is also a resource of that node."""
    cluster.add_node(num_cpus=0)
    members = {name: cluster.add_node(num_cpus=1, resources={name: 10}) for name in names}
    cluster.connect(namespace="shop")
    return members


def ledger_class():
    """Returns a class that is sent by value, because the workers cannot import this file."""

    @mobula.remote
    class Ledger:
        def __init__(self):
            self.entries = []

        def add(self, entry, started=None, gate=None):
            if started:
                started.touch()
            while gate and not gate.exists():
                time.sleep(0.01)
            self.entries.append(entry)
            return list(self.entries)

        def crash(self, log):
            with log.open("a") as file:
                file.write("started\n")
            os._exit(1)

    return Ledger


def created_by(name, **options):
    """Returns the handle of a detached actor that a task on another node has created."""
    ledger = ledger_class().options(name="ledger", lifetime="detached", **options)

    def create():
        actor = ledger.remote()
        mobula.get(actor.add.remote("first"))
        return [actor]

    return mobula.get(mobula.remote(create).options(**on(name)).remote(), timeout=60)[0]


def test_a_call_in_flight_runs_once_although_the_node_of_the_creator_is_lost(cluster, tmp_path):
    members = start(cluster, "middle", "host")
    ledger = created_by("middle", max_task_retries=3, **on("host"))
    call = ledger.add.remote("payment", tmp_path / "started", tmp_path / "gate")
    eventually((tmp_path / "started").exists)
    cluster.remove_node(members["middle"], allow_graceful=False)
    (tmp_path / "gate").touch()
    assert mobula.get([call, ledger.add.remote("last")], timeout=60) == [
        ["first", "payment"],
        ["first", "payment", "last"],
    ]


def test_the_first_call_does_not_wait_for_a_paused_node_that_passed_the_handle_on(cluster):
    members = start(cluster, "middle", "host")
    ledger = created_by("middle", **on("host"))
    process = members["middle"].all_processes["raylet"][0].process
    process.send_signal(signal.SIGSTOP)
    try:
        assert mobula.get(ledger.add.remote("second"), timeout=15) == ["first", "second"]
    finally:
        process.send_signal(signal.SIGCONT)


@pytest.mark.parametrize("retries", [0, 2])
def test_a_call_that_crashes_its_actor_starts_as_often_as_its_retries_allow(cluster, tmp_path, retries):
    start(cluster, "middle", "host")
    ledger = created_by("middle", max_restarts=-1, max_task_retries=retries, **on("host"))
    with pytest.raises(exceptions.ActorUnavailableError):
        mobula.get(ledger.crash.remote(tmp_path / "log"), timeout=60)
    assert len((tmp_path / "log").read_text().splitlines()) == 1 + retries
    assert mobula.get([ledger.add.remote(i) for i in range(3)], timeout=60)[-1] == [0, 1, 2]


def test_a_pickled_handle_works_in_a_later_job_on_another_node(cluster):
    members = start(cluster, "host", "other")
    saved = cloudpickle.dumps(created_by("host", **on("host")))
    mobula.shutdown()
    mobula.init(address=members["other"].address)
    ledger = pickle.loads(saved)
    assert mobula.get([ledger.add.remote(i) for i in range(3)], timeout=60)[-1] == ["first", 0, 1, 2]
    mobula.kill(ledger)
    with pytest.raises(exceptions.ActorDiedError):
        mobula.get(ledger.add.remote("late"), timeout=60)
