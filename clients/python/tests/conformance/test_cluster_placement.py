"""Choosing nodes: placement groups over several nodes, affinity, labels, spreading."""

from __future__ import annotations

import os

import pytest
import ray
from ray.util import get_placement_group, placement_group, placement_group_table, remove_placement_group
from ray.util.scheduling_strategies import (
    Exists,
    In,
    NodeAffinitySchedulingStrategy,
    NodeLabelSchedulingStrategy,
    NotIn,
    PlacementGroupSchedulingStrategy,
)
from support.eventually import eventually

from .nodes import NAMES, living, node_of, on, where
from .waiting import alive, call_until_it_raises

pytestmark = [pytest.mark.short_lease, pytest.mark.usefixtures("nodes")]


@pytest.fixture(autouse=True)
def all_free(nodes):
    eventually(lambda: ray.available_resources().get("CPU") == 3)


@pytest.fixture
def group():
    made = []

    def make(*args, **kwargs):
        made.append(placement_group(*args, **kwargs))
        return made[-1]

    yield make
    for each in made:
        remove_placement_group(each)


@ray.remote(num_cpus=1)
class Member:
    def node(self):
        return ray.get_runtime_context().get_node_id()

    def pid(self):
        return os.getpid()


def places(group):
    """The nodes of the bundles, in their order."""
    found = placement_group_table(group)["bundles_to_node_id"]
    return [found[i] for i in range(group.bundle_count)]


def within(group, index=-1, capture=None):
    return PlacementGroupSchedulingStrategy(
        group, placement_group_bundle_index=index, placement_group_capture_child_tasks=capture
    )


@pytest.mark.parametrize("strategy", ["SPREAD", "STRICT_SPREAD", "PACK"])
def test_a_group_has_bundles_at_all_nodes(group, strategy):
    made = group([{"CPU": 1}] * 3, strategy=strategy)
    assert made.wait(60)
    ray.get(made.ready(), timeout=60)
    assert len(set(places(made))) == 3
    eventually(lambda: ray.available_resources().get("CPU", 0) == 0)
    remove_placement_group(made)
    eventually(lambda: ray.available_resources().get("CPU") == 3)


def test_strict_pack_needs_one_node(group):
    assert not group([{"CPU": 1}] * 2, strategy="STRICT_PACK").wait(0.5)
    made = group([{"right": 0.4}, {"CPU": 1, "right": 0.4}], strategy="STRICT_PACK")
    assert made.wait(60)
    assert places(made) == [node_of("right")] * 2


def test_strict_spread_waits_for_another_node(nodes, group):
    made = group([{"CPU": 1}] * 4, strategy="STRICT_SPREAD")
    assert not made.wait(0.5)
    node = nodes.add_node(num_cpus=1)
    assert made.wait(60)
    assert len(set(places(made))) == 4
    remove_placement_group(made)
    nodes.remove_node(node)
    eventually(lambda: len(living()) == 3)


def test_tasks_and_actors_run_where_their_bundles_are(group):
    made = group([{"CPU": 1}, {"CPU": 1}, {"CPU": 1}], strategy="STRICT_SPREAD")
    assert made.wait(60)
    at = places(made)
    assert (
        ray.get([where.options(num_cpus=1, scheduling_strategy=within(made, i)).remote() for i in range(3)], timeout=60)
        == at
    )
    actors = [Member.options(scheduling_strategy=within(made, i)).remote() for i in range(3)]
    assert ray.get([actor.node.remote() for actor in actors], timeout=60) == at
    for actor in actors:
        ray.kill(actor)
    anywhere = [Member.options(scheduling_strategy=within(made)).remote() for _ in range(3)]
    assert sorted(ray.get([actor.node.remote() for actor in anywhere], timeout=60)) == sorted(at)


def test_work_is_sent_before_the_group_is_ready(group):
    made = group([{"CPU": 1}] * 3, strategy="STRICT_SPREAD")
    found = ray.get(
        [where.options(num_cpus=1, scheduling_strategy=within(made, i)).remote() for i in range(3)], timeout=60
    )
    assert found == places(made)


def test_children_stay_in_the_group(group):
    made = group([{"CPU": 1, "left": 0.1}, {"CPU": 1, "right": 0.1}], strategy="SPREAD")
    assert made.wait(60)

    @ray.remote(num_cpus=1)
    def parent():
        return ray.util.get_current_placement_group().id.hex(), ray.get(
            [where.options(num_cpus=1).remote() for _ in range(4)]
        )

    ident, found = ray.get(parent.options(scheduling_strategy=within(made, 0, capture=True)).remote(), timeout=60)
    assert ident == made.id.hex()
    assert set(found) <= set(places(made))


