"""What a program is told of the other nodes of its cluster."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from support.eventually import eventually
from support.nodes import nodes

import mobula
from mobula.util import state


@pytest.fixture(scope="module")
def cluster(binary: str) -> Iterator[list[str]]:
    """The directories of a head with two CPUs and of a member with one, which has a custom resource."""
    small = ["--gpus", "0", "--memory", "1GiB"]
    with nodes(binary) as group:
        head = group.start("head", "up", "--listen", "127.0.0.1", "--cpus", "2", *small)
        member = group.start("member", *head.join_arguments(), "--resource", "disk=3", *small)
        yield [str(head.directory), str(member.directory)]


@pytest.mark.parametrize("at", [0, 1])
def test_programs_see_all_nodes_from_each(cluster: list[str], at: int) -> None:
    mobula.init(address=cluster[at])
    try:
        eventually(lambda: mobula.available_resources().get("CPU") == 3.0, "a heartbeat of each node")
        total = mobula.cluster_resources()
        assert (total["CPU"], total["disk"], total["memory"]) == (3.0, 3.0, 2.0 * 2**30)
        nodes = {node["Resources"]["CPU"]: node for node in mobula.nodes()}
        assert sorted(nodes) == [1.0, 2.0]
        assert all(
            node["Alive"] and node["NodeManagerAddress"] == "127.0.0.1" and node["NodeManagerPort"] > 0
            for node in nodes.values()
        )
        assert [nodes[cpus]["Labels"]["mobula.dev/role"] for cpus in (1.0, 2.0)] == ["member", "head"]
        heads = {row.node_id: row.is_head_node for row in state.list_nodes()}
        assert heads == {nodes[2.0]["NodeID"]: True, nodes[1.0]["NodeID"]: False}
        assert mobula.get_runtime_context().get_node_id() == nodes[2.0 - at]["NodeID"]
    finally:
        mobula.shutdown()
