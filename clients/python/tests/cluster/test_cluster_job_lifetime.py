"""A job that reaches a node through a nested task ends there only when the job ends or its driver's node is lost."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest
from support.eventually import eventually

import mobula
from mobula._program.node import find_binary
from mobula.cluster_utils import Cluster

ON_THIRD = {"num_cpus": 0, "resources": {"third": 1}}


@pytest.fixture
def cluster(cluster: Cluster) -> Cluster:
    cluster.add_node(num_cpus=0)
    return cluster


@mobula.remote(**ON_THIRD)
class Counter:
    count = 0

    def add(self) -> tuple[int, int]:
        self.count += 1
        return os.getpid(), self.count


@mobula.remote(**ON_THIRD, max_retries=0)
def read(pipe: Path) -> str:
    return pipe.read_text()


@mobula.remote(**ON_THIRD)
def inner() -> None:
    pass


@mobula.remote(num_cpus=0, resources={"middle": 1})
def outer() -> None:
    mobula.get(inner.remote())


def has_exited(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return True
    return False


@pytest.mark.parametrize(
    ("loss", "ending"),
    [
        ("drain", "driver exits"),
        pytest.param("kill", "node of the driver is killed", marks=[pytest.mark.long, pytest.mark.short_lease]),
    ],
)
def test_actors_and_tasks_outlive_the_intermediate_node(
    cluster: Cluster, tmp_path: Path, loss: str, ending: str
) -> None:
    assert cluster.head_node is not None
    middle = cluster.add_node(num_cpus=1, resources={"middle": 1})
    cluster.add_node(num_cpus=1, resources={"third": 3})
    mobula.init(cluster.address, log_to_driver=False)
    mobula.get(outer.remote(), timeout=60)
    counter = Counter.remote()
    pid, _ = mobula.get(counter.add.remote(), timeout=60)
    os.mkfifo(tmp_path / "pipe")
    running = read.remote(tmp_path / "pipe")

    with open(tmp_path / "pipe", "w") as pipe:  # This returns when the task runs.
        if loss == "drain":
            command = [
                find_binary(),
                "drain",
                middle.node_id,
                "--timeout",
                "50s",
                "--address",
                cluster.head_node.directory,
            ]
            subprocess.run(command, check=True, timeout=60)
        else:
            cluster.remove_node(middle, allow_graceful=False)
        eventually(lambda: sum(node["Alive"] for node in mobula.nodes()) == 2, "the cluster has noticed the loss")
        assert mobula.get(counter.add.remote(), timeout=60) == (pid, 2)
        pipe.write("finished")
    assert mobula.get(running, timeout=60) == "finished"
    assert mobula.get(counter.add.remote(), timeout=60) == (pid, 3)

    if ending == "driver exits":
        mobula.shutdown()
    else:
        cluster.head_node.kill_raylet()
    eventually(lambda: has_exited(pid), "the job has ended on the third node")
