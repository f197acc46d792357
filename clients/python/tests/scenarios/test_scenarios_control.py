"""All three servers of the control plane are killed, and started again."""

from __future__ import annotations

import shutil
from concurrent.futures import ThreadPoolExecutor

import pytest

import mobula
from mobula import exceptions
from mobula.ray.experimental import internal_kv
from mobula.util import placement_group, remove_placement_group, state
from mobula.util.scheduling_strategies import PlacementGroupSchedulingStrategy

from .rig import FAR, TIMEOUT_S, Site, ended, get, kill, until
from .work import LARGE, Counter, RunLog, call, here, hold, large


def states() -> dict[str, str]:
    return {actor.name: actor.state for actor in state.list_actors()}


def test_g01_restart(served: Site) -> None:
    """After a restart of all servers old actors have their state and names, and new actors and tasks work."""
    old = Counter.options(name="old").remote()
    get(old.add.remote())
    with served.down():
        pass
    assert get([mobula.get_actor("old").add.remote(), Counter.options(name="new").remote().add.remote(), call.remote(abs, -3)]) == [2, 1, 3]


def test_g02_restart_during_creation(served: Site, runs: RunLog, gate: RunLog) -> None:
    """20 named actors that are being made at the restart all become ready."""
    argument = hold.remote(runs, gate)
    counters = [Counter.options(name=str(i)).remote(argument) for i in range(20)]
    until(lambda: len(mobula.util.list_named_actors()) == 20)
    with served.down():
        gate.add()
    assert get([counter.add.remote() for counter in counters]) == [1] * 20
    until(lambda: set(states().values()) == {"ALIVE"})


def test_g03_a_node_dies_meanwhile(served: Site) -> None:
    """A node that dies while the servers are down is marked dead afterwards."""
    far = served.start_far()
    get(call.options(**FAR).remote(here))
    with served.down():
        far.end()
    until(lambda: state.get_node(far.id).state == "DEAD")


def test_g04_an_actor_dies_meanwhile(served: Site) -> None:
    """The caller of an actor that dies meanwhile hears of it at once, and the list afterwards."""
    served.start_far()
    counter = Counter.options(name="counter", **FAR).remote()
    pid = get(counter.pid.remote())
    with served.down():
        kill(pid)
        with pytest.raises(exceptions.ActorDiedError):
            get(counter.add.remote())
    until(lambda: states() == {"counter": "DEAD"})


def test_g05_a_handle_is_dropped_afterwards(served: Site) -> None:
    """An actor whose handle is dropped after the restart is dead, and its name free."""
    counter = Counter.options(name="counter").remote()
    get(counter.add.remote())
    with served.down():
        pass
    del counter
    until(lambda: states() == {"counter": "DEAD"})
    assert get(Counter.options(name="counter").remote().add.remote()) == 1


def test_g06_a_parent_dies_afterwards(served: Site, runs: RunLog, gate: RunLog) -> None:
    """A task whose submitter dies after the restart goes on, and its ref resolves."""
    parent = Counter.remote()
    child = get(parent.call.remote(lambda: hold.remote(runs, gate, 7)))
    with served.down():
        runs.wait()
    kill(get(parent.pid.remote()))
    gate.add()
    assert (get(child), runs.count()) == (7, 1)


def test_g07_an_actor_becomes_ready_meanwhile(served: Site, runs: RunLog, gate: RunLog) -> None:
    """An actor that becomes ready meanwhile serves at once."""
    counter = Counter.options(name="counter").remote(hold.remote(runs, gate))
    until(mobula.util.list_named_actors)
    with served.down():
        gate.add()
        assert get(counter.add.remote()) == 1
    until(lambda: states() == {"counter": "ALIVE"})


def test_g08_a_detached_actor_restarts_meanwhile(served: Site) -> None:
    """A detached actor that dies meanwhile restarts at once."""
    counter = Counter.options(name="counter", lifetime="detached", max_restarts=1, max_task_retries=1).remote()
    pid = get(counter.pid.remote())
    with served.down():
        kill(pid)
        assert get(counter.add.remote()) == 1
    assert get(mobula.get_actor("counter").add.remote()) == 2


def test_g09_reads_wait(served: Site) -> None:
    """A key that is asked for meanwhile is read when the servers are back."""
    internal_kv._internal_kv_put(b"key", b"value")
    with ThreadPoolExecutor() as threads:
        with served.down():
            read = threads.submit(internal_kv._internal_kv_get, b"key")
        assert read.result() == b"value"


