"""A program is told of all nodes of its cluster, whichever it is connected to."""

from __future__ import annotations

import json
import os
import subprocess
import time

import pytest
from support.eventually import eventually

import mobula
from mobula._program.node import find_binary as _binary
from mobula.cluster_utils import Cluster, ClusterNode
from mobula.util import state
from mobula.util.placement_group import placement_group, remove_placement_group


@pytest.fixture(scope="module")
def nodes(module_cluster: Cluster) -> tuple[ClusterNode, ClusterNode]:
    module_cluster.add_node(num_cpus=1)
    far = module_cluster.add_node(num_cpus=1, resources={"far": 2})
    mobula.init(module_cluster.address, log_to_driver=False)
    assert module_cluster.head_node is not None
    return module_cluster.head_node, far


@mobula.remote(num_cpus=0)
def where(text: str) -> int:
    print(text)
    return os.getpid()


@mobula.remote(num_cpus=0, resources={"far": 1})
class Far:
    def pid(self) -> int:
        print("from the far node")
        return os.getpid()

    def sleep(self) -> None:
        time.sleep(3600)


def test_lists_have_the_rows_of_all_nodes_once(nodes: tuple[ClusterNode, ClusterNode]) -> None:
    here, far = (node.node_id for node in nodes)
    refs = [where.remote("near"), where.options(resources={"far": 1}).remote("far")]
    near_pid, far_pid = mobula.get(refs)
    tasks = {t.task_id: t for t in state.list_tasks(filters=[("func_or_class_name", "=", "where")])}
    assert [tasks[r.task_id().hex()].node_id for r in refs] == [here, far]
    assert [tasks[r.task_id().hex()].worker_pid for r in refs] == [near_pid, far_pid]
    assert len(tasks) == 2
    there = state.get_task(refs[1])
    assert there is not None and there.state == "FINISHED" and there.start_time_ms
    workers = {w.pid: w.node_id for w in state.list_workers()}
    assert (workers[near_pid], workers[far_pid]) == (here, far)
    assert state.summarize_tasks()["cluster"]["summary"]["where"]["state_counts"] == {"FINISHED": 2}
    objects = [o.object_id for o in state.list_objects()]
    assert sorted(objects) == sorted(set(objects)) and {r.hex() for r in refs} <= set(objects)
    assert len(state.list_jobs()) == 1


def test_an_actor_of_another_node_is_told_of_as_one_of_this(nodes: tuple[ClusterNode, ClusterNode]) -> None:
    actor = Far.remote()
    pid = mobula.get(actor.pid.remote())
    calls = [actor.sleep.remote() for _ in range(3)]
    row = eventually(
        lambda: next((a for a in state.list_actors() if a.pid == pid and a.pending_calls == 3), None),
        "three calls at the actor",
    )
    assert (row.class_name, row.state, row.node_id) == ("Far", "ALIVE", nodes[1].node_id)
    assert len([a for a in state.list_actors() if a.actor_id == row.actor_id]) == 1
    mobula.kill(actor)
    del calls


def test_logs_and_the_timeline_have_what_ran_elsewhere(nodes: tuple[ClusterNode, ClusterNode]) -> None:
    began = time.time()
    ref = where.options(resources={"far": 1}).remote("printed remotely")
    pid = mobula.get(ref)
    task = ref.task_id().hex()
    eventually(lambda: "".join(state.get_log(task_id=task)) == "printed remotely\n", "the line of the task")
    assert "printed remotely\n" in "".join(state.get_log(pid=pid, node_id=nodes[1].node_id))
    assert any(f"-{pid}.out" in name for name in state.list_logs(node_id=nodes[1].node_id)["worker_out"])
    bars = mobula.timeline()
    assert bars is not None
    (bar,) = (b for b in bars if b["args"]["task_id"] == task)
    assert bar["args"]["node_id"] == nodes[1].node_id and bar["args"]["worker_pid"] == pid
    assert began - 1 < bar["ts"] / 1e6 < time.time() + 1
    written = subprocess.run(
        [_binary(), "timeline", "--address", nodes[0].directory], capture_output=True, check=True
    ).stdout
    assert sorted(b["args"]["task_id"] for b in json.loads(written)) == sorted(b["args"]["task_id"] for b in bars)


def test_a_group_that_lies_at_two_nodes_is_listed_once(nodes: tuple[ClusterNode, ClusterNode]) -> None:
    group = placement_group([{"CPU": 1}, {"CPU": 1, "far": 1}], name="wide")
    assert group.wait(60)
    (row,) = state.list_placement_groups()
    assert (row.name, row.state, row.bundles, row.is_detached) == (
        "wide",
        "CREATED",
        [{"CPU": 1.0}, {"CPU": 1.0, "far": 1.0}],
        False,
    )
    for node in nodes:
        listed = subprocess.run(
            [_binary(), "list", "groups", "--json", "--address", node.directory], capture_output=True, check=True
        ).stdout
        (found,) = json.loads(listed)["groups"]
        assert found["placement_group_id"] == group.id.hex()
        assert [b["node_id"] for b in found["bundles"]] == [n.node_id for n in nodes]
        table = subprocess.run(
            [_binary(), "list", "groups", "--address", node.directory], capture_output=True, check=True, text=True
        ).stdout
        assert f"1 CPU on {nodes[0].node_id[:8]}, 1 CPU + 1 far on {nodes[1].node_id[:8]}" in table
    remove_placement_group(group)
