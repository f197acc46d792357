"""What a program is told of the other nodes of its cluster."""

from __future__ import annotations

import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator

import pytest

import mobula
from mobula.util import state


@pytest.fixture(scope="module")
def cluster(binary: str) -> Iterator[list[str]]:
    """The directories of a head with two CPUs and of a member with one, which has a custom resource."""
    nodes = [tempfile.mkdtemp(prefix="mobula-members-") for _ in range(2)]  # short paths, for sockets
    small = ["--detach", "--gpus", "0", "--memory", "1GiB", "--store-bytes", "64MiB"]
    try:
        up = subprocess.run(
            [binary, "up", "--listen", "127.0.0.1", "--dir", nodes[0], "--cpus", "2", *small], check=True, capture_output=True, text=True
        )
        _, *join = up.stdout.splitlines()[-1].split()
        subprocess.run([binary, *join, "--dir", nodes[1], "--cpus", "1", "--resource", "disk=3", *small], check=True, capture_output=True)
        yield nodes
    finally:
        for node in reversed(nodes):
            subprocess.run([binary, "down", "--address", node, "--force"], capture_output=True)
            shutil.rmtree(node, ignore_errors=True)


@pytest.mark.parametrize("at", [0, 1])
def test_programs_see_all_nodes_from_each(cluster: list[str], at: int) -> None:
    mobula.init(address=cluster[at])
    try:
        deadline = time.monotonic() + 60
        while mobula.available_resources().get("CPU") != 3.0 and time.monotonic() < deadline:  # until both have beaten
            time.sleep(0.02)
        total = mobula.cluster_resources()
        assert (total["CPU"], total["disk"], total["memory"]) == (3.0, 3.0, 2.0 * 2**30)
        nodes = {node["Resources"]["CPU"]: node for node in mobula.nodes()}
        assert sorted(nodes) == [1.0, 2.0]
        assert all(node["Alive"] and node["NodeManagerAddress"] == "127.0.0.1" and node["NodeManagerPort"] > 0 for node in nodes.values())
        assert [nodes[cpus]["Labels"]["mobula.dev/role"] for cpus in (1.0, 2.0)] == ["member", "head"]
        heads = {row.node_id: row.is_head_node for row in state.list_nodes()}
        assert heads == {nodes[2.0]["NodeID"]: True, nodes[1.0]["NodeID"]: False}
        assert mobula.get_runtime_context().get_node_id() == nodes[2.0 - at]["NodeID"]
    finally:
        mobula.shutdown()
