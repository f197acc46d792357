"""The autoscaler with real nodes of the local provider."""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from support.autoscaler import Scaled, members, scaled_cluster
from support.clusters import empty_cluster
from support.eventually import eventually

import mobula
from mobula._library_api.capacity import Capacity, Machine, decode_groups
from mobula._library_api.node_demand import Need, NodeDemand
from mobula.autoscaler import request_resources
from mobula.cluster_utils import Cluster
from mobula.ray.autoscaler import sdk
from mobula.util.placement_group import placement_group, remove_placement_group

CONFIG = """
provider: local
idle_timeout: 1s
node_dir: {node_dir}
groups:
  - {{name: plain, cpus: 1, max: 3, priority: 1, flags: [--store-bytes=64MiB, --drain-timeout=10m]}}
  - {{name: zoned, cpus: 1, max: 1, labels: {{zone: b}}, resources: {{disk: 2}}, memory: 1GiB,
      flags: [--store-bytes=64MiB]}}
"""


@pytest.fixture
def scaled(cluster: Cluster, tmp_path: Path) -> Iterator[Scaled]:
    with scaled_cluster(cluster, tmp_path, CONFIG) as made:
        yield made


@mobula.remote(num_cpus=1)
class Resident:
    def node(self) -> str:
        return mobula.get_runtime_context().get_node_id()


@mobula.remote(max_retries=0)
def big() -> bytes:
    return b"x" * 1_000_000


@mobula.remote(max_retries=0)
def hold(directory: Path) -> str:
    (directory / "begun").touch()
    while not (directory / "released").exists():
        time.sleep(0.05)
    return "finished"


def test_the_cluster_follows_its_demand_across_a_crash_of_the_autoscaler(scaled: Scaled) -> None:
    actor = Resident.options(label_selector={"zone": "b"}).remote()
    unmeetable = big.options(num_gpus=1).remote()
    first = scaled.start()
    home = mobula.get(actor.node.remote(), timeout=120)
    group = placement_group([{"CPU": 0.5}] * 2, strategy="STRICT_SPREAD")
    assert group.wait(120)
    eventually(lambda: len(scaled.instances()) == len(members()) == 3, "the actor and each bundle have a node")

    outlook = (
        "1 x {CPU 1, GPU 1}: no node group can meet it: a node of group plain has GPU 0; "
        "a node of group zoned has GPU 0"
    )
    eventually(lambda: outlook in scaled.run("status"), "the status names the demand that no group can meet")
    eventually(lambda: "autoscaler: " + outlook in scaled.run("explain", unmeetable.hex()), "the explanation names it")
    eventually(
        lambda: outlook in (text := scaled.run("ray", "status")) and text.count("node_") == 4, "ray status names it"
    )
    assert "another autoscaler uses it" in scaled.run("autoscale", "--config", scaled.config, status=1)
    other = scaled.config.with_name("other.yaml")
    other.write_text(scaled.config.read_text())
    assert "the cluster has another autoscaler" in scaled.run("autoscale", "--config", other, status=1)

    first.kill()
    first.wait()
    remove_placement_group(group)
    value = big.options(label_selector={"zone": "!b"}).remote()
    mobula.wait([value], fetch_local=False, timeout=120)
    second = scaled.start()
    eventually(
        lambda: members() == {home} and len(scaled.instances()) == 1, "the next autoscaler removes the idle nodes"
    )
    assert mobula.get(value, timeout=120) == b"x" * 1_000_000  # It has no retries, so the drain has moved it.
    assert mobula.get(actor.node.remote(), timeout=120) == home

    second.terminate()
    assert second.wait(120) == 0
    eventually(lambda: scaled.status().get("state") == "stopped", "the status says that it has stopped")
    with empty_cluster() as foreign:
        head = foreign.add_node(num_cpus=0)
        assert "has instances of cluster" in Scaled(head.directory, scaled.config).run(
            "autoscale", "--config", scaled.config, status=1
        )
        assert mobula.get(actor.node.remote(), timeout=120) == home
        mobula.kill(actor)
    assert "because all nodes are being removed" in scaled.run("autoscale", "--config", scaled.config, "--remove-nodes")
    assert scaled.instances() == []
    assert not list(Path(scaled.head).glob("mobula-*"))