def test_removal_ends_what_runs_in_a_bundle_elsewhere(group):
    made = group([{"CPU": 1, "left": 0.1}, {"CPU": 1, "right": 0.1}], strategy="STRICT_SPREAD")
    actors = [Member.options(scheduling_strategy=within(made, i)).remote() for i in range(2)]
    pids = ray.get([actor.pid.remote() for actor in actors], timeout=60)
    remove_placement_group(made)
    for actor in actors:
        with pytest.raises(ray.exceptions.RayError):
            call_until_it_raises(lambda actor=actor: ray.get(actor.node.remote(), timeout=60))
    eventually(lambda: not any(map(alive, pids)))
    assert placement_group_table(made)["state"] == "REMOVED"


def test_a_group_is_used_from_another_node(group):
    made = group([{"CPU": 1}] * 3, strategy="STRICT_SPREAD", name="shared by name")
    assert made.wait(60)

    @ray.remote(num_cpus=0)
    def use(given):
        found = get_placement_group("shared by name")
        assert found == given
        at = places(found)
        ran = ray.get([where.options(num_cpus=1, scheduling_strategy=within(found, i)).remote() for i in range(3)])
        remove_placement_group(found)
        return at, ran

    at = places(made)
    assert ray.get(use.options(**on("left")).remote(made), timeout=60) == (at, at)
    eventually(lambda: placement_group_table(made)["state"] == "REMOVED")


def test_a_group_is_made_and_removed_at_another_node():
    @ray.remote(num_cpus=0)
    def use():
        made = placement_group([{"CPU": 1}] * 3, strategy="SPREAD")
        assert made.wait(60)
        found = ray.get([where.options(num_cpus=1, scheduling_strategy=within(made, i)).remote() for i in range(3)])
        remove_placement_group(made)
        return found

    assert len(set(ray.get(use.options(**on("right")).remote(), timeout=60))) == 3


def test_a_bundle_of_a_lost_node_gets_another_one(nodes, group):
    spare = [nodes.add_node(num_cpus=1, resources={"spare": 1}) for _ in range(2)]
    made = group([{"head": 0.1}, {"spare": 1}], strategy="SPREAD")
    assert made.wait(60)
    first = places(made)[1]
    (lost,) = (node for node in spare if node.node_id == first)
    (other,) = (node for node in spare if node.node_id != first)
    nodes.remove_node(lost, allow_graceful=False)
    eventually(lambda: placement_group_table(made)["state"] == "CREATED" and places(made)[1] == other.node_id)
    task = where.options(num_cpus=0, resources={"spare": 0.1}, scheduling_strategy=within(made, 1)).remote()
    assert ray.get(task, timeout=60) == other.node_id
    remove_placement_group(made)
    nodes.remove_node(other)
    eventually(lambda: len(living()) == 3)


def test_many_groups_one_after_the_other():
    for _ in range(50):
        made = placement_group([{"CPU": 1}] * 2, strategy="SPREAD")
        assert made.wait(60)
        remove_placement_group(made)


@pytest.mark.long
@pytest.mark.mobula_only("Ray needs more than a minute for them on two busy cores")
def test_many_groups_that_cannot_all_be_at_once():
    @ray.remote(num_cpus=0)
    def use():
        made = placement_group([{"CPU": 1}] * 2, strategy="STRICT_SPREAD")
        assert made.wait(60)
        found = ray.get([where.options(num_cpus=1, scheduling_strategy=within(made, i)).remote() for i in range(2)])
        remove_placement_group(made)
        return len(set(found))

    assert ray.get([use.remote() for _ in range(6)], timeout=100) == [2] * 6


@pytest.mark.parametrize("soft", [True, False])
@pytest.mark.parametrize("name", NAMES)
def test_affinity(name, soft):
    strategy = NodeAffinitySchedulingStrategy(node_of(name), soft=soft)
    assert ray.get(where.options(scheduling_strategy=strategy).remote(), timeout=60) == node_of(name)
    actor = Member.options(scheduling_strategy=strategy).remote()
    assert ray.get(actor.node.remote(), timeout=60) == node_of(name)


