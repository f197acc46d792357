"""Nodes that die and are drained, placement groups, and RPCs that go wrong."""

from __future__ import annotations

import signal
from collections.abc import Iterator

import pytest

import mobula
from mobula import exceptions
from mobula.util import placement_group, remove_placement_group, state
from mobula.util.scheduling_strategies import NodeAffinitySchedulingStrategy, PlacementGroupSchedulingStrategy

from .rig import FAR, TIMEOUT_S, Node, Site, ended, eventually, get
from .work import Counter, RunLog, call, here, hold, large


def death_of(node: Node) -> str:
    eventually(lambda: state.get_node(node.id).state == "DEAD")
    return state.get_node(node.id).state_message


def test_n01_deaths_say_how(two: Site) -> None:
    """A node that got SIGTERM is listed as shut down, and a killed node is listed as having died."""
    other = two.start()
    two.far.kill()
    other.stop()
    assert "shut down" in death_of(other) and "process has died" in death_of(two.far)


def test_n02_one_event_for_a_death(two: Site) -> None:
    """A killed node causes one warning or error event, and a node that shuts down gracefully causes none."""
    two.start().stop()
    two.far.kill()
    death_of(two.far)
    assert [
        "process has died" in event.message for event in state.list_cluster_events() if event.severity != "INFO"
    ] == [True]


def test_n03_draining_may_be_repeated(two: Site) -> None:
    """Draining is idempotent: two nodes are each drained ten times, and each leaves once."""
    for node in (two.far, two.start()) * 10:
        assert "has left" in two.nodes[0].run("drain", node.id).stdout
    assert sorted(node.state for node in state.list_nodes()) == ["ALIVE", "DEAD", "DEAD"]


def test_n06_a_busy_node_says_what_it_has(two: Site, runs: RunLog, gate: RunLog) -> None:
    """A draining node that is busy says why it has not left, and leaves when it is idle."""
    ref = hold.options(**FAR).remote(runs, gate, 7)
    runs.wait()
    assert "it still has 1 task" in two.nodes[0].run("drain", two.far.id, "--timeout=1ms").stderr
    gate.add()
    assert (get(ref), two.far.process.wait(TIMEOUT_S), runs.count()) == (7, 0, 1)


def test_n07_a_deadline_ends_a_busy_node(two: Site, runs: RunLog, gate: RunLog) -> None:
    """A drain with a negative timeout is refused. With a valid timeout and `--force`, a busy node stops."""
    ref = hold.options(max_retries=0, **FAR).remote(runs, gate)
    runs.wait()
    assert "above zero" in two.nodes[0].run("drain", two.far.id, "--timeout=-1s", "--force").stderr
    assert "has left" in two.nodes[0].run("drain", two.far.id, "--timeout=1ms", "--force").stdout
    with pytest.raises((exceptions.NodeDiedError, exceptions.WorkerCrashedError)):
        get(ref)


def test_n08_a_draining_node_gets_nothing(two: Site) -> None:
    """Work that requires a draining node fails, and work that only prefers it runs on another node."""
    keeper = Counter.options(**FAR).remote()
    get(keeper.pid.remote())
    two.nodes[0].run("drain", two.far.id, "--timeout=1ms")
    assert (
        get(call.options(scheduling_strategy=NodeAffinitySchedulingStrategy(two.far.id, soft=True)).remote(here))
        == two.nodes[0].id
    )
    with pytest.raises(exceptions.TaskUnschedulableError):
        get(call.options(scheduling_strategy=NodeAffinitySchedulingStrategy(two.far.id, soft=False)).remote(here))
    assert not placement_group([{"far": 0.1}]).wait(1)


def test_n09_a_death_by_draining_says_so(two: Site) -> None:
    """If an actor stops with a drained node, its error says so."""
    counter = Counter.options(**FAR).remote()
    get(counter.pid.remote())
    two.nodes[0].run("drain", two.far.id, "--timeout=1ms", "--force")
    with pytest.raises(exceptions.ActorDiedError, match="drained"):
        get(counter.pid.remote())


def test_n10_the_driver_hears_of_a_death(two: Site, capfd: pytest.CaptureFixture[str]) -> None:
    """The driver is warned when a node is declared dead."""
    two.far.kill()
    eventually(lambda: f"node {two.far.id}" in capfd.readouterr().err)


