"""What tasks at one node ask of the others."""

from __future__ import annotations

import pytest
import ray
from ray.util import placement_group, remove_placement_group
from ray.util.scheduling_strategies import NodeAffinitySchedulingStrategy, PlacementGroupSchedulingStrategy
from support.eventually import eventually

from .nodes import NAMES, node_of, on, where


@pytest.fixture(autouse=True, scope="module")
def cluster(nodes):
    return nodes


@ray.remote(num_cpus=0)
class Here:
    def node(self):
        return ray.get_runtime_context().get_node_id()


@pytest.mark.quick_cases("head")
@pytest.mark.parametrize("at", NAMES)
def test_a_task_sends_work_to_every_node(at):
    @ray.remote
    def ask(nodes):
        return ray.get(
            [
                where.options(scheduling_strategy=NodeAffinitySchedulingStrategy(node, soft=False)).remote()
                for node in nodes
            ]
        )

    nodes = [node_of(name) for name in NAMES]
    assert ray.get(ask.options(**on(at)).remote(nodes), timeout=60) == nodes


def test_a_task_finds_an_actor_of_a_third_node_by_its_name():
    @ray.remote
    def ask():
        return ray.get(ray.get_actor("third").node.remote())

    third = Here.options(name="third", **on("right")).remote()
    assert (
        ray.get(third.node.remote(), timeout=60)
        == ray.get(ask.options(**on("left")).remote(), timeout=60)
        == node_of("right")
    )


@pytest.mark.parametrize("at", NAMES)
def test_named_actors_are_listed_at_every_node(at):
    @ray.remote
    def ask():
        return ray.util.list_named_actors(), ray.util.list_named_actors(all_namespaces=True)

    actor = Here.options(name="listed", **on("right")).remote()
    other = Here.options(name="elsewhere", namespace="another", **on("left")).remote()
    ray.get([actor.node.remote(), other.node.remote()], timeout=60)
    mine, everywhere = ray.get(ask.options(**on(at)).remote(), timeout=60)
    assert mine == ["listed"]
    assert {(a["namespace"], a["name"]) for a in everywhere} == {("cluster", "listed"), ("another", "elsewhere")}
    ray.kill(actor)
    ray.kill(other)
    eventually(lambda: not ray.util.list_named_actors(all_namespaces=True))


def _use(group):
    """Runs a task and an actor in each bundle of a group; returns where they ran."""
    nodes = []
    for bundle in range(3):
        within = PlacementGroupSchedulingStrategy(group, bundle)
        actor = Here.options(num_cpus=1, scheduling_strategy=within).remote()
        nodes.append(ray.get(actor.node.remote(), timeout=60))
        ray.kill(actor)
        assert ray.get(where.options(num_cpus=1, scheduling_strategy=within).remote(), timeout=60) == nodes[-1]
    return nodes


@pytest.mark.parametrize("at", NAMES)
def test_a_task_uses_a_placement_group_of_the_program(at):
    group = placement_group([{"CPU": 1}] * 3, strategy="STRICT_SPREAD")
    try:
        ray.get(group.ready(), timeout=60)
        assert set(ray.get(ray.remote(_use).options(**on(at)).remote(group), timeout=60)) == {
            node_of(name) for name in NAMES
        }
    finally:
        remove_placement_group(group)


def test_a_task_makes_a_placement_group():
    @ray.remote
    def ask():
        group = placement_group([{"CPU": 1}] * 3, strategy="STRICT_SPREAD")
        ray.get(group.ready(), timeout=60)
        try:
            return _use(group)
        finally:
            remove_placement_group(group)

    assert set(ray.get(ask.options(**on("left")).remote(), timeout=60)) == {node_of(name) for name in NAMES}