@pytest.mark.long
def test_affinity_to_a_node_that_is_gone(nodes):
    node = nodes.add_node(num_cpus=1)
    strategies = [NodeAffinitySchedulingStrategy(node.node_id, soft=soft) for soft in (False, True)]
    assert (
        ray.get([where.options(scheduling_strategy=s).remote() for s in strategies], timeout=60) == [node.node_id] * 2
    )
    nodes.remove_node(node)
    eventually(lambda: len(living()) == 3)
    with pytest.raises(ray.exceptions.TaskUnschedulableError):
        ray.get(where.options(scheduling_strategy=strategies[0]).remote(), timeout=60)
    assert ray.get(where.options(scheduling_strategy=strategies[1]).remote(), timeout=60) in {
        node["NodeID"] for node in living()
    }
    with pytest.raises(ray.exceptions.ActorUnschedulableError):
        ray.get(Member.options(scheduling_strategy=strategies[0]).remote().node.remote(), timeout=60)


def test_affinity_waits_for_a_node_that_is_busy(tmp_path):
    strategy = NodeAffinitySchedulingStrategy(node_of("left"), soft=False)
    busy = Member.options(scheduling_strategy=strategy).remote()
    ray.get(busy.node.remote(), timeout=60)
    waits = where.options(num_cpus=1, scheduling_strategy=strategy).remote()
    assert ray.wait([waits], timeout=0.5) == ([], [waits])
    ray.kill(busy)
    assert ray.get(waits, timeout=60) == node_of("left")


def test_spread_tasks_run_at_all_nodes(tmp_path):
    @ray.remote(num_cpus=0, scheduling_strategy="SPREAD")
    def meet(i):
        (tmp_path / str(i)).touch()
        eventually(lambda: len(list(tmp_path.iterdir())) >= 6, "the other tasks")
        return ray.get_runtime_context().get_node_id()

    assert len(set(ray.get([meet.remote(i) for i in range(6)], timeout=60))) == 3


@pytest.mark.parametrize(
    "cpus",
    [0.1, pytest.param(0, marks=pytest.mark.mobula_only("Ray puts an actor without resources on a random node"))],
)
def test_spread_actors_live_at_all_nodes(cpus):
    actors = [Member.options(num_cpus=cpus, scheduling_strategy="SPREAD").remote() for _ in range(6)]
    assert len(set(ray.get([actor.node.remote() for actor in actors], timeout=60))) == 3


@pytest.mark.parametrize(
    ("hard", "names"),
    [
        ({"disk": In("fast")}, ["right"]),
        ({"disk": In("fast", "slow")}, ["left", "right"]),
        ({"disk": NotIn("fast", "slow")}, ["head"]),
        ({"disk": Exists()}, ["left", "right"]),
    ],
    ids=["in one", "in two", "not in", "exists"],
)
def test_labels(hard, names):
    strategy = NodeLabelSchedulingStrategy(hard)
    assert ray.get(where.options(scheduling_strategy=strategy).remote(), timeout=60) in map(node_of, names)
    actor = Member.options(scheduling_strategy=strategy).remote()
    assert ray.get(actor.node.remote(), timeout=60) in map(node_of, names)


def test_the_head_by_its_name():
    assert ray.get(where.options(resources={"node:__internal_head__": 0.001}).remote(), timeout=60) == node_of("head")

    @ray.remote(num_cpus=0)
    def from_elsewhere():
        return ray.get(where.options(resources={"node:__internal_head__": 0.001}).remote())

    assert ray.get(from_elsewhere.options(**on("left")).remote(), timeout=60) == node_of("head")


def test_the_stores_of_all_nodes_count_and_fill_up():
    stores = [node["Resources"]["object_store_memory"] for node in ray.nodes() if node["Alive"]]
    assert len(stores) == 3
    assert ray.cluster_resources()["object_store_memory"] == sum(stores)
    block = ray.remote(lambda: bytes(20 << 20)).options(resources={"left": 1}).remote()
    assert len(ray.get(block, timeout=60)) == 20 << 20
    eventually(lambda: 0 < ray.available_resources()["object_store_memory"] <= sum(stores) - (20 << 20))


def test_resources_add_up_and_come_back():
    assert ray.cluster_resources()["CPU"] == 3
    actors = [Member.options(resources={name: 1}).remote() for name in ("left", "right")]
    ray.get([actor.node.remote() for actor in actors], timeout=60)

    def free():
        have = ray.available_resources()
        return have.get("CPU", 0), have.get("left", 0), have.get("right", 0)

    eventually(lambda: free() == (1, 0, 0))
    for actor in actors:
        ray.kill(actor)
    eventually(lambda: free() == (3, 1, 1))