@pytest.mark.long
def test_a_requested_node_is_replaced_when_it_is_preempted(scaled: Scaled, tmp_path: Path) -> None:
    assert "no autoscaler is running" in scaled.run("autoscale", "request", "--bundles", '[{"TPU": 1}]')
    scaled.start()
    eventually(
        lambda: [d["demand"] for d in scaled.status().get("demands", []) if d["blocked"]] == ["1 x {TPU 1}, requested"],
        "the request is shown",
    )
    sdk.request_resources(
        bundles=[{"CPU": 1, "object_store_memory": 1}, {}], bundle_label_selectors=[{"zone": "!b"}, {}]
    )
    (first,) = eventually(members, "the requested node joins")
    (pid,) = eventually(
        lambda: [instance["pid"] for instance in scaled.instances() if "pid" in instance], "its process is recorded"
    )
    task = hold.remote(tmp_path)
    eventually((tmp_path / "begun").exists, "the task begins")
    os.kill(pid, signal.SIGTERM)
    eventually(lambda: members() - {first}, "another node replaces the one that drains")
    (tmp_path / "released").touch()
    assert mobula.get(task, timeout=120) == "finished"
    request_resources()
    eventually(lambda: not scaled.instances(), "the withdrawal removes the nodes")


@pytest.mark.long
def test_a_stated_demand_gets_nodes_until_it_is_withdrawn(scaled: Scaled, capsys: pytest.CaptureFixture[str]) -> None:
    assert not Capacity.read().addable
    scaled.start()
    eventually(lambda: scaled.status().get("state") == "running", "the autoscaler runs")
    assert len(Capacity.read().addable) == 4
    need = Need([{"CPU": 0.5}] * 2, 1, [{"zone": "b"}, {}], "STRICT_SPREAD")
    capacity = NodeDemand("train").wait([need], lambda capacity: len(capacity.present) < 3)
    assert [machine.labels["ray.io/node-group"] for machine in capacity.addable] == ["plain", "plain"]
    assert "mobula.train: the autoscaler is adding nodes for 2 x {CPU 0.5}" in capsys.readouterr().err
    eventually(lambda: not scaled.instances(), "the withdrawal removes the nodes")


def test_stored_groups_count_only_while_they_are_recent() -> None:
    # Never change it.
    sample = (
        b'{"version":1, "updatedUnixNs":"1000000000", "groups":[{"name":"g", "resources":{"GPU":"20000"}, "max":2}]}'
    )
    assert Capacity([], decode_groups(sample, 2)).addable == [Machine({"GPU": 2})] * 2
    assert decode_groups(sample, 100) == decode_groups(sample[:20], 2) == decode_groups(b"[]", 2) == {}


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        ({"num_cpus": 1.5}, TypeError),
        ({"num_cpus": -1}, ValueError),
        ({"bundles": {"CPU": 1}}, TypeError),
        ({"bundles": [{"CPU": "1"}]}, TypeError),
        ({"bundles": [{"CPU": float("nan")}]}, ValueError),
        ({"bundles": [{"CPU": i + 1} for i in range(1001)]}, ValueError),
        ({"bundles": [{"CPU": 1}], "bundle_label_selectors": [{}, {}]}, ValueError),
        ({"bundles": [{"CPU": 1}], "bundle_label_selectors": [{"zone": 1}]}, TypeError),
    ],
)
def test_an_invalid_request_is_refused(arguments: dict[str, Any], error: type[Exception]) -> None:
    with pytest.raises(error):
        request_resources(**arguments)
