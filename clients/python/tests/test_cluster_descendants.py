"""The tasks and actors that a detached actor starts on other nodes."""

import os

import pytest
from conformance.waiting import alive
from support.eventually import SECONDS, eventually

import mobula
from mobula.cluster_utils import Cluster

NODES = ("head", "second", "third")


@pytest.fixture
def cluster(binary):
    made = Cluster()
    made.named = {name: made.add_node(num_cpus=2, resources={name: 10}) for name in NODES}
    made.connect(namespace="kept")
    yield made
    made.shutdown()


@mobula.remote(num_cpus=0, max_retries=0)
def hold(pid_file, release):
    pid_file.write_text(str(os.getpid()))
    eventually(release.exists, seconds=10 * SECONDS)  # A test that waits for the task to be stopped must time out first.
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


@pytest.mark.parametrize("node", ["head", "third"])
@pytest.mark.short_lease
def test_descendants_whose_owner_is_lost_do_not_outlive_the_driver(cluster, tmp_path, node):
    pids = start_work(member("second", lifetime="detached"), node, tmp_path)
    other = get(member(node, name="other", lifetime="detached").pid.remote())  # It keeps the job on the node.
    cluster.remove_node(cluster.named["second"], allow_graceful=False)
    exit_driver(cluster)

    eventually(lambda: not any(map(alive, pids)))
    assert get(mobula.get_actor("other").pid.remote()) == other


def test_a_detached_child_outlives_a_job_that_has_ended_on_the_node_of_the_driver(cluster):
    parent = get(member("second").start_child.remote("second", name="parent", lifetime="detached"))
    pid = get(get(parent.start_child.remote("third", lifetime="detached")).pid.remote())
    exit_driver(cluster)

    assert get(get(mobula.get_actor("parent").get_child.remote()).pid.remote()) == pid
