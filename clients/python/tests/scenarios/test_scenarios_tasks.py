"""Tasks that fail, are retried and are cancelled."""

from __future__ import annotations

import os
import signal
from typing import Any

import pytest

import mobula
from mobula import exceptions
from mobula.util import placement_group, remove_placement_group, state
from mobula.util.scheduling_strategies import PlacementGroupSchedulingStrategy

from .rig import FAR, Site, ended, eventually, finish, get, kill
from .work import Counter, RunLog, call, hold


def crash(runs: RunLog, times: int) -> int:
    if runs.add() <= times:
        os._exit(1)
    return runs.count()


def test_t06_a_crash_uses_a_retry(one: Site, runs: RunLog) -> None:
    """A task that crashes once succeeds with one retry, and fails with none."""
    assert get(call.options(max_retries=1).remote(crash, runs, 1)) == 2
    with pytest.raises(exceptions.WorkerCrashedError):
        get(call.options(max_retries=0).remote(crash, runs, 3))


def test_t07_errors_are_retried_on_request(one: Site, runs: RunLog) -> None:
    """A task's exception is retried only with `retry_exceptions`, and the call's option overrides the function's."""

    @mobula.remote(retry_exceptions=True, max_retries=2, retry_delay=0)
    def fail() -> None:
        raise KeyError(runs.add())

    for task, total in ((fail, 3), (fail.options(retry_exceptions=False), 4)):
        with pytest.raises(KeyError):
            get(task.remote())
        assert runs.count() == total


def test_t08_retries_are_counted_exactly(one: Site, runs: RunLog) -> None:
    """A task runs at most `max_retries` + 1 times: with the default, with the option, and when a task submits it."""
    for options, total in (({}, 4), ({"max_retries": 1}, 6)):
        with pytest.raises(exceptions.WorkerCrashedError):
            get(call.options(**options).remote(crash, runs, 99))
        assert runs.count() == total
    with pytest.raises(exceptions.WorkerCrashedError):
        get(call.remote(lambda: get(call.options(max_retries=2).remote(crash, runs, 99))))
    assert runs.count() == 9


