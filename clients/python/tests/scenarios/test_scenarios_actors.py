"""Actors that die, restart and lose their creators."""

from __future__ import annotations

import asyncio
import time
from itertools import pairwise
from typing import Any

import pytest

import mobula
from mobula import exceptions

from .rig import FAR, Site, ended, eventually, finish, get, kill
from .work import Counter, RunLog, call, hold, large

RESTARTABLE: dict[str, Any] = {"max_restarts": -1, "max_task_retries": -1}


def in_order(counts: list[int]) -> bool:
    """Says whether a counter has continued or restarted."""
    return all(after in (before + 1, 1) for before, after in pairwise(counts))


def test_a02_wrong_calls_stay_with_the_caller(one: Site) -> None:
    """A call with wrong arguments, or of an unknown method, fails at once and never reaches the actor."""
    counter = Counter.remote()
    with pytest.raises(TypeError):
        counter.add.remote(1)
    with pytest.raises(AttributeError):
        counter.subtract.remote()
    assert get(counter.add.remote()) == 1


def test_a06_calls_outlive_the_node(two: Site, runs: RunLog, gate: RunLog) -> None:
    """A detached actor's node dies while 100 calls are pending. The actor restarts on another node, and no call
    fails.
    """
    counter = Counter.options(name="counter", lifetime="detached", **FAR, **RESTARTABLE).remote()
    held = counter.call.remote(lambda: (runs.add(), gate.wait()))
    calls = [counter.add.remote() for _ in range(100)]
    runs.wait()
    two.replace_far()
    gate.add()
    assert get(held) and get(calls) == list(range(1, 101))


def test_a07_restart_without_a_call(one: Site, runs: RunLog) -> None:
    """An actor restarts even if nobody calls it, and gets its resources again."""
    counter = Counter.options(num_cpus=3, max_restarts=1).remote(starts=runs)
    kill(get(counter.pid.remote()))
    runs.wait(2)
    assert mobula.available_resources()["CPU"] == 1


def test_a08_a_caller_restarts(one: Site) -> None:
    """An actor accepts calls from the next incarnation of another actor."""
    callee = Counter.remote()
    caller = Counter.options(**RESTARTABLE).remote()
    for count in (1, 2, 3):
        assert get(caller.call.remote(lambda: get(callee.add.remote()))) == count
        kill(get(caller.pid.remote()))


def test_a09_many_actors_restart(two: Site) -> None:
    """18 actors lose their node five times. Each result is the previous result plus one, or the first result of a new
    incarnation.
    """
    calls = [(Counter.options(**FAR, **RESTARTABLE).remote(), []) for _ in range(18)]
    for _ in range(5):
        for counter, refs in calls:
            refs.extend(counter.add.remote() for _ in range(10))
        get(calls[0][1])
        two.replace_far()
    assert all(in_order(get(refs)) for _, refs in calls)


def test_a10_calls_of_the_dead_are_ready(one: Site, gate: RunLog) -> None:
    """`wait` returns the calls of a dead actor as ready, in the driver and in another actor."""
    counter = Counter.remote()
    pid = get(counter.pid.remote())
    refs = [counter.call.remote(gate.wait), counter.add.remote()]
    kill(pid)
    finish(*refs)
    get(Counter.remote().call.remote(lambda: finish(counter.add.remote())))
    with pytest.raises(exceptions.ActorDiedError):
        get(refs[1])


def test_a11_an_actor_outlives_its_creator(one: Site, runs: RunLog, gate: RunLog) -> None:
    """The process that created an actor dies while the constructor waits for an argument. The actor still starts."""
    creator = Counter.remote()
    made = get(creator.call.remote(lambda refs: Counter.remote(refs[0]), [hold.remote(runs, gate, 7)]))
    kill(get(creator.pid.remote()))
    gate.add()
    assert get(made.swap.remote(None)) == 7


def test_a12_an_actor_outlives_its_creators_node(two: Site, runs: RunLog, gate: RunLog) -> None:
    """The node of an actor's creator dies while the constructor waits for an argument. The actor still starts."""
    made = get(
        call.options(**FAR).remote(
            lambda refs: Counter.options(**RESTARTABLE).remote(refs[0]), [hold.remote(runs, gate, 7)]
        )
    )
    two.far.kill()
    gate.add()
    assert get(made.swap.remote(None)) == 7


def test_a14_only_unfinished_calls_are_repeated(one: Site, runs: RunLog, gate: RunLog) -> None:
    """If an async actor dies, only its unfinished calls run again."""

    @mobula.remote(**RESTARTABLE)
    class Async:
        async def slow(self) -> int:
            return await asyncio.to_thread(gate.wait)

        async def quick(self) -> int:
            return runs.add()

    actor = Async.remote()
    slow = actor.slow.remote()
    get(actor.quick.remote())
    kill(runs.wait())
    gate.add()
    get(slow)
    assert get(actor.quick.remote()) == 2


def test_a15_callbacks_may_call_the_dying(one: Site, gate: RunLog) -> None:
    """Callbacks that call an actor while it dies do not deadlock."""
    counter = Counter.remote()
    later = []
    pid = get(counter.pid.remote())
    for _ in range(50):
        counter.call.remote(gate.wait).future().add_done_callback(lambda _: later.append(counter.add.remote()))
    kill(pid)
    eventually(lambda: len(later) == 50)
    for ref in later:
        with pytest.raises(exceptions.RayActorError):
            get(ref)


def test_a16_calls_do_not_wait_for_a_stuck_restart(two: Site, runs: RunLog, gate: RunLog) -> None:
    """A call without retries fails when its actor's node dies, even if the actor cannot restart on another node."""
    counter = Counter.options(max_restarts=-1, **FAR).remote()
    ref = counter.call.remote(lambda: (runs.add(), gate.wait()))
    runs.wait()
    two.far.kill()
    with pytest.raises(exceptions.RayActorError):
        get(ref)


def test_a17_an_actor_is_restarted_to_reconstruct_its_results(two: Site) -> None:
    """An actor that exited when its last handle was dropped is restarted if its results are lost."""
    counter = Counter.options(**FAR, **RESTARTABLE).remote()
    refs = [counter.call.remote(large, i) for i in range(2)]
    pid = get(counter.pid.remote())
    del counter
    eventually(lambda: ended(pid))
    two.replace_far()
    assert get(refs) == [large(0), large(1)]


def test_a18_orderly_ends_are_silent(one: Site, capfd: pytest.CaptureFixture[str]) -> None:
    """The driver sees no error when an actor is dropped or is asked to exit."""
    dropped = Counter.remote()
    asked = Counter.remote()
    pids = get([dropped.pid.remote(), asked.pid.remote()])
    asked.__ray_terminate__.remote()
    del dropped
    eventually(lambda: all(map(ended, pids)))
    mobula.shutdown()
    assert capfd.readouterr().err == ""


def test_a20_calls_under_kills(two: Site) -> None:
    """16 actors get 300 calls each while their nodes are killed, and no call hangs."""
    counters = [Counter.options(**FAR, **RESTARTABLE).remote() for _ in range(16)]
    refs = [counter.call.remote(lambda n: time.sleep(0.002) or n, i) for i in range(300) for counter in counters]
    for reached in (1000, 3000):
        get(refs[reached])
        two.replace_far()
    assert get(refs) == [i for i in range(300) for _ in counters]
