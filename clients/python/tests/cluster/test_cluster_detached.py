"""Detached actors and placement groups, as programs at other nodes see them."""

import subprocess
import sys

import pytest

import mobula
from mobula import exceptions
from mobula.util import get_placement_group, placement_group, placement_group_table, remove_placement_group
from mobula.util.scheduling_strategies import PlacementGroupSchedulingStrategy

DRIVER = """
import sys
import mobula

@mobula.remote(num_cpus=0, lifetime="detached", max_task_retries=-1)
class Counter:
    def __init__(self, count):
        self.count = count

    def add(self):
        self.count += 1
        return self.count

    def nested(self):
        return mobula.get(mobula.remote(lambda: "ran").remote())

mobula.init(sys.argv[1], namespace="kept")
kinds = {"restorable": {"max_restarts": -1}, "killed": {"max_restarts": -1}, "not_restartable": {},
    "far": {"resources": {"far": 1}}}
for name, options in kinds.items():
    mobula.get(Counter.options(name=name, **options).remote(mobula.put(10)).add.remote())
"""


def add(actor):
    return mobula.get(actor.add.remote(), timeout=60)


@pytest.fixture
def cluster(cluster):
    cluster.add_node()
    return cluster


@pytest.mark.quick_cases("False")
@pytest.mark.parametrize("graceful", [False, True])
@pytest.mark.short_lease
def test_the_node_of_their_driver_is_lost(cluster, graceful):
    driver_node = cluster.add_node()
    cluster.add_node(resources={"far": 1})
    subprocess.run([sys.executable, "-c", DRIVER, driver_node.directory], check=True, timeout=60)
    cluster.connect(namespace="kept")
    restorable, killed, not_restartable, far = actors = [
        mobula.get_actor(name) for name in ("restorable", "killed", "not_restartable", "far")
    ]
    assert [add(actor) for actor in actors] == [12] * 4
    mobula.kill(killed)
    with pytest.raises(exceptions.ActorDiedError):
        add(killed)
    with pytest.raises(ValueError, match="killed"):
        mobula.get_actor("killed")
    cluster.remove_node(driver_node, allow_graceful=graceful)

    assert [add(far), add(mobula.get_actor("far"))] == [13, 14]  # it kept running
    assert [add(restorable), add(mobula.get_actor("restorable"))] == [11, 12]  # it was restarted
    assert mobula.get(restorable.nested.remote(), timeout=60) == "ran"
    for actor in (killed, not_restartable):
        with pytest.raises(exceptions.ActorDiedError):
            add(actor)
    assert sorted(mobula.util.list_named_actors()) == ["far", "restorable"]


def nodes_of(group):
    """Runs a task in each bundle, and returns where."""
    where = mobula.remote(lambda: mobula.get_runtime_context().get_node_id())
    mobula.get(group.ready(), timeout=60)
    bundles = [PlacementGroupSchedulingStrategy(group, i) for i in range(group.bundle_count)]
    return set(mobula.get([where.options(scheduling_strategy=bundle).remote() for bundle in bundles], timeout=60))


@pytest.mark.long
def test_a_named_group_is_one_for_all_nodes(cluster):
    driver_node = cluster.add_node()
    _ = cluster.add_node()
    mobula.init(driver_node.directory, namespace="kept")
    assert placement_group([{"CPU": 1}] * 3, name="all", lifetime="detached").wait(60)
    mobula.shutdown()
    cluster.connect(namespace="kept")
    with pytest.raises(exceptions.RaySystemError, match="exists"):
        placement_group([{"CPU": 1}], name="all")
    group = get_placement_group("all")
    assert len(nodes_of(group)) == 3
    remove_placement_group(group)
    assert placement_group_table(group)["state"] == "REMOVED"
    with pytest.raises(exceptions.TaskPlacementGroupRemoved):
        mobula.get(
            mobula.remote(scheduling_strategy=PlacementGroupSchedulingStrategy(group))(lambda: 1).remote(), timeout=60
        )
    assert len(nodes_of(placement_group([{"CPU": 1}] * 3, name="all"))) == 3


@pytest.mark.long
def test_a_group_outlives_the_node_of_the_task_that_has_created_it(cluster):
    far = cluster.add_node(resources={"far": 1})
    cluster.connect()
    group = mobula.get(mobula.remote(num_cpus=0, resources={"far": 1})(lambda: placement_group([{"CPU": 1}])).remote())
    assert nodes_of(group) == {far.node_id}
    cluster.remove_node(far)
    (moved,) = nodes_of(group)
    assert moved != far.node_id


@pytest.mark.long
def test_the_name_of_an_actor_that_was_killed_from_another_node_is_free_at_once(cluster):
    subprocess.run(
        [sys.executable, "-c", DRIVER, cluster.add_node(resources={"far": 1}).directory], check=True, timeout=60
    )
    cluster.connect(namespace="kept")

    @mobula.remote(num_cpus=0)
    class Next:
        def add(self):
            return "next"

    looked_for = mobula.get_actor("killed")
    replaced = mobula.get_actor("not_restartable")
    assert [add(looked_for), add(replaced)] == [12, 12]
    mobula.kill(looked_for)
    with pytest.raises(ValueError, match="killed"):
        mobula.get_actor("killed")
    mobula.kill(replaced)
    assert add(Next.options(name="not_restartable").remote()) == "next"