def test_z01_the_list_names_who_was_killed(one: Site) -> None:
    """The nodes that are listed as dead are those that were killed."""
    killed = [one.start() for _ in range(4)][::2]
    for node in killed:
        node.kill()
    eventually(
        lambda: {node.node_id for node in state.list_nodes() if node.state == "DEAD"} == {node.id for node in killed}
    )


def test_p01_bundles_are_placed_again(site: Site) -> None:
    """Three of a group's four nodes die while placement is slow. The group's actors restart on new nodes."""
    site.start("--fault=PlaceBundles:delay=500ms").init()
    nodes = [site.start_far() for _ in range(4)]
    group = placement_group([{"far": 1}] * 4)
    restartable = {"max_restarts": -1, "max_task_retries": -1, **FAR}
    actors = [
        Counter.options(scheduling_strategy=PlacementGroupSchedulingStrategy(group, i), **restartable).remote()
        for i in range(4)
    ]
    get([actor.pid.remote() for actor in actors])
    for node in nodes[1:]:
        node.kill()
    nodes[1:] = [site.start_far() for _ in range(3)]
    assert set(get([actor.call.remote(here) for actor in actors])) == {node.id for node in nodes}


def test_p03_slow_placing(site: Site) -> None:
    """A group whose placement is delayed becomes ready later, and releases all its resources when it is removed."""
    site.start("--fault=PlaceBundles:delay=2s").init()
    site.start_far()
    group = placement_group([{"far": 1}])
    assert not group.wait(0.2) and group.wait(TIMEOUT_S)
    remove_placement_group(group)
    eventually(lambda: site.far.status()["resources"]["far"]["free"] == 1)


@pytest.fixture
def faulty(site: Site) -> Iterator[Site]:
    """Two members whose first calls of each kind to the control plane are lost, lose their reply and come twice; so do
    many later ones.
    """
    methods = ("ApplyCommands", "GetRecords", "FindRoom", "PlaceBundles", "WatchEffects")
    kinds = ("lose-request", "lose-reply", "duplicate")
    head = site.start(
        "--cpus=0",
        *(
            f"--fault={method}:{kind},{often}"
            for method in methods
            for kind in kinds
            for often in ("times=1", "rate=0.2")
        ),
    )
    site.start("--cpus=2").init()
    site.start_far("--fault=Drain:duplicate")
    yield site
    assert all(f"fault={kind}" in head.log() for kind in kinds)


def test_x01_room_is_granted_once(faulty: Site, runs: RunLog) -> None:
    """With lost and repeated RPCs, each task runs once and all resources are released."""
    get([call.options(resources={"far": 1}).remote(runs.add) for _ in range(50)])
    assert runs.count() == 50
    eventually(lambda: faulty.far.status()["resources"]["far"]["free"] == 1)


def test_x02_effects_happen_once(faulty: Site) -> None:
    """With lost and repeated RPCs, placement groups release their bundles, and a drained node leaves."""
    for _ in range(3):
        group = placement_group([{"far": 1}])
        assert group.wait(TIMEOUT_S)
        remove_placement_group(group)
    assert "has left" in faulty.nodes[1].run("drain", faulty.far.id).stdout
    assert faulty.far.process.wait(TIMEOUT_S) == 0


def test_x03_a_kill_ends_the_process(faulty: Site) -> None:
    """With lost and repeated RPCs, a killed actor's process exits and its name becomes free."""
    for _ in range(3):
        counter = Counter.options(name="counter", **FAR).remote()
        pid = get(counter.pid.remote())
        mobula.kill(mobula.get_actor("counter"))
        eventually(lambda pid=pid: ended(pid) and not mobula.util.list_named_actors())


def test_x04_calls_keep_their_order(faulty: Site) -> None:
    """With lost and repeated RPCs, calls that were in flight to a lost node are retried in their order."""
    counter = Counter.options(max_restarts=1, max_task_retries=1, **FAR).remote()
    get(counter.pid.remote())
    faulty.far.process.send_signal(signal.SIGSTOP)
    refs = [counter.add.remote() for _ in range(2)]
    faulty.replace_far()
    assert get(refs + [counter.add.remote() for _ in range(8)]) == list(range(1, 11))


def test_x05_objects_are_found_and_actors_collected(faulty: Site) -> None:
    """With lost and repeated RPCs, a borrowed ref resolves on another node, and an actor stops when its handle is
    dropped.
    """
    counter = Counter.options(**FAR).remote()
    assert get(counter.call.remote(get, [call.remote(large, 5)])) == [large(5)]
    del counter
    eventually(lambda: [actor.state for actor in state.list_actors()] == ["DEAD"])
