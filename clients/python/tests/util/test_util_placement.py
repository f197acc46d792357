"""Placement groups where Mobula says more than Ray: why one waits, whose name is taken, and what a removal ends."""

from __future__ import annotations

from typing import Any

import pytest
from support.eventually import eventually

import mobula
from mobula.util import (
    get_current_placement_group,
    get_placement_group,
    placement_group,
    placement_group_table,
    remove_placement_group,
)
from mobula.util.placement_group import PlacementGroup
from mobula.util.scheduling_strategies import (
    PlacementGroupSchedulingStrategy,
)

pytestmark = pytest.mark.usefixtures("node")
Within = PlacementGroupSchedulingStrategy


@pytest.fixture
def group() -> Any:
    """A group with bundles of one and two of the node's four CPUs."""
    made = placement_group([{"CPU": 1}, {"CPU": 2}])
    assert made.wait(60)
    yield made
    remove_placement_group(made)
    eventually(lambda: mobula.available_resources().get("CPU", 0) >= 4, "the release of the bundles")


@mobula.remote
def where() -> str | None:
    current = get_current_placement_group()
    return None if current is None else current.id.hex()


@mobula.remote
def captures() -> bool:
    return mobula.get_runtime_context().should_capture_child_tasks_in_placement_group


@mobula.remote
class Resident:
    def where(self) -> str | None:
        current = get_current_placement_group()
        return None if current is None else current.id.hex()

    def where_children_are(self) -> list[str | None]:
        self.other = Resident.remote()
        return mobula.get([where.remote(), self.other.where.remote()])


def test_a_group_that_does_not_fit_waits_and_says_why() -> None:
    group = placement_group([{"CPU": 100}])
    assert not group.wait(0.1)
    table = placement_group_table(group)
    assert table["state"] == "PENDING"
    assert "CPU" in table["stats"]["scheduling_state"]
    remove_placement_group(group)


def test_a_name_that_is_taken_is_refused() -> None:
    group = placement_group([{"CPU": 1}], name="by name")
    with pytest.raises(mobula.exceptions.RaySystemError):
        placement_group([{"CPU": 1}], name="by name")
    remove_placement_group(group)
    with pytest.raises(ValueError):
        get_placement_group("by name")


def test_tasks_elsewhere_are_outside(group: PlacementGroup) -> None:
    assert mobula.get(where.options(scheduling_strategy=Within(None)).remote()) is None
    assert mobula.get(where.options(scheduling_strategy=Within(PlacementGroup.empty())).remote()) is None
    assert mobula.get(where.options(scheduling_strategy="DEFAULT", num_cpus=0.5).remote()) is None


def test_children_are_outside_unless_they_are_captured(group: PlacementGroup) -> None:
    @mobula.remote(num_cpus=0)
    def parent() -> list[Any]:
        own = mobula.get_runtime_context().should_capture_child_tasks_in_placement_group
        default = where.options(scheduling_strategy="DEFAULT")
        return [own, *mobula.get([where.remote(), default.remote(), captures.remote()])]

    for capture in (None, False):
        strategy = Within(group, placement_group_capture_child_tasks=capture)
        assert mobula.get(parent.options(scheduling_strategy=strategy).remote()) == [False, None, None, False]
    strategy = Within(group, placement_group_capture_child_tasks=True)
    assert mobula.get(parent.options(scheduling_strategy=strategy).remote()) == [True, group.id.hex(), None, True]
    assert mobula.get(parent.remote()) == [False, None, None, False]


def test_children_of_an_actor_are_captured_too(group: PlacementGroup) -> None:
    inside = Resident.options(scheduling_strategy=Within(group, placement_group_capture_child_tasks=True)).remote()
    assert mobula.get(inside.where_children_are.remote()) == [group.id.hex()] * 2
    mobula.kill(inside)
    outside = Resident.options(scheduling_strategy=Within(group)).remote()
    assert mobula.get(outside.where_children_are.remote()) == [None, None]
    mobula.kill(outside)


def test_removing_a_group_ends_what_is_inside() -> None:
    group = placement_group([{"CPU": 2}])
    actor = Resident.options(num_cpus=1, scheduling_strategy=Within(group)).remote()
    assert mobula.get(actor.where.remote()) == group.id.hex()
    waiting = where.options(num_cpus=2, scheduling_strategy=Within(group)).remote()
    remove_placement_group(group)
    with pytest.raises((mobula.exceptions.RayActorError, mobula.exceptions.ActorPlacementGroupRemoved)):
        mobula.get(actor.where.remote(), timeout=60)
    with pytest.raises(mobula.exceptions.TaskPlacementGroupRemoved):
        mobula.get(waiting, timeout=60)
    for call in (where.options(num_cpus=2, scheduling_strategy=Within(group)).remote, group.ready):
        with pytest.raises(mobula.exceptions.TaskPlacementGroupRemoved):
            mobula.get(call(), timeout=60)
    with pytest.raises(mobula.exceptions.TaskPlacementGroupRemoved):
        group.wait(60)
