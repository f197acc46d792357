"""Actors that hold only each other, and the placement groups of dead detached actors, on a head without CPUs and two
members.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from support.eventually import eventually
from support.nodes import logs, nodes
from support.proc import PROC

import mobula
from mobula.util import placement_group, placement_group_table
from mobula.util.scheduling_strategies import PlacementGroupSchedulingStrategy

NEAR = {"near": 1.0}
FAR = {"far": 1.0}
OTHER = {"other": 1.0}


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
        head = group.start("head", "up", "--listen", "127.0.0.1", "--cpus", "0", "--resource", "near=50")
        group.start("member", *head.join_arguments(), "--resource", "far=50")
        group.start("other", *head.join_arguments(), "--resource", "other=50")
        mobula.init(address=str(head.directory))
        yield Member
        mobula.shutdown()


def test_a_cycle_of_actors_stops_unless_it_is_reachable_or_works(member: Any) -> None:
    alive: dict[str, Path] = {}
    dropped: dict[str, Path] = {}

    def pair(into: dict[str, Path], case: str, first: Any, second: Any, **options: Any) -> Any:
        a = member.options(resources=first, **options).remote()
        b = member.options(resources=second, max_restarts=1).remote(a)
        kept = mobula.put([b, bytes(1 << 20)]) if case == "through a value" else b
        mobula.get(b.run.remote(int))
        into[f"{case} {first} {second}"] = Path(f"{PROC}/{mobula.get(a.keep.remote(b if kept is b else [kept]))}")
        return a

    def remaining() -> list[str]:
        mobula.get([a.give.remote() for a in held[:2]])  # Other work of the job must not delay the search.
        return [case for case, process in dropped.items() if process.exists()]

    places = {"local": (NEAR, NEAR), "apart": (FAR, OTHER)}
    held = [
        pair(alive, "driver in use", OTHER, FAR),
        pair(alive, "driver", FAR, FAR),
        *(pair(alive, "driver", *p) for p in places.values()),
    ]
    stored = mobula.put([pair(alive, "stored", *p) for p in places.values()])
    waiting = (
        mobula.remote(lambda _: None)
        .options(resources={"absent": 1})
        .remote([pair(alive, "task", *p) for p in places.values()])
    )
    far = member.options(resources=FAR).remote([pair(alive, "actor", *p) for p in places.values()])
    for name, p in places.items():
        pair(alive, "name", *p, name=name)
        pair(alive, "call", *p).run.remote(lambda: time.sleep(1000))
        pair(alive, "thread", *p).keep_calling.remote()
    for p in [*places.values(), (FAR, FAR), (NEAR, FAR)]:
        pair(dropped, "dropped", *p)
    pair(dropped, "through a value", FAR, FAR)
    eventually(lambda: not remaining(), "the exit of the dropped pairs", pause=0.2)
    assert "only unreachable actors held its handle" in logs()
    assert [case for case, process in alive.items() if not process.exists()] == []
    for a in [*held, *mobula.get(stored), *mobula.get(far.give.remote()), *map(mobula.get_actor, places)]:
        assert mobula.get(mobula.get(a.give.remote()).give.remote()) == a
    eventually(lambda: mobula.available_resources()["far"] == 39, "the release of the resources")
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


@pytest.mark.parametrize("ending", ["out of scope", "exit_actor"])
def test_the_group_of_an_actor_that_has_exited_in_an_orderly_way_stays(member: Any, ending: str) -> None:
    planner = member.options(resources=FAR).remote(bundles=[NEAR])
    killed = member.options(resources=FAR).remote(bundles=[OTHER])
    group, orphaned = mobula.get([planner.give.remote(), killed.give.remote()])
    mobula.get([group.ready(), orphaned.ready()])
    process = Path(f"{PROC}/{mobula.get(planner.keep.remote(None))}")
    if ending == "exit_actor":
        planner.run.remote(mobula.exit_actor)
    else:
        del planner
    eventually(lambda: not process.exists(), "the exit of the planner")

    # The node checks its orphaned groups in order, so it would remove the planner's group first.
    mobula.kill(killed)
    eventually(lambda: placement_group_table(orphaned)["state"] == "REMOVED", "the removal of the orphaned group")
    task = mobula.remote(lambda: "ok").options(
        num_cpus=0, resources=NEAR, scheduling_strategy=PlacementGroupSchedulingStrategy(group)
    )
    assert mobula.get(task.remote()) == "ok"
    mobula.util.remove_placement_group(group)
