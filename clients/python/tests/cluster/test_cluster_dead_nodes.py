"""A node that was declared dead changes nothing when its process continues."""

import signal

import pytest
from support.eventually import eventually

import mobula

pytestmark = [pytest.mark.long, pytest.mark.short_lease]


def test_detached_actors_survive_when_the_frozen_nodes_of_their_creators_wake(cluster):
    @mobula.remote(num_cpus=0, resources={"stable": 1}, lifetime="detached", max_restarts=-1, max_task_retries=-1)
    class Counter:
        count = 0

        def add(self):
            self.count += 1
            return self.count

    @mobula.remote(num_cpus=0)
    def deploy(name):
        return mobula.get(Counter.options(name=name).remote().add.remote())

    def add_to_all():
        return mobula.get([mobula.get_actor(name).add.remote() for name in names], timeout=60)

    names = ["a", "b", "c"]  # Each node that wakes is one more try of the race.
    cluster.add_node()
    cluster.add_node(resources={"stable": len(names)})
    frozen = [cluster.add_node(resources={name: 1}).all_processes["raylet"][0].process for name in names]
    cluster.connect(namespace="kept")
    assert mobula.get([deploy.options(resources={name: 1}).remote(name) for name in names], timeout=60) == [1, 1, 1]
    assert add_to_all() == [2, 2, 2]

    for process in frozen:
        process.send_signal(signal.SIGSTOP)
    try:
        eventually(
            lambda: sum(node["Alive"] for node in mobula.nodes()) == 2, "the deaths of the frozen nodes", pause=0.1
        )
    finally:
        for process in frozen:
            process.send_signal(signal.SIGCONT)
    for process in frozen:
        process.wait(timeout=60)  # A member of a test cluster does not join again.

    assert add_to_all() == [3, 3, 3]
    assert sorted(mobula.util.list_named_actors()) == names
