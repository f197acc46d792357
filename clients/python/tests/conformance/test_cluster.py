"""Programs on several nodes, as tests of projects start them with ``cluster_utils.Cluster``."""

from __future__ import annotations

import os
import subprocess
import sys
import time

import numpy as np
import pytest
import ray
from ray.util import ActorPool
from support.eventually import eventually

from .nodes import NAMES, living, node_of, on, where
from .waiting import alive

pytestmark = pytest.mark.short_lease


@pytest.fixture(autouse=True, scope="module")
def cluster(nodes):
    """Tests that end a node add one of their own."""
    return nodes


@pytest.fixture
def extra(cluster):
    """A node with a CPU and the resource ``extra``, which a test may end."""
    node = cluster.add_node(num_cpus=1, resources={"extra": 1, "spare": 1})
    yield node
    if node in cluster.list_all_nodes():
        cluster.remove_node(node)
    eventually(lambda: len(living()) == 3)


@ray.remote
def make(n):
    return np.arange(n)


@ray.remote
class Counter:
    def __init__(self):
        self.n = 0

    def add(self, k=1):
        self.n += k
        return self.n

    def node(self):
        return ray.get_runtime_context().get_node_id()

    def pid(self):
        return os.getpid()


def test_nodes_and_what_they_have_together(cluster):
    assert {node["NodeID"] for node in living()} == {node.node_id for node in cluster.list_all_nodes()}
    assert len({node.unique_id for node in cluster.list_all_nodes()}) == 3
    total = ray.cluster_resources()
    assert (total["CPU"], total["head"], total["left"], total["right"]) == (3, 1, 1, 1)
    assert cluster.head_node.node_id == ray.get_runtime_context().get_node_id()
    assert cluster.head_node not in cluster.worker_nodes and len(cluster.worker_nodes) == 2
    assert cluster.remaining_processes_alive()


@pytest.mark.parametrize("name", NAMES)
def test_a_resource_says_where(name):
    node = node_of(name)
    assert ray.get(where.options(**on(name)).remote(), timeout=60) == node
    counter = Counter.options(**on(name)).remote()
    assert ray.get(counter.node.remote(), timeout=60) == node


def test_a_label_says_where():
    (node,) = (node["NodeID"] for node in living() if node["Labels"].get("disk") == "fast")
    assert ray.get(where.options(label_selector={"disk": "fast"}).remote(), timeout=60) == node


def test_tasks_that_wait_for_each_other_run_at_several_nodes(tmp_path):
    @ray.remote
    def meet(i):
        (tmp_path / str(i)).touch()
        eventually(lambda: len(list(tmp_path.iterdir())) >= 3, "the other tasks")
        return ray.get_runtime_context().get_node_id()

    assert len(set(ray.get([meet.remote(i) for i in range(3)], timeout=60))) == 3


def test_arrays_go_between_nodes():
    here = ray.put(np.ones(2_000_000))
    there = make.options(**on("left")).remote(1_000_000)

    @ray.remote
    def add(a, b):
        return a[: len(b)] + b

    total = ray.get(add.options(**on("right")).remote(here, there), timeout=60)
    assert total.sum() == 1_000_000 + 999_999 * 500_000
    assert ray.get(there, timeout=60)[-1] == 999_999


def test_refs_in_values_go_between_nodes():
    @ray.remote
    def outer(refs):
        return [ray.put(int(ray.get(refs[0]).sum())), make.options(**on("head")).remote(3)]

    number, array = ray.get(outer.options(**on("left")).remote([ray.put(np.ones(50_000))]), timeout=60)
    assert ray.get(number, timeout=60) == 50_000
    assert ray.get(array, timeout=60).tolist() == [0, 1, 2]


def test_an_actor_is_called_from_every_node():
    counter = Counter.options(**on("left")).remote()

    @ray.remote
    def use(counter):
        return [ray.get(counter.add.remote()) for _ in range(5)]

    seen = ray.get([use.options(**on(name)).remote(counter) for name in NAMES], timeout=60)
    assert sorted(n for ns in seen for n in ns) == list(range(1, 16))
    assert all(ns == sorted(ns) for ns in seen)


