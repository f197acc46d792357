"""Spillback when other nodes are full.

Work waits on its owner's node, and not on a full node while another has room.
"""

from pathlib import Path

import pytest
from support.eventually import eventually

import mobula
from mobula.cluster_utils import Cluster
from mobula.util import state


def test_an_actor_that_waits_goes_to_the_node_that_joins(cluster: Cluster) -> None:
    @mobula.remote(num_cpus=1)
    class Holder:
        def where(self) -> str:
            return mobula.get_runtime_context().get_node_id()

    cluster.add_node(num_cpus=0)
    first = cluster.add_node(num_cpus=1)
    mobula.init(cluster.address)
    actors = [Holder.remote(), Holder.remote()]
    places = [actor.where.remote() for actor in actors]
    mobula.wait(places)
    second = cluster.add_node(num_cpus=1)
    assert set(mobula.get(places)) == {first.node_id, second.node_id}


@pytest.mark.long
def test_a_task_is_not_forwarded_to_capacity_that_an_actor_has_taken(cluster: Cluster) -> None:
    @mobula.remote
    def where() -> str:
        return mobula.get_runtime_context().get_node_id()

    @mobula.remote(num_cpus=1)
    class Holder:
        pass

    cluster.add_node(num_cpus=0)
    first = cluster.add_node(num_cpus=1)
    mobula.init(cluster.address)
    assert mobula.get(where.remote()) == first.node_id
    holder = Holder.remote()
    mobula.get(holder.__ray_ready__.remote())
    second = cluster.add_node(num_cpus=1)
    assert mobula.get(where.remote(), timeout=60) == second.node_id


@pytest.mark.long
def test_a_task_forwarded_to_a_node_that_actors_fill_is_returned(cluster: Cluster) -> None:
    class Holder:
        def where(self) -> str:
            return mobula.get_runtime_context().get_node_id()

        def ask(self, other) -> str:
            return mobula.get(other.where.remote())

    spread = mobula.remote(num_cpus=1, scheduling_strategy="SPREAD")
    cluster.add_node(num_cpus=0)
    nodes = {cluster.add_node(num_cpus=1).node_id for _ in range(2)}
    mobula.init(cluster.address)
    # Each scheduling class is handled separately, so all are forwarded to the first node.
    a, b = (spread(type(name, (Holder,), {})).remote() for name in "AB")
    at_a, at_b = mobula.get([a.where.remote(), b.where.remote()])
    assert {at_a, at_b} == nodes
    assert [mobula.get(a.ask.remote(b)), mobula.get(b.ask.remote(a))] == [at_b, at_a]
    assert "DEAD" not in [actor.state for actor in state.list_actors()]

    c = spread(type("C", (Holder,), {})).remote()
    where = mobula.remote(num_cpus=0.5, scheduling_strategy="SPREAD")(
        lambda: mobula.get_runtime_context().get_node_id()
    )
    waiting = [where.remote() for _ in range(6)]
    small = cluster.add_node(num_cpus=0.5)
    assert set(mobula.get(waiting)) == {small.node_id}
    mobula.kill(a)
    assert mobula.get(c.where.remote()) == at_a  # first, or it might take the CPU that b releases while it asks
    assert mobula.get(b.ask.remote(c)) == at_a


@pytest.mark.long
def test_work_that_no_node_can_run_does_not_keep_other_work_from_finding_one(cluster: Cluster) -> None:
    cluster.add_node(num_cpus=0)
    mobula.init(cluster.address)
    gate = mobula.remote(num_cpus=0)(lambda: None).remote()  # makes all tasks start to wait at the same moment
    refs = [mobula.remote(resources={f"r{i}": 1})(lambda _: "ran").remote(gate) for i in range(3)]
    mobula.get(gate)
    cluster.add_node(num_cpus=1, resources={"r1": 1})
    assert mobula.get(refs[1]) == "ran"


@pytest.mark.long
def test_long_tasks_that_follow_short_ones_use_every_node(cluster: Cluster, tmp_path: Path) -> None:
    cpus = 4

    @mobula.remote(max_retries=0)
    def meet(folder: Path | None, name: str) -> bool:
        """Reports whether one task for each CPU runs at the same time. Without a folder it returns at once."""
        if folder is None:
            return True
        (folder / name).touch(exist_ok=False)  # A second run fails.
        eventually(lambda: len(list(folder.iterdir())) >= cpus, "the other tasks")
        return len(list(folder.iterdir())) == cpus

    cluster.add_node(num_cpus=0)
    cluster.add_node(num_cpus=cpus // 2)
    mobula.init(cluster.address)
    mobula.get([meet.remote(None, "") for _ in range(100)])  # The node now expects short tasks, and accepts many.
    folder = tmp_path / "running"
    folder.mkdir()
    refs = [meet.remote(folder, str(i)) for i in range(cpus)]
    cluster.add_node(num_cpus=cpus // 2)
    assert mobula.get(refs) == [True] * cpus
