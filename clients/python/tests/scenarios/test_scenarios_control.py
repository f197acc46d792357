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

from .rig import FAR, TIMEOUT_S, Site, ended, eventually, get, kill
from .work import LARGE, Counter, RunLog, call, here, hold, large


def states() -> dict[str, str]:
    return {actor.name: actor.state for actor in state.list_actors()}


def test_g01_restart(served: Site) -> None:
    """After all servers restart, existing actors keep their state and names, and new actors and tasks work."""
    old = Counter.options(name="old").remote()
    get(old.add.remote())
    with served.down():
        pass
    assert get(
        [mobula.get_actor("old").add.remote(), Counter.options(name="new").remote().add.remote(), call.remote(abs, -3)]
    ) == [2, 1, 3]


def test_g02_restart_during_creation(served: Site, runs: RunLog, gate: RunLog) -> None:
    """20 named actors that are being created while the servers restart all become ready."""
    argument = hold.remote(runs, gate)
    counters = [Counter.options(name=str(i)).remote(argument) for i in range(20)]
    eventually(lambda: len(mobula.util.list_named_actors()) == 20)
    with served.down():
        gate.add()
    assert get([counter.add.remote() for counter in counters]) == [1] * 20
    eventually(lambda: set(states().values()) == {"ALIVE"})


def test_g03_a_node_dies_meanwhile(served: Site) -> None:
    """A node that dies while the servers are down is marked dead afterwards."""
    far = served.start_far()
    get(call.options(**FAR).remote(here))
    with served.down():
        far.kill()
    eventually(lambda: state.get_node(far.id).state == "DEAD")


def test_g04_an_actor_dies_meanwhile(served: Site) -> None:
    """If an actor dies while the servers are down, its caller is told at once, and the death is listed later."""
    served.start_far()
    counter = Counter.options(name="counter", **FAR).remote()
    pid = get(counter.pid.remote())
    with served.down():
        kill(pid)
        with pytest.raises(exceptions.ActorDiedError):
            get(counter.add.remote())
    eventually(lambda: states() == {"counter": "DEAD"})


def test_g05_a_handle_is_dropped_afterwards(served: Site) -> None:
    """If an actor's handle is dropped after the servers restart, the actor dies and its name becomes free."""
    counter = Counter.options(name="counter").remote()
    get(counter.add.remote())
    with served.down():
        pass
    del counter
    eventually(lambda: states() == {"counter": "DEAD"})
    assert get(Counter.options(name="counter").remote().add.remote()) == 1


def test_g06_a_parent_dies_afterwards(served: Site, runs: RunLog, gate: RunLog) -> None:
    """If a task's submitter dies after the servers restart, the task continues and its ref resolves."""
    parent = Counter.remote()
    child = get(parent.call.remote(lambda: hold.remote(runs, gate, 7)))
    with served.down():
        runs.wait()
    kill(get(parent.pid.remote()))
    gate.add()
    assert (get(child), runs.count()) == (7, 1)


def test_g07_an_actor_becomes_ready_meanwhile(served: Site, runs: RunLog, gate: RunLog) -> None:
    """An actor that becomes ready while the servers are down serves calls at once."""
    counter = Counter.options(name="counter").remote(hold.remote(runs, gate))
    eventually(mobula.util.list_named_actors)
    with served.down():
        gate.add()
        assert get(counter.add.remote()) == 1
    eventually(lambda: states() == {"counter": "ALIVE"})


def test_g08_a_detached_actor_restarts_meanwhile(served: Site) -> None:
    """A detached actor that dies while the servers are down restarts at once."""
    counter = Counter.options(name="counter", lifetime="detached", max_restarts=1, max_task_retries=1).remote()
    pid = get(counter.pid.remote())
    with served.down():
        kill(pid)
        assert get(counter.add.remote()) == 1
    assert get(mobula.get_actor("counter").add.remote()) == 2


def test_g09_reads_wait(served: Site) -> None:
    """A key that is requested while the servers are down is read when they are back."""
    internal_kv._internal_kv_put(b"key", b"value")
    with ThreadPoolExecutor() as threads:
        with served.down():
            read = threads.submit(internal_kv._internal_kv_get, b"key")
        assert read.result() == b"value"


