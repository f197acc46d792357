"""Placement groups that have lost bundles say why they wait, and do not block each other."""

import os
import time

import pytest
from support.eventually import eventually

import mobula
from mobula.cluster_utils import Cluster
from mobula.util import placement_group, placement_group_table, remove_placement_group
from mobula.util.scheduling_strategies import PlacementGroupSchedulingStrategy

pytestmark = pytest.mark.long

SECONDS = 90


@mobula.remote(num_cpus=1)
def where(*_after):
    return mobula.get_runtime_context().get_node_id()


@mobula.remote(num_cpus=1)
class Resident:
    def __init__(self, *_after):
        pass

    def pid(self):
        return os.getpid()


def inside(group, bundle):
    return {"scheduling_strategy": PlacementGroupSchedulingStrategy(group, bundle)}


def state(group):
    return placement_group_table(group)["state"]


class Blocked:
    """Two groups have a bundle on each of two nodes. Once one node is lost, the other has room for only one group."""

    def __init__(self, cluster, kept):
        self.cluster = cluster
        self.lost = cluster.add_node(num_cpus=2)
        mobula.init(address=cluster.address)
        self.groups = [placement_group([{"CPU": 1}] * 2, strategy="SPREAD") for _ in range(2)]
        assert all(group.wait(SECONDS) for group in self.groups)
        self.kept = []
        for group in self.groups:
            nodes = mobula.get([where.options(**inside(group, at)).remote() for at in (0, 1)], timeout=SECONDS)
            assert set(nodes) == {kept.node_id, self.lost.node_id}
            self.kept.append(inside(group, nodes.index(kept.node_id)))

    def lose(self):
        self.cluster.remove_node(self.lost, allow_graceful=False)
        eventually(lambda: [state(group) for group in self.groups] == ["PENDING"] * 2)

    def winner(self):
        eventually(
            lambda: "CREATED" in map(state, self.groups),
            lambda: str([placement_group_table(group) for group in self.groups]),
            seconds=SECONDS,
            pause=0.1,
        )
        return [state(group) for group in self.groups].index("CREATED")


@pytest.fixture(params=["the manager", "another node"])
def blocked(request):
    """The parameter says which node keeps its bundles."""
    cpus = 2 if request.param == "the manager" else 0
    cluster = Cluster(initialize_head=True, head_node_args={"num_cpus": cpus})
    try:
        yield Blocked(cluster, cluster.head_node if cpus else cluster.add_node(num_cpus=2))
    finally:
        cluster.shutdown()


def run_in_all_bundles(group):
    return [where.options(**inside(group, at)).remote() for at in (0, 1)]


@pytest.mark.parametrize("relief", ["a removal", "a new node"])
def test_one_group_yields_and_is_placed_again_later(blocked, relief):
    blocked.lose()
    winner = blocked.winner()
    mobula.get(run_in_all_bundles(blocked.groups[winner]), timeout=SECONDS)
    waiting = run_in_all_bundles(blocked.groups[1 - winner])
    assert not mobula.wait(waiting, timeout=1)[0]
    if relief == "a removal":
        remove_placement_group(blocked.groups[winner])
    else:
        blocked.cluster.add_node(num_cpus=2)
    assert len(set(mobula.get(waiting, timeout=SECONDS))) == 1


@pytest.mark.parametrize("used", [0, 1])
def test_the_group_with_an_actor_keeps_its_bundle(blocked, used):
    actor = Resident.options(**blocked.kept[used]).remote()
    pid = mobula.get(actor.pid.remote(), timeout=SECONDS)
    blocked.lose()
    assert blocked.winner() == used
    assert mobula.get(actor.pid.remote(), timeout=SECONDS) == pid


@pytest.mark.parametrize("work", ["a task", "an actor"])
def test_work_that_waits_for_a_lost_bundle_keeps_no_other_bundle(blocked, work):
    blocked.lose()
    results = []
    for group, kept in zip(blocked.groups, blocked.kept, strict=True):
        first = where.options(**inside(group, 1 - kept["scheduling_strategy"].placement_group_bundle_index)).remote()
        if work == "a task":
            results.append(where.options(**kept).remote(first))
        else:
            results.append(Resident.options(**kept).remote(first).pid.remote())
    winner = blocked.winner()
    mobula.get(results[winner], timeout=SECONDS)
    remove_placement_group(blocked.groups[winner])
    mobula.get(results[1 - winner], timeout=SECONDS)


def test_groups_with_actors_say_that_they_block_each_other_until_an_actor_stops(blocked, capfd):
    actors = [Resident.options(**options).remote() for options in blocked.kept]
    pids = mobula.get([actor.pid.remote() for actor in actors], timeout=SECONDS)
    blocked.lose()
    output = []

    def both_have_yielded():
        output.append(capfd.readouterr().err)
        return all(f"{group.id.hex()} and other groups have lost" in "".join(output) for group in blocked.groups)

    eventually(both_have_yielded, lambda: "".join(output), seconds=SECONDS, pause=0.1)
    assert mobula.get([actor.pid.remote() for actor in actors], timeout=SECONDS) == pids
    mobula.kill(actors[0])
    assert blocked.winner() == 1


def test_a_group_that_has_lost_all_its_bundles_comes_before_a_new_one():
    cluster = Cluster(initialize_head=True, head_node_args={"num_cpus": 2})
    try:
        mobula.init(address=cluster.address)
        first = placement_group([{"CPU": 2}])
        assert first.wait(SECONDS)
        lost = cluster.add_node(num_cpus=2)
        damaged = placement_group([{"CPU": 1}] * 2)
        assert damaged.wait(SECONDS)
        cluster.remove_node(lost, allow_graceful=False)
        eventually(lambda: state(damaged) == "PENDING")
        time.sleep(6)  # By then it asks for nodes only every two seconds.
        remove_placement_group(first)
        new = placement_group([{"CPU": 2}])
        eventually(lambda: "CREATED" in (state(damaged), state(new)))
        assert (state(damaged), state(new)) == ("CREATED", "PENDING")
    finally:
        cluster.shutdown()


def test_the_reason_names_the_lost_bundle(cluster):
    cluster.add_node(num_cpus=2)
    lost = cluster.add_node(num_cpus=0, resources={"tape": 1})
    mobula.init(address=cluster.address)
    group = placement_group([{"CPU": 1}, {"CPU": 1}, {"tape": 1}])
    assert group.wait(SECONDS)
    cluster.remove_node(lost, allow_graceful=False)

    def reason():
        return placement_group_table(group)["stats"]["scheduling_state"]

    eventually(lambda: "needs 1 tape" in reason(), reason)
    assert reason().startswith("bundle 2 needs 1 tape")
