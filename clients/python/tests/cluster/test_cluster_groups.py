"""Bundles that choose their nodes, and placement groups that several jobs use."""

import pickle
import subprocess
import sys

import pytest
from support.eventually import eventually

import mobula
from mobula import exceptions
from mobula._session.process import session
from mobula.util import placement_group, placement_group_table, remove_placement_group
from mobula.util.placement_group import PlacementGroup
from mobula.util.scheduling_strategies import PlacementGroupSchedulingStrategy as InGroup

HEAD = "node:__internal_head__"

USER = """
import pickle, sys
import mobula
from mobula.util.scheduling_strategies import PlacementGroupSchedulingStrategy as InGroup

def here():
    return mobula.get_runtime_context().get_node_id()

@mobula.remote(num_cpus=1)
class Member:
    def node(self):
        return here()

def use(group):
    nodes = list(mobula.util.placement_group_table(group)["bundles_to_node_id"].values())
    tasks = [mobula.remote(here).options(scheduling_strategy=InGroup(group, i)).remote() for i in (0, 1)]
    assert mobula.get(tasks, timeout=40) == nodes
    members = [Member.options(scheduling_strategy=InGroup(group)).remote() for _ in nodes]
    assert set(mobula.get([member.node.remote() for member in members], timeout=40)) == set(nodes)

mobula.init(sys.argv[1])
group = pickle.load(sys.stdin.buffer)
assert mobula.util.placement_group_table() == {}
try:
    sys.exit(f"another namespace finds {mobula.util.get_placement_group('shared')} by its name")
except ValueError:
    mobula.get(mobula.remote(use).options(num_cpus=0, label_selector={"zone": sys.argv[2]}).remote(group))
"""

CREATOR = """
import pickle, sys
import mobula

mobula.init(sys.argv[1], log_to_driver=False)
selectors = [{"zone": zone} for zone in sys.argv[3:]]
group = mobula.util.placement_group([{"CPU": 1}] * len(selectors), lifetime=sys.argv[2] or None,
    bundle_label_selector=selectors)
assert group.wait(60)
print(pickle.dumps(group).hex(), flush=True)
sys.stdin.read()
"""


@mobula.remote
def where():
    return mobula.get_runtime_context().get_node_id()


@mobula.remote(num_cpus=1)
class Member:
    def node(self):
        return mobula.get_runtime_context().get_node_id()

    def start_child(self, group):
        child = Member.options(memory=1, scheduling_strategy=InGroup(group)).remote()
        return mobula.get(child.node.remote())


@pytest.fixture(scope="module")
def cluster(module_cluster):
    module_cluster.add_node(num_cpus=1, labels={"zone": "head"})
    module_cluster.connect()
    return module_cluster


@pytest.fixture(scope="module")
def nodes(cluster):
    return {"head": cluster.head_node} | {
        zone: cluster.add_node(num_cpus=2, num_gpus=2, labels={"zone": zone}) for zone in "ab"
    }


@pytest.fixture
def create(nodes):
    groups = []

    def make(bundles, *zones, **options):
        groups.append(placement_group(bundles, bundle_label_selector=[{"zone": zone} for zone in zones], **options))
        return groups[-1]

    yield make
    for group in groups:
        remove_placement_group(group)


def placed(group):
    eventually(lambda: placement_group_table(group)["state"] == "CREATED")
    return list(placement_group_table(group)["bundles_to_node_id"].values())


def start_creator(node, lifetime, *zones):
    return subprocess.Popen(
        [sys.executable, "-c", CREATOR, node.directory, lifetime, *zones],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    )


def test_resources_that_name_a_node_choose_it_and_are_listed(nodes, create):
    bundles = [{"CPU": 1, HEAD: 0.001}, {"CPU": 1, f"node:{mobula.util.get_node_ip_address()}": 0.5}]
    group = create(bundles)
    assert placed(group)[0] == nodes["head"].node_id
    assert PlacementGroup(group.id).bundle_specs == list(placement_group_table(group)["bundles"].values()) == bundles
    task = where.options(resources={HEAD: 0.001}, scheduling_strategy=InGroup(group)).remote()
    assert mobula.get(task, timeout=60) == nodes["head"].node_id


def test_a_bundle_waits_for_its_address_and_its_group_reserves_nothing_meanwhile(nodes, create):
    group = create([{"CPU": 1, HEAD: 0.001}, {"CPU": 1, "node:127.0.0.99": 0.001}])
    eventually(lambda: "127.0.0.99" in placement_group_table(group)["stats"]["scheduling_state"])
    # The head has only one CPU.
    assert mobula.get(where.options(resources={HEAD: 0.001}).remote(), timeout=60) == nodes["head"].node_id
    assert placement_group_table(group)["state"] == "PENDING"


def test_a_bundle_may_have_nothing_but_an_address(nodes, create):
    bundles = [{f"node:{nodes['a'].node_ip_address}": 0.01}]
    group = create(bundles, "a")
    assert (
        mobula.get(where.options(num_cpus=0, scheduling_strategy=InGroup(group, 0)).remote(), timeout=60)
        == nodes["a"].node_id
    )
    assert PlacementGroup(group.id).bundle_specs == bundles


def test_the_selector_of_a_task_chooses_among_the_bundles(nodes, create):
    group = create([{"CPU": 1}] * 3, *nodes)
    for zone, node in nodes.items():
        assert (
            mobula.get(
                where.options(label_selector={"zone": zone}, scheduling_strategy=InGroup(group)).remote(), timeout=60
            )
            == node.node_id
        )
    for zone, index in ("c", -1), ("b", 0), ("b", 1):
        with pytest.raises(exceptions.TaskUnschedulableError, match=f"matches zone={zone}"):
            mobula.get(
                where.options(label_selector={"zone": zone}, scheduling_strategy=InGroup(group, index)).remote(),
                timeout=60,
            )