def test_g10_work_goes_on(served: Site) -> None:
    """While the servers are down, tasks, objects and actors keep working in the same processes, even in a group on
    another node.
    """
    served.start_far()
    group = placement_group([{"far": 1}])
    counter = Counter.options(scheduling_strategy=PlacementGroupSchedulingStrategy(group), **FAR).remote()
    pid = get(counter.pid.remote())
    with served.down():
        assert get([counter.call.remote(len, call.remote(large)), Counter.remote().add.remote()]) == [LARGE, 1]
    assert get(counter.pid.remote()) == pid


def test_g11_a_lookup_does_not_hang(served: Site) -> None:
    """While the servers are down, `get_actor` fails and says why."""
    with served.down(), pytest.raises(exceptions.UnavailableError, match="majority"):
        mobula.get_actor("counter")


def test_g13_nodes_end_with_their_cluster(two: Site) -> None:
    """If the head comes back without its state, a member stops and leaves no process behind."""
    counter = Counter.options(**FAR).remote()
    head = two.nodes[0]
    pid = get(counter.pid.remote())
    with two.down():
        shutil.rmtree(head.directory)
    assert two.far.process.wait(TIMEOUT_S) == 1
    eventually(lambda: ended(pid))


def test_g14_identity_goes_with_the_state(site: Site) -> None:
    """A cluster keeps its identity after a restart, and gets a new identity if its directory was deleted."""
    head = site.start()
    before = head.id, (head.directory / "join-token").read_text()
    with site.down():
        pass
    assert (head.id, (head.directory / "join-token").read_text()) == before
    with site.down():
        shutil.rmtree(head.directory)
    assert not {head.id, (head.directory / "join-token").read_text()} & set(before)


def test_g15_the_job_of_a_lost_head_fails(served: Site) -> None:
    """If a server is permanently lost, the other servers mark its job as failed."""
    served.drive(served.nodes[0], "mobula.util.list_named_actors()")
    served.nodes[0].kill()
    eventually(lambda: sum(node["Alive"] for node in mobula.nodes()) == 3)
    eventually(lambda: sorted(job.status for job in state.list_jobs()) == ["FAILED", "RUNNING"])


def test_g16_the_right_actors_stay(served: Site) -> None:
    """If a driver dies while the servers are down, only its detached actors are alive afterwards."""
    code = (
        "from scenarios.work import Counter\nboth = [Counter.options(name=kind, "
        "lifetime=kind).remote() for kind in ('detached', 'non_detached')]"
    )
    driver = served.drive(served.nodes[3], code + "\nmobula.get([actor.add.remote() for actor in both])")
    with served.down():
        kill(driver.pid)
    eventually(lambda: states() == {"detached": "ALIVE", "non_detached": "DEAD"})


def test_g17_a_group_is_removed_meanwhile(served: Site) -> None:
    """If a placement group is removed while the servers are down, its resources are released."""
    served.start_far()
    group = placement_group([{"far": 1}])
    assert group.wait(TIMEOUT_S)
    with served.down():
        remove_placement_group(group)
    assert placement_group([{"far": 1}]).wait(TIMEOUT_S)


def test_g18_a_job_ends_once(site: Site) -> None:
    """The end of a job is recorded once, even if every write is duplicated."""
    head = site.start("--fault=ApplyCommands:duplicate")
    for _ in range(3):
        mobula.shutdown()
        head.init()
    eventually(lambda: sorted(job.status for job in state.list_jobs()) == ["RUNNING", "SUCCEEDED", "SUCCEEDED"])
    assert "fault=duplicate" in head.log()


def test_g19_loads_are_known_again(served: Site) -> None:
    """After the servers restart, they know each node's total and free resources again.

    The test runs no autoscaler, and checks the resources that one would read.
    """
    served.start_far()
    counter = Counter.options(resources={"far": 0.25}).remote()
    get(counter.add.remote())
    with served.down():
        pass
    eventually(lambda: (mobula.cluster_resources().get("far"), mobula.available_resources().get("far")) == (1, 0.75))


def test_p02_restart_while_a_group_is_placed_again(served: Site) -> None:
    """A group that loses a node just before the servers restart gets another node."""
    served.start_far()
    group = placement_group([{"far": 1}])
    assert group.wait(TIMEOUT_S)
    served.far.kill()
    with served.down():
        pass
    far = served.start_far()
    assert get(call.options(scheduling_strategy=PlacementGroupSchedulingStrategy(group), **FAR).remote(here)) == far.id