@pytest.mark.parametrize("at", ["head", "left"])
def test_an_actor_is_found_by_its_name(at):
    counter = Counter.options(name="found", **on("right")).remote()
    assert ray.get(counter.add.remote(), timeout=60) == 1

    @ray.remote
    def use():
        return ray.get(ray.get_actor("found").add.remote())

    assert ray.get(use.options(**on(at)).remote(), timeout=60) == 2
    ray.kill(counter)

    def gone():
        try:
            ray.get_actor("found")
        except ValueError:
            return True
        return False

    eventually(gone)


def test_errors_and_their_kind_come_from_other_nodes():
    class Mine(Exception):
        pass

    @ray.remote
    def fail():
        raise Mine("of the left")

    with pytest.raises(Mine, match="of the left"):
        ray.get(fail.options(**on("left")).remote(), timeout=60)


def test_a_pool_of_actors_at_all_nodes():
    @ray.remote
    class Double:
        def double(self, x):
            return 2 * x

    pool = ActorPool([Double.options(**on(name)).remote() for name in NAMES])
    assert list(pool.map(lambda actor, x: actor.double.remote(x), range(30))) == [2 * x for x in range(30)]


def test_what_no_node_can_run_waits_for_one_that_can(cluster):
    waits = where.options(resources={"late": 1}).remote()
    assert ray.wait([waits], timeout=0.3) == ([], [waits])
    node = cluster.add_node(num_cpus=1, resources={"late": 1})
    assert ray.get(waits, timeout=60) == node.node_id
    cluster.remove_node(node)
    eventually(lambda: len(living()) == 3)


def test_a_removed_node_is_dead(cluster, extra):
    assert len(living()) == 4
    cluster.remove_node(extra)
    eventually(lambda: len(living()) == 3)
    (row,) = (node for node in ray.nodes() if node["NodeID"] == extra.node_id)
    assert not row["Alive"]
    assert "extra" not in ray.cluster_resources()
    assert not extra.any_processes_alive()
    cluster.wait_for_nodes()


def test_a_task_runs_again_when_its_node_is_lost(cluster, extra, tmp_path):
    begun = tmp_path / "begun"

    @ray.remote(max_retries=3, num_cpus=0, resources={"spare": 1})
    def hang_once():
        if not begun.exists():
            begun.touch()
            time.sleep(1000)
        return ray.get_runtime_context().get_node_id()

    task = hang_once.remote()
    eventually(begun.exists)
    cluster.remove_node(extra, allow_graceful=False)
    other = cluster.add_node(num_cpus=1, resources={"spare": 1})
    assert ray.get(task, timeout=60) == other.node_id
    cluster.remove_node(other)


def test_a_task_without_retries_fails_with_its_node(cluster, extra, tmp_path):
    @ray.remote(max_retries=0)
    def hang(path):
        path.touch()
        time.sleep(1000)

    task = hang.options(**on("extra")).remote(tmp_path / "begun")
    eventually((tmp_path / "begun").exists)
    cluster.remove_node(extra, allow_graceful=False)
    with pytest.raises(ray.exceptions.RayError) as raised:
        ray.get(task, timeout=60)
    assert not isinstance(raised.value, ray.exceptions.GetTimeoutError)


def test_an_actor_restarts_at_another_node(cluster, extra):
    other = cluster.add_node(num_cpus=1, resources={"spare": 1})
    counter = Counter.options(max_restarts=1, max_task_retries=-1, num_cpus=0, resources={"spare": 1}).remote()
    first = ray.get(counter.node.remote(), timeout=60)
    pid = ray.get(counter.pid.remote())
    assert ray.get(counter.add.remote(5)) == 5
    nodes = {node.node_id: node for node in (extra, other)}
    cluster.remove_node(nodes.pop(first), allow_graceful=False)
    eventually(lambda: not alive(pid))
    (second,) = nodes
    assert ray.get(counter.node.remote(), timeout=60) == second
    assert ray.get(counter.add.remote(), timeout=60) == 1
    if other in cluster.list_all_nodes():
        cluster.remove_node(other)


