"""The tasks and actors that a detached actor starts on other nodes."""

import os

import pytest
from conformance.waiting import alive
from support.eventually import SECONDS, eventually

import mobula
from mobula.exceptions import ActorDiedError
from mobula.util import placement_group
from mobula.util.scheduling_strategies import NodeAffinitySchedulingStrategy
from mobula.util.state import list_jobs

NODES = ("head", "second", "third")


@pytest.fixture
def cluster(cluster):
    cluster.named = {name: cluster.add_node(num_cpus=2, resources={name: 10}) for name in NODES}
    cluster.connect(namespace="kept")
    return cluster


@mobula.remote(num_cpus=0, max_retries=0)
def hold(pid_file, release):
    pid_file.write_text(str(os.getpid()))
    # A test that waits for the task to be stopped must time out first.
    eventually(release.exists, seconds=10 * SECONDS)
    return os.getpid()


@mobula.remote(num_cpus=0)
class Member:
    def pid(self):
        return os.getpid()

    def start_child(self, node, **options):
        self.child = member(node, **options)
        return self.child

    def start_task(self, node, *paths):
        self.task = hold.options(resources={node: 1}).remote(*paths)

    def child_pids(self):
        return get([self.child.pid.remote(), self.task])

    def get_child(self):
        return self.child

    def run(self, function):
        return function()


@mobula.remote(num_cpus=0, resources={"second": 1})
def create_on_second(**options):
    """Returns an actor that the second node owns and runs, and that may restart on any node."""
    here = NodeAffinitySchedulingStrategy(mobula.get_runtime_context().get_node_id(), soft=True)
    return Member.options(scheduling_strategy=here, **options).remote()


def member(node, **options):
    return Member.options(resources={node: 1}, **options).remote()


def get(refs):
    return mobula.get(refs, timeout=60)


def start_work(parent, node, folder):
    """Has the parent start an actor and a task on a node, and returns their pids."""
    pid_file = folder / f"{get(parent.pid.remote())}.pid"
    child = get(parent.start_child.remote(node))
    get(parent.start_task.remote(node, pid_file, folder / "release"))
    eventually(lambda: pid_file.exists() and pid_file.read_text())
    return [get(child.pid.remote()), int(pid_file.read_text())]


def exit_driver(cluster):
    """Ends the driver's session, waits until its work has stopped, and connects as a new driver."""
    ordinary = member("head")
    pid = get(ordinary.pid.remote())
    mobula.shutdown()
    eventually(lambda: not alive(pid))
    mobula.init(cluster.address, namespace="kept")


@pytest.mark.quick_cases("second third head")
@pytest.mark.parametrize("path", ["second head head", "head second head", "second third head"])
def test_descendants_outlive_the_driver_and_stop_with_the_detached_actor(cluster, tmp_path, path):
    first, second, third = path.split()
    parent = member(first, name="parent", lifetime="detached")
    children = start_work(parent, second, tmp_path)
    grandchildren = start_work(get(parent.get_child.remote()), third, tmp_path)
    exit_driver(cluster)

    (tmp_path / "release").touch()
    parent = mobula.get_actor("parent")
    assert get(parent.child_pids.remote()) == children
    assert get(get(parent.get_child.remote()).child_pids.remote()) == grandchildren
    mobula.kill(parent)
    eventually(lambda: not any(map(alive, children + grandchildren)))


def test_a_job_whose_detached_actor_a_task_has_made_is_listed_as_ended_and_keeps_its_descendants(cluster, tmp_path):
    deploy = mobula.remote(num_cpus=0, resources={"second": 1})(
        lambda: member("second", name="parent", lifetime="detached")
    )
    children = start_work(get(deploy.remote()), "head", tmp_path)
    job = mobula.get_runtime_context().get_job_id()
    exit_driver(cluster)

    eventually(lambda: [row.status for row in list_jobs() if row.job_id == job] == ["SUCCEEDED"])
    (tmp_path / "release").touch()
    parent = mobula.get_actor("parent")
    assert get(parent.child_pids.remote()) == children
    late = get(parent.start_child.remote("third", name="late", max_restarts=1))
    assert get(mobula.get_actor("late").pid.remote()) == get(late.pid.remote())