def test_t10_chains_outlive_their_nodes(two: Site, runs: RunLog, gate: RunLog) -> None:
    """A chain of 1,000 tasks and the sum of its results are correct, although nodes are stopped and killed while it
    runs.
    """

    def step(n: int) -> int:
        if n % 400 == 399:
            runs.add()
            gate.wait(n // 400 + 1)
        return n + 1

    links = [mobula.put(0)]
    for _ in range(1000):
        links.append(call.options(**FAR).remote(step, links[-1]))
    total = call.remote(lambda *numbers: sum(numbers), *links)
    for arrival, how in ((1, signal.SIGTERM), (3, signal.SIGKILL)):
        runs.wait(arrival)
        two.far.stop(how)
        two.start_far()
        gate.add()
    assert get(total) == 500_500


def test_t11_attempts_are_listed(one: Site, runs: RunLog, gate: RunLog) -> None:
    """A task that was killed three times is listed as finished, with its last attempt and process.

    A task has one row, and its failed attempts appear only as exited workers.
    """
    ref = hold.remote(runs, gate)
    for attempt in (1, 2, 3):
        kill(runs.wait(attempt))
    gate.add()
    get(ref)
    assert [(t.state, t.attempt_number, t.worker_pid) for t in state.list_tasks()] == [("FINISHED", 3, runs.wait(4))]
    assert {w.pid for w in state.list_workers() if not w.is_alive} >= set(runs.pids()[:3])


def test_t13_nested_waits_do_not_deadlock(one: Site) -> None:
    """Nested tasks that wait for their children all finish, although there are ten times as many as CPUs.

    The driver gets no warning about the number of workers.
    """

    def descend(n: int) -> int:
        return n and 1 + get(call.remote(descend, n - 1))

    assert descend(40) == 40


def test_t14_definitions_leave_nothing(one: Site) -> None:
    """The same function may be defined hundreds of times.

    There is no warning, because the node forgets a definition after its last use.
    """
    for i in range(300):
        assert get(mobula.remote(lambda n=i: n).remote()) == i
    eventually(lambda: one.nodes[0].status()["objects"] < 30)


def test_t15_large_closures_are_warned_of(one: Site) -> None:
    """A function that has captured a huge value runs, with a warning."""
    huge = bytes(20 << 20)
    with pytest.warns(UserWarning, match="large"):
        assert get(mobula.remote(lambda: len(huge)).remote()) == len(huge)


def test_t17_each_attempt_reaches_the_actor(one: Site, runs: RunLog) -> None:
    """A task that calls an actor and then dies is retried, and the actor receives the calls of both attempts."""
    counter = Counter.remote()
    assert get(call.remote(lambda: (get(counter.add.remote()), crash(runs, 1)))) == (2, 2)


def test_c01_cancellation_goes_down_a_chain(one: Site, runs: RunLog, gate: RunLog) -> None:
    """Tasks that depend on a cancelled task fail, and the tasks that it depends on continue."""
    first = hold.remote(runs, gate, -1)
    middle = call.remote(abs, first)
    dependents = [call.remote(abs, middle) for _ in range(3)]
    mobula.cancel(middle)
    for ref in (middle, *dependents):
        with pytest.raises(exceptions.TaskCancelledError):
            get(ref)
    gate.add()
    assert get(first) == -1


def test_c02_cancellation_with_one_cpu(site: Site, runs: RunLog, gate: RunLog) -> None:
    """With one CPU, a running task and a queued task are cancelled, and the next queued task runs."""
    site.start("--cpus=1").init()
    running = hold.remote(runs, gate)
    queued = hold.remote(runs, gate)
    other = call.remote(abs, -1)
    runs.wait()
    for ref in (queued, running):
        mobula.cancel(ref)
    for ref in (queued, running):
        with pytest.raises(exceptions.TaskCancelledError):
            get(ref)
    assert get(other) == 1


def test_c04_anybody_may_cancel(two: Site, runs: RunLog, gate: RunLog) -> None:
    """A task on another node cancels a task that it did not submit."""
    ref = hold.remote(runs, gate)
    runs.wait()
    get(call.options(**FAR).remote(lambda refs: mobula.cancel(refs[0]), [ref]))
    with pytest.raises(exceptions.TaskCancelledError):
        get(ref)


def test_c05_force_ends_the_process(two: Site, runs: RunLog, gate: RunLog) -> None:
    """A forced cancellation that is sent twice to another node kills the task's process."""
    ref = hold.options(**FAR).remote(runs, gate)
    pid = runs.wait()
    for _ in range(2):
        mobula.cancel(ref, force=True)
    with pytest.raises((exceptions.TaskCancelledError, exceptions.WorkerCrashedError)):
        get(ref)
    eventually(lambda: ended(pid))
    assert runs.count() == 1


def exit_of(pid: int) -> Any:
    eventually(lambda: any(w.pid == pid and w.exit_type for w in state.list_workers()))
    return next(w for w in state.list_workers() if w.pid == pid)


def test_e01_crashes_say_how(one: Site) -> None:
    """A worker that was killed, or that exited with a status, is listed with that cause.

    An exit with a status is listed as `USER_ERROR`.
    """
    killed = Counter.remote()
    exits = Counter.remote()
    pids = get([killed.pid.remote(), exits.pid.remote()])
    kill(pids[0])
    finish(exits.call.remote(os._exit, 4))
    assert [exit_of(pid).exit_type for pid in pids] == ["SYSTEM_ERROR", "USER_ERROR"]
    assert "kill" in exit_of(pids[0]).exit_detail.lower() and " 4" in exit_of(pids[1]).exit_detail


def test_e02_intended_ends_say_which(one: Site) -> None:
    """An actor that exits, an actor that is killed and an actor that loses its last handle each have a different cause
    of death.
    """
    exits = Counter.remote()
    killed = Counter.remote()
    dropped = Counter.remote()
    get([exits.pid.remote(), killed.pid.remote(), dropped.pid.remote()])
    finish(exits.__ray_terminate__.remote())
    mobula.kill(killed)
    del dropped
    eventually(lambda: all(a.state == "DEAD" for a in state.list_actors()))
    causes = [str(a.death_cause) for a in state.list_actors()]
    assert [sum(word in cause for cause in causes) for word in ("itself", "killed", "handle")] == [1, 1, 1], causes


def test_e03_ends_by_the_system_say_why(one: Site) -> None:
    """An actor whose placement group is removed, and an actor whose constructor fails, are listed with those causes."""
    group = placement_group([{"CPU": 1}])
    placed = Counter.options(num_cpus=1, scheduling_strategy=PlacementGroupSchedulingStrategy(group)).remote()
    get(placed.pid.remote())
    remove_placement_group(group)
    finish(Counter.remote(starts="no run log").pid.remote())
    eventually(lambda: all(a.state == "DEAD" for a in state.list_actors()))
    causes = [str(a.death_cause) for a in state.list_actors()]
    assert [sum(word in cause for cause in causes) for word in ("placement group", "has no attribute")] == [1, 1], (
        causes
    )


def test_e04_times_are_set_once(two: Site) -> None:
    """Workers and nodes keep their start time, and get an end time when they exit."""
    actor = Counter.remote()
    pid = get(actor.pid.remote())
    worker = next(w for w in state.list_workers() if w.pid == pid)
    node = state.get_node(two.far.id)
    assert not worker.end_time_ms and not node.end_time_ms
    kill(pid)
    two.far.stop()
    for before, after in ((worker, exit_of(pid)), (node, state.get_node(two.far.id))):
        assert 0 < before.start_time_ms == after.start_time_ms <= after.end_time_ms