@pytest.mark.long
@pytest.mark.mobula_only("Ray's actors restart from nothing")
def test_an_actor_goes_on_at_another_node(cluster, extra):
    @ray.remote(num_cpus=0, resources={"spare": 1}, max_restarts=1, max_task_retries=-1)
    class Kept:
        n = 0

        def add(self):
            self.n += 1
            return self.n, ray.get_runtime_context().get_node_id()

        def __checkpoint__(self):
            return self.n

        def __restore__(self, n):
            self.n = n

    counter = Kept.remote()
    assert ray.get([counter.add.remote() for _ in range(5)], timeout=60)[-1] == (5, extra.node_id)
    cluster.remove_node(extra, allow_graceful=False)
    other = cluster.add_node(num_cpus=1, resources={"spare": 1})
    assert ray.get(counter.add.remote(), timeout=60) == (6, other.node_id)
    cluster.remove_node(other)


def test_an_actor_without_restarts_dies_with_its_node(cluster, extra):
    counter = Counter.options(**on("extra")).remote()
    pid = ray.get(counter.pid.remote(), timeout=60)
    cluster.remove_node(extra, allow_graceful=False)
    eventually(lambda: not alive(pid))
    with pytest.raises(ray.exceptions.RayActorError):
        ray.get(counter.add.remote(), timeout=60)


def test_results_that_were_at_a_lost_node_are_reconstructed(cluster, extra):
    array = make.options(num_cpus=0, resources={"spare": 0.1}).remote(1_000_000)
    ray.wait([array], timeout=60, fetch_local=False)
    cluster.remove_node(extra, allow_graceful=False)
    other = cluster.add_node(num_cpus=1, resources={"spare": 1})
    assert ray.get(array, timeout=60).sum() == 999_999 * 500_000
    cluster.remove_node(other)


@pytest.mark.long
def test_results_of_calls_that_were_at_a_lost_node_are_reconstructed(cluster, extra):
    @ray.remote(num_cpus=0, resources={"spare": 0.1}, max_restarts=-1, max_task_retries=-1)
    class Maker:
        def make(self, n):
            return np.arange(n)

    maker = Maker.remote()
    array = maker.make.remote(1_000_000)
    ray.wait([array], timeout=60, fetch_local=False)
    cluster.remove_node(extra, allow_graceful=False)
    other = cluster.add_node(num_cpus=1, resources={"spare": 1})
    assert ray.get(array, timeout=60).sum() == 999_999 * 500_000
    cluster.remove_node(other)


def test_other_programs_join(cluster, tmp_path):
    script = tmp_path / "driver.py"
    script.write_text(
        "import ray, sys\n"
        "ray.init(address=sys.argv[1], namespace='cluster', log_to_driver=False)\n"
        "print(len([n for n in ray.nodes() if n['Alive']]), ray.get(ray.get_actor('shared').add.remote(7)))\n"
    )
    counter = Counter.options(name="shared", **on("left")).remote()
    assert ray.get(counter.add.remote(), timeout=60) == 1
    runner = [] if ray.__commit__ != "mobula" else ["-m", "mobula.ray"]
    done = subprocess.run(
        [sys.executable, *runner, str(script), cluster.address], capture_output=True, text=True, timeout=60
    )
    assert done.stdout.split() == ["3", "8"], done.stderr


@pytest.mark.long
def test_the_node_of_the_program_is_not_removed(program):
    done = program("""
        import ray
        from ray.cluster_utils import Cluster

        cluster = Cluster(initialize_head=True, connect=True, head_node_args={"num_cpus": 2})
        assert ray.cluster_resources()["CPU"] == 2
        try:
            cluster.remove_node(cluster.head_node)
        except ValueError:
            print("refused", ray.is_initialized())
        cluster.shutdown()

        cluster = Cluster()
        assert cluster.address is None
        node = cluster.add_node(num_cpus=3)
        assert node is cluster.head_node and node.address_info["address"] == cluster.address
        ray.init(address=node.address)
        print(ray.cluster_resources()["CPU"])
        ray.shutdown()
        cluster.shutdown()
        """)
    assert done.stdout.split() == ["refused", "False", "3.0"], done.stderr