@pytest.mark.long
@pytest.mark.parametrize("graceful", [False, True])
@pytest.mark.short_lease
def test_descendants_survive_the_node_of_a_driver_that_has_exited(cluster, tmp_path, graceful):
    mobula.shutdown()
    mobula.init(cluster.named["third"].directory, namespace="kept")
    get(member("head").pid.remote())  # The driver's node brings the job to the head.
    children = start_work(member("second", name="parent", lifetime="detached"), "head", tmp_path)
    exit_driver(cluster)
    cluster.remove_node(cluster.named["third"], allow_graceful=graceful)

    (tmp_path / "release").touch()
    assert get(mobula.get_actor("parent").child_pids.remote()) == children


@pytest.mark.long
@pytest.mark.parametrize("node", ["head", "third"])
@pytest.mark.short_lease
def test_descendants_whose_owner_is_lost_stop_although_the_job_is_open(cluster, tmp_path, node):
    parent = member("second", lifetime="detached")
    pids = start_work(parent, node, tmp_path)
    grandchildren = start_work(get(parent.get_child.remote()), node, tmp_path)
    other = member(node, name="other", lifetime="detached")  # It keeps the job on the node.
    kept = start_work(other, node, tmp_path)
    cluster.remove_node(cluster.named["second"], allow_graceful=False)
    exit_driver(cluster)

    # An actor that is no longer held leaves its tasks running.
    eventually(lambda: not any(map(alive, [*pids, grandchildren[0]])))
    other = mobula.get_actor("other")
    assert get(get(other.get_child.remote()).pid.remote()) == kept[0]
    assert alive(kept[1])
    mobula.kill(other)
    eventually(lambda: not any(map(alive, grandchildren + kept)))


@pytest.mark.long
@pytest.mark.short_lease
def test_the_placement_group_of_a_descendant_whose_owner_is_lost_is_removed(cluster):
    child = get(member("second", lifetime="detached").start_child.remote("head"))
    assert get(child.run.remote(lambda: placement_group([{"CPU": 2, "head": 1}]).wait(60)))
    get(member("head", lifetime="detached").pid.remote())
    cluster.remove_node(cluster.named["second"], allow_graceful=False)
    exit_driver(cluster)

    assert placement_group([{"CPU": 2, "head": 1}]).wait(SECONDS)


@pytest.mark.long
@pytest.mark.short_lease
def test_a_descendant_that_is_in_use_survives_the_loss_of_its_owner_after_the_driver_exits(cluster):
    get(member("head", name="parent", lifetime="detached").pid.remote())
    exit_driver(cluster)
    create = mobula.remote(num_cpus=0, resources={"second": 1})(lambda: member("head", max_restarts=1))
    child = get(mobula.get_actor("parent").run.remote(lambda: get(create.remote())))
    pid = get(child.pid.remote())
    cluster.remove_node(cluster.named["second"], allow_graceful=False)

    assert get(child.pid.remote()) == pid


@pytest.mark.long
def test_a_call_from_another_node_does_not_keep_the_work_of_an_ordinary_actor(cluster, tmp_path):
    ordinary = member("head")
    pids = get(member("second", lifetime="detached").run.remote(lambda: start_work(ordinary, "head", tmp_path)))
    exit_driver(cluster)

    eventually(lambda: not any(map(alive, pids)))


@pytest.mark.long
@pytest.mark.parametrize("name", [None, "child"])
@pytest.mark.short_lease
def test_a_restartable_descendant_is_taken_over_from_its_lost_owner(cluster, name):
    parent = member("head", lifetime="detached")
    child = get(parent.run.remote(lambda: get(create_on_second.remote(name=name, max_restarts=1, max_task_retries=1))))
    before = get(child.pid.remote())
    cluster.remove_node(cluster.named["second"], allow_graceful=False)

    assert get(child.pid.remote()) != before


@pytest.mark.long
@pytest.mark.parametrize("lifetime", [None, "detached"])
@pytest.mark.short_lease
def test_calls_fail_if_the_actor_of_a_returned_handle_is_lost_with_its_owner(cluster, lifetime):
    child = get(member("second", lifetime="detached").start_child.remote("second", name="child", lifetime=lifetime))
    get(child.pid.remote())
    cluster.remove_node(cluster.named["second"], allow_graceful=False)

    with pytest.raises(ActorDiedError):
        get(child.pid.remote())


@pytest.mark.long
def test_a_detached_child_outlives_a_job_that_has_ended_on_the_node_of_the_driver(cluster):
    parent = get(member("second").start_child.remote("second", name="parent", lifetime="detached"))
    pid = get(get(parent.start_child.remote("third", lifetime="detached")).pid.remote())
    exit_driver(cluster)

    assert get(get(mobula.get_actor("parent").get_child.remote()).pid.remote()) == pid