def test_g10_work_goes_on(served: Site) -> None:
    """Tasks, objects and actors, in a group at another node too, work meanwhile in the same processes."""
    served.start_far()
    group = placement_group([{"far": 1}])
    counter = Counter.options(scheduling_strategy=PlacementGroupSchedulingStrategy(group), **FAR).remote()
    pid = get(counter.pid.remote())
    with served.down():
        assert get([counter.call.remote(len, call.remote(large)), Counter.remote().add.remote()]) == [LARGE, 1]
    assert get(counter.pid.remote()) == pid


def test_g11_a_lookup_does_not_hang(served: Site) -> None:
    """`get_actor` fails meanwhile, and says why."""
    with served.down(), pytest.raises(exceptions.UnavailableError, match="majority"):
        mobula.get_actor("counter")


def test_g13_nodes_end_with_their_cluster(two: Site) -> None:
    """A member whose head comes back without its state ends, and leaves no process."""
    counter, head = Counter.options(**FAR).remote(), two.nodes[0]
    pid = get(counter.pid.remote())
    with two.down():
        shutil.rmtree(head.directory)
    assert two.far.process.wait(TIMEOUT_S) == 1
    until(lambda: ended(pid))


def test_g14_identity_goes_with_the_state(site: Site) -> None:
    """A cluster is the same after a restart, and another one without its directory."""
    head = site.start()
    before = head.id, (head.directory / "join-token").read_text()
    with site.down():
        pass
    assert (head.id, (head.directory / "join-token").read_text()) == before
    with site.down():
        shutil.rmtree(head.directory)
    assert not {head.id, (head.directory / "join-token").read_text()} & set(before)


def test_g15_the_job_of_a_lost_head_fails(served: Site) -> None:
    """The job of a head that is lost for good is marked as failed by the others."""
    served.drive(served.nodes[0], "mobula.util.list_named_actors()")
    served.nodes[0].end()
    until(lambda: sum(node["Alive"] for node in mobula.nodes()) == 3)
    until(lambda: sorted(job.status for job in state.list_jobs()) == ["FAILED", "RUNNING"])


def test_g16_the_right_actors_stay(served: Site) -> None:
    """Of a job that dies meanwhile, exactly the detached actors live afterwards."""
    code = "from scenarios.work import Counter\nboth = [Counter.options(name=kind, lifetime=kind).remote() for kind in ('detached', 'non_detached')]"
    driver = served.drive(served.nodes[3], code + "\nmobula.get([actor.add.remote() for actor in both])")
    with served.down():
        kill(driver.pid)
    until(lambda: states() == {"detached": "ALIVE", "non_detached": "DEAD"})


def test_g17_a_group_is_removed_meanwhile(served: Site) -> None:
    """The resources of a group that is removed meanwhile come back."""
    served.start_far()
    group = placement_group([{"far": 1}])
    assert group.wait(TIMEOUT_S)
    with served.down():
        remove_placement_group(group)
    assert placement_group([{"far": 1}]).wait(TIMEOUT_S)


def test_g18_a_job_ends_once(site: Site) -> None:
    """The end of a job is recorded once, though every write comes twice."""
    head = site.start("--fault=ApplyCommands:duplicate")
    for _ in range(3):
        mobula.shutdown()
        head.connect()
    until(lambda: sorted(job.status for job in state.list_jobs()) == ["RUNNING", "SUCCEEDED", "SUCCEEDED"])
    assert "fault=duplicate" in head.log()


def test_g19_loads_are_known_again(served: Site) -> None:
    """What the nodes have and have free is known again after the restart.

    There is no autoscaler; this is the view that it would have.
    """
    served.start_far()
    counter = Counter.options(resources={"far": 0.25}).remote()
    get(counter.add.remote())
    with served.down():
        pass
    until(lambda: (mobula.cluster_resources().get("far"), mobula.available_resources().get("far")) == (1, 0.75))


def test_p02_restart_while_a_group_is_placed_again(served: Site) -> None:
    """A group that has lost a node when the servers restart gets another."""
    served.start_far()
    group = placement_group([{"far": 1}])
    assert group.wait(TIMEOUT_S)
    served.far.end()
    with served.down():
        pass
    far = served.start_far()
    assert get(call.options(scheduling_strategy=PlacementGroupSchedulingStrategy(group), **FAR).remote(here)) == far.id
