"""Work reaches its bundle, whichever nodes have the driver, the group's owner and the worker that submits it."""

import pytest

import mobula
from mobula.util import placement_group, remove_placement_group
from mobula.util.scheduling_strategies import PlacementGroupSchedulingStrategy as InGroup

ZONES = ("driver", "submitter", "third")


@mobula.remote(num_cpus=1)
class Member:
    def node(self):
        return mobula.get_runtime_context().get_node_id()

    def run(self, function):
        return function()


@pytest.fixture(scope="module")
def workers(module_cluster):
    for zone in ZONES:
        module_cluster.add_node(num_cpus=1, labels={"zone": zone})
    module_cluster.connect()
    return {zone: Member.options(num_cpus=0, label_selector={"zone": zone}).remote() for zone in ZONES}


def get(refs):
    return mobula.get(refs, timeout=60)


@pytest.fixture
def create(workers):
    groups = []

    def make(owner):
        selectors = [{"zone": zone} for zone in ZONES]
        groups.append(
            get(workers[owner].run.remote(lambda: placement_group([{"CPU": 1}] * 3, bundle_label_selector=selectors)))
        )
        return groups[-1]

    yield make
    for group in groups:
        remove_placement_group(group)


@pytest.mark.quick_cases("1-third")
@pytest.mark.parametrize("owner", ["driver", "third"])
@pytest.mark.parametrize("freed", range(3))
def test_a_waiting_actor_gets_the_bundle_that_becomes_free(workers, create, owner, freed):
    group = create(owner)
    holders = [Member.options(scheduling_strategy=InGroup(group, i)).remote() for i in range(3)]
    nodes = get([holder.node.remote() for holder in holders])
    waiting = get(workers["submitter"].run.remote(lambda: Member.options(scheduling_strategy=InGroup(group)).remote()))
    answer = waiting.node.remote()
    assert not mobula.wait([answer], timeout=0.3)[0]
    mobula.kill(holders[freed])
    assert get(answer) == nodes[freed]


@pytest.mark.quick_cases("task-bundles0-third", "actor-bundles1-driver")
@pytest.mark.parametrize("owner", ["driver", "third"])
@pytest.mark.parametrize(("kind", "bundles"), [("task", (0, 1, 2)), ("actor", (0, 1, 2)), ("actor", (-1, -1, -1))])
def test_work_that_is_submitted_to_a_pending_group_runs_in_its_bundles(workers, create, owner, kind, bundles):
    def submit():
        if kind == "actor":
            return [Member.options(scheduling_strategy=InGroup(group, i)).remote() for i in bundles]
        where = mobula.remote(lambda: mobula.get_runtime_context().get_node_id())
        return [where.options(scheduling_strategy=InGroup(group, i)).remote() for i in bundles]

    obstacle = create("driver")
    assert obstacle.wait(60)
    group = create(owner)
    work = get(workers["submitter"].run.remote(submit))
    answers = [actor.node.remote() for actor in work] if kind == "actor" else work
    assert not mobula.wait(answers, timeout=0.3)[0]
    remove_placement_group(obstacle)
    nodes = get([workers[zone].node.remote() for zone in ZONES])
    assert sorted(get(answers)) == sorted(nodes) if bundles[0] < 0 else get(answers) == nodes
