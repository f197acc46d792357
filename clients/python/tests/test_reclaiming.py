"""Actors that hold only each other, and the placement groups of dead detached actors, on a head and a member."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from support.eventually import eventually
from support.nodes import nodes

import mobula
from mobula.util import placement_group, placement_group_table
from mobula.util.scheduling_strategies import PlacementGroupSchedulingStrategy

NEAR, FAR = {"near": 1.0}, {"far": 1.0}


@pytest.fixture(scope="module")
def member(binary: str) -> Iterator[Any]:
    """Connects to a cluster, and returns an actor class."""

    @mobula.remote(num_cpus=0)
    class Member:
        def __init__(self, kept: Any = None, bundles: Any = None) -> None:
            self.kept = placement_group(bundles) if bundles else kept

        def keep(self, kept: Any) -> int:
            self.kept = kept
            return int(Path("/proc/self").resolve().name)

        def give(self) -> Any:
            return self.kept

        def run(self, function: Any) -> Any:
            return function()

        def keep_calling(self) -> None:
            def call() -> None:
                while True:
                    mobula.get(self.kept.run.remote(int))
                    time.sleep(0.2)

            threading.Thread(target=call, daemon=True).start()

    with nodes(binary) as group:
        head = group.start("head", "up", "--listen", "127.0.0.1", "--resource", "near=50")
        group.start("member", *head.join_arguments(), "--resource", "far=50")
        mobula.init(address=str(head.directory))
        yield Member
        mobula.shutdown()


def test_a_cycle_of_actors_stops_unless_it_is_reachable_or_works(member: Any) -> None:
    alive: dict[str, Path] = {}
    dropped: dict[str, Path] = {}

    def pair(into: dict[str, Path], case: str, where: Any = NEAR, **options: Any) -> Any:
        a = member.options(resources=where, **options).remote()
        b = member.options(resources=where, max_restarts=1).remote(a)
        into[case] = Path(f"/proc/{mobula.get(a.keep.remote(b))}")
        return a

    held = [pair(alive, "driver"), pair(alive, "driver on another node", FAR)]
    stored = mobula.put([pair(alive, "stored")])
    waiting = mobula.remote(lambda _: None).options(resources={"absent": 1}).remote(pair(alive, "task"))
    far = member.options(resources=FAR).remote(pair(alive, "actor on another node"))
    pair(alive, "name", name="named")
    pair(alive, "call").run.remote(lambda: time.sleep(1000))
    pair(alive, "thread").keep_calling.remote()
    pair(dropped, "near")
    pair(dropped, "far", FAR)
    for case, process in dropped.items():
        eventually(lambda process=process: not process.exists(), f"the exit of the {case} pair")  # type: ignore[misc]
    assert [case for case, process in alive.items() if not process.exists()] == []
    for a in [*held, *mobula.get(stored), mobula.get(far.give.remote()), mobula.get_actor("named")]:
        assert mobula.get(mobula.get(a.give.remote()).give.remote()) == a
    eventually(lambda: mobula.available_resources()["far"] == 47, "the release of the resources")
    mobula.cancel(waiting)


def test_the_groups_of_a_killed_detached_actor_are_removed_once_they_are_empty(member: Any) -> None:
    def state(group: Any) -> Any:
        return placement_group_table(group)["state"]

    service = member.options(name="service", lifetime="detached", resources=FAR).remote(bundles=[FAR])
    empty = mobula.get(service.give.remote())
    used = mobula.get(service.run.remote(lambda: placement_group([NEAR, FAR])))
    detached = mobula.get(service.run.remote(lambda: placement_group([FAR], lifetime="detached")))
    mobula.get([group.ready() for group in (empty, used, detached)])
    guest = member.options(resources=NEAR, scheduling_strategy=PlacementGroupSchedulingStrategy(used, 0)).remote(7)
    assert mobula.get(guest.give.remote()) == 7
    mobula.kill(service)
    eventually(lambda: state(empty) == "REMOVED", "the removal of the empty group")
    assert mobula.get(guest.run.remote(lambda: time.sleep(0.5))) is None
    assert state(used) == "CREATED"
    del guest
    eventually(lambda: state(used) == "REMOVED", "the removal of the other group")
    assert state(detached) == "CREATED"