def test_fractions_of_different_gpus_do_not_add_up(nodes, create):
    assert sorted(placed(create([{"GPU": 0.6}] * 4))) == sorted([nodes["a"].node_id, nodes["b"].node_id] * 2)
    assert len(placed(create([{"GPU": 0.25}] * 4))) == 4  # By its sum, a node would have room for three of them.


@pytest.mark.parametrize(
    "selectors",
    [{"zone": "a"}, [{}, {}], ["zone"], [{"zone": 1}], [{"zone": "notin(a)"}], [{"mobula.dev/role": "member"}]],
)
def test_invalid_selectors_are_refused(cluster, selectors):
    with pytest.raises(ValueError, match="label"):
        placement_group([{"CPU": 1, HEAD: 0.001}], bundle_label_selector=selectors)


def test_selectors_are_not_sent_to_a_node_that_would_ignore_them(cluster, monkeypatch):
    monkeypatch.setattr(session(), "bundle_selectors", False)
    with pytest.raises(ValueError, match="upgrade"):
        placement_group([{"CPU": 1, HEAD: 0.001}])


def test_work_from_a_full_bundle_uses_the_bundles_of_other_nodes(nodes, create):
    group = create([{"CPU": 1, "memory": 1}] * 2, "a", "b")  # An actor that waits lends its CPU, but not its memory.
    parent = Member.options(memory=1, scheduling_strategy=InGroup(group, 0)).remote()
    assert mobula.get(parent.start_child.remote(group), timeout=60) == nodes["b"].node_id


@pytest.mark.quick_cases("a-b")
@pytest.mark.parametrize(("driver", "submitter"), [("head", "head"), ("a", "a"), ("a", "b")])
def test_another_job_uses_a_group_and_leaves_it_intact(nodes, create, driver, submitter):
    group = create([{"CPU": 1}] * 2, "a", "b", name="shared")
    first, _ = placed(group)
    subprocess.run(
        [sys.executable, "-c", USER, nodes[driver].directory, submitter],
        input=pickle.dumps(group),
        check=True,
        timeout=100,
    )
    assert mobula.get(where.options(scheduling_strategy=InGroup(group, 0)).remote(), timeout=60) == first


@pytest.mark.long
def test_a_node_without_bundles_uses_all_bundles_of_another_jobs_group(nodes):
    with start_creator(nodes["a"], "", "head", "a") as creator:
        group = bytes.fromhex(creator.stdout.readline())
        subprocess.run([sys.executable, "-c", USER, nodes["head"].directory, "b"], input=group, check=True, timeout=100)


def test_the_work_of_other_jobs_stops_when_the_creator_exits(nodes):
    with start_creator(nodes["a"], "", *nodes) as creator:
        group = pickle.loads(bytes.fromhex(creator.stdout.readline()))
        members = [Member.options(max_restarts=-1, scheduling_strategy=InGroup(group, i)).remote() for i in range(3)]
        assert mobula.get([member.node.remote() for member in members], timeout=60) == [
            node.node_id for node in nodes.values()
        ]
        waiting = where.options(scheduling_strategy=InGroup(group)).remote()
    with pytest.raises(exceptions.TaskPlacementGroupRemoved):
        mobula.get(waiting, timeout=60)
    eventually(lambda: mobula.available_resources().get("CPU") == 5)
    for member in members:
        with pytest.raises(exceptions.RayActorError):
            mobula.get(member.node.remote(), timeout=60)


def test_a_detached_group_keeps_its_selectors_when_its_owner_leaves(cluster, nodes):
    owner = cluster.add_node(num_cpus=1, labels={"zone": "c"})
    with start_creator(owner, "detached", "a", "c") as creator:
        group = pickle.loads(bytes.fromhex(creator.stdout.readline()))
    cluster.remove_node(owner, allow_graceful=True)
    eventually(lambda: "matches zone=c" in placement_group_table(group)["stats"]["scheduling_state"])
    replacement = cluster.add_node(num_cpus=1, labels={"zone": "c"})
    assert placed(group) == [nodes["a"].node_id, replacement.node_id]
    remove_placement_group(group)
    cluster.remove_node(replacement, allow_graceful=True)


LEAVES_DETACHED_ACTOR = """
import pickle, sys
import mobula
from mobula.util.scheduling_strategies import PlacementGroupSchedulingStrategy as InGroup

def create():
    group = mobula.util.placement_group([{"GPU": 0.25}] * 2, "STRICT_SPREAD")
    assert group.wait(60)
    return group

@mobula.remote(num_cpus=0, lifetime="detached")
class Detached:
    def create(self):
        return create()

mobula.init(sys.argv[1], namespace="left", log_to_driver=False)
unused, occupied = create(), create()
actor = Detached.options(name="actor", scheduling_strategy=InGroup(occupied)).remote()
print(pickle.dumps([unused, occupied, mobula.get(actor.create.remote())]).hex())
"""


def test_a_detached_actor_keeps_only_the_groups_that_it_runs_in_or_has_created(nodes):
    printed = subprocess.check_output(
        [sys.executable, "-c", LEAVES_DETACHED_ACTOR, nodes["head"].directory], text=True, timeout=120
    )
    groups = pickle.loads(bytes.fromhex(printed))
    eventually(lambda: [placement_group_table(group)["state"] for group in groups] == ["REMOVED", "CREATED", "CREATED"])
    eventually(lambda: mobula.available_resources()["GPU"] == mobula.cluster_resources()["GPU"] - 1)
    mobula.kill(mobula.get_actor("actor", namespace="left"))
