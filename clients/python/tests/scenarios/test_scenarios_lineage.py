"""Lineage reconstruction of results and streams that are lost with a node."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

import mobula
from mobula import exceptions
from mobula.util import state

from .rig import FAR, Site, eventually, finish, get
from .work import LARGE, Counter, RunLog, call, large, make


def lose(site: Site, *refs: Any) -> None:
    """Kills the node that has made results, before anybody has fetched them."""
    finish(*refs)
    site.replace_far()


def first_byte(ref: Any) -> int:
    """Reads a value where it lies."""
    return get(call.options(**FAR).remote(lambda value: value[0], ref))


def test_r01_a_copy_avoids_reconstruction(two: Site, runs: RunLog) -> None:
    """A result that has a copy on another node is not reconstructed."""
    ref = make.options(**FAR).remote(runs)
    get(call.options(num_cpus=2).remote(len, ref))
    lose(two, ref)
    assert (first_byte(ref), runs.count()) == (1, 1)


def test_r02_only_the_lost_step_runs(two: Site, runs: RunLog) -> None:
    """If a lost result's argument still exists, only the lost task runs again."""
    ref = make.options(**FAR).remote(runs, make.options(num_cpus=2).remote(runs))
    lose(two, ref)
    assert (get(ref), runs.count()) == (large(2), 3)


def test_r03_losses_use_retries(two: Site, runs: RunLog) -> None:
    """With one retry, a result survives one loss. A second loss is an error that names the reason."""
    ref = make.options(max_retries=1, **FAR).remote(runs)
    lose(two, ref)
    assert first_byte(ref) == 1
    lose(two, ref)
    with pytest.raises(exceptions.ObjectReconstructionFailedMaxAttemptsExceededError):
        get(ref)


def test_r04_puts_have_no_lineage(two: Site, runs: RunLog) -> None:
    """A result is reconstructed from a value that was put. A value that was put on the lost node is lost."""
    result = make.options(**FAR).remote(runs, mobula.put(large(4)))
    put = get(call.options(**FAR).remote(lambda: mobula.put(large())))
    lose(two, result)
    assert get(result) == large(5)
    with pytest.raises(exceptions.ObjectLostError):
        get(put)


def test_r05_method_results_are_reconstructed(two: Site) -> None:
    """The result of a call with retries survives ten losses of its actor's node."""
    counter = Counter.options(max_restarts=-1, max_task_retries=-1, **FAR).remote()
    ref = counter.call.remote(large, 3)
    for _ in range(10):
        lose(two, ref)
        assert (first_byte(ref), get(counter.add.remote())) == (3, 1)


def test_r06_calls_without_retries_are_not(two: Site, runs: RunLog) -> None:
    """The result of a call without retries is lost, and its actor keeps working."""
    counter = Counter.options(max_restarts=1, **FAR).remote(starts=runs)
    ref = counter.call.remote(large)
    lose(two, ref)
    with pytest.raises(exceptions.ObjectLostError):
        get(ref)
    assert get(counter.add.options(max_task_retries=-1).remote()) == 1


def test_r07_arguments_of_constructors(two: Site, runs: RunLog) -> None:
    """The lost argument of a constructor is reconstructed. If that is impossible, the actor's death says so."""
    restartable = Counter.options(max_restarts=1, max_task_retries=1, **FAR)
    lives, dies = (restartable.remote(make.options(max_retries=retries, **FAR).remote(runs)) for retries in (1, 0))
    lose(two, lives.pid.remote(), dies.pid.remote())
    assert get(lives.swap.remote(None)) == large(1)
    with pytest.raises(exceptions.RayActorError, match="argument"):
        get(dies.pid.remote())


def test_r08_dependents_share_a_run(two: Site, runs: RunLog) -> None:
    """Four results that share one argument survive two losses, and the argument's task runs once for each loss."""
    source = make.options(**FAR).remote(runs)
    refs = [make.options(**FAR).remote(runs, source) for _ in range(4)]
    for total in (10, 15):
        lose(two, *refs)
        assert ([first_byte(ref) for ref in refs], runs.count()) == ([2] * 4, total)


def test_r09_a_chain_is_reconstructed(two: Site, runs: RunLog) -> None:
    """A chain of 20 tasks is reconstructed from its root."""
    ref = b"\0"
    for _ in range(20):
        ref = make.options(**FAR).remote(runs, ref)
    lose(two, ref)
    assert (get(ref), runs.count()) == (large(20), 40)


def test_r10_a_thousand_results(two: Site) -> None:
    """1,000 results, which are three times the size of a store, survive three losses."""
    far = call.options(num_cpus=1, resources=FAR["resources"])
    refs = [far.remote(large, i % 256) for i in range(1000)]
    for _ in range(3):
        lose(two, *refs)
        assert get([far.remote(lambda value: value[0], ref) for ref in refs]) == [i % 256 for i in range(1000)]


def test_r11_the_reconstructed_result_differs(two: Site, runs: RunLog) -> None:
    """A reconstruction returns a small value in place of a large one, and its dependents finish."""
    ref = call.options(**FAR).remote(lambda: large() if runs.add() == 1 else b"\7")
    lose(two, ref)
    assert first_byte(ref) == 7


def test_r12_a_slow_reconstruction(two: Site, runs: RunLog, gate: RunLog) -> None:
    """A reconstruction that is still running when the node is declared dead is not started again."""
    ref = call.options(**FAR).remote(lambda: (runs.add() == 1 or gate.wait()) and large())
    lost = two.far
    lose(two, ref)
    readers = [call.remote(len, ref) for _ in range(5)]
    eventually(lambda: state.get_node(lost.id).state == "DEAD")
    gate.add()
    assert (get(readers), runs.count()) == ([LARGE] * 5, 2)


def test_r14_one_run_for_all_results(two: Site, runs: RunLog) -> None:
    """One run reconstructs both lost results of a task."""
    refs = call.options(num_returns=2, **FAR).remote(lambda: runs.add() and (large(1), large(2)))
    lose(two, *refs)
    assert (get(list(refs)), runs.count()) == ([large(1), large(2)], 2)


def test_r15_nested_and_spilled(two: Site) -> None:
    """Results that were spilled on the lost node are reconstructed, also for tasks that put values and call other
    tasks.
    """
    refs = [
        call.options(**FAR).remote(lambda i: get(call.remote(bytes, mobula.put(large(i)))) * 40, i) for i in range(12)
    ]
    finish(*refs)
    assert two.far.status()["store"]["disk_bytes"] > 0
    lose(two, *refs)
    assert all(get(ref) == large(i) * 40 for i, ref in enumerate(refs))


def test_r16_a_dropped_argument(two: Site, runs: RunLog) -> None:
    """A result is reconstructed although the program has released its argument.

    Objects cannot be freed explicitly, so the lineage keeps the arguments that it needs.
    """
    argument = make.options(**FAR).remote(runs)
    ref = make.options(**FAR).remote(runs, argument)
    finish(ref)
    del argument
    lose(two, ref)
    assert get(ref) == large(2)


def test_r17_reconstructions_are_listed(two: Site, runs: RunLog, gate: RunLog) -> None:
    """The list of tasks shows a reconstruction as running."""
    ref = call.options(**FAR).remote(lambda: (runs.add() == 1 or gate.wait()) and large())
    finish(ref)
    two.far.stop()  # so that all nodes that are listed answer
    two.start_far()
    runs.wait(2)
    assert "RUNNING" in [task.state for task in state.list_tasks()]


@mobula.remote(**FAR)
def items(runs: RunLog, gate: RunLog, fails: bool = False) -> Iterator[bytes]:
    """Yields three items, and three more when the gate opens."""
    yield from map(large, range(3))
    if runs.add() > 1 and fails:
        raise KeyError("the second run")
    gate.wait()
    yield from map(large, range(3, 6))


def test_s01_a_stream_outlives_its_node(two: Site, runs: RunLog, gate: RunLog) -> None:
    """A partly read stream loses its node twice, and all its items are correct."""
    stream = items.options(max_retries=2).remote(runs, gate)
    assert get(next(stream)) == large(0)
    for attempt in (1, 2):
        runs.wait(attempt)
        two.replace_far()
    gate.add()
    assert [get(ref)[0] for ref in stream] == [1, 2, 3, 4, 5]


def test_s02_the_reconstruction_fails(two: Site, runs: RunLog, gate: RunLog) -> None:
    """If the reconstruction of a stream fails at the fourth item, the reader gets three items and then the error."""
    stream = items.remote(runs, gate, fails=True)
    runs.wait()
    two.replace_far()
    assert [get(next(stream))[0] for _ in range(3)] == [0, 1, 2]
    with pytest.raises(KeyError):
        get(next(stream))


def test_s04_dropped_streams_leave_nothing(one: Site) -> None:
    """A dropped stream leaves no object behind, whether it comes from a plain, a threaded or an async actor."""

    @mobula.remote
    class Plain:
        def items(self) -> Iterator[bytes]:
            yield from map(large, range(10))

    @mobula.remote
    class Async:
        async def items(self) -> Any:
            for i in range(10):
                yield large(i)

    for actor in (Plain.remote(), Plain.options(max_concurrency=2).remote(), Async.remote()):
        assert get(next(actor.items.remote())) == large(0)
        eventually(lambda: not any(one.nodes[0].status()["tasks"].values()) and not one.nodes[0].stored())


def test_s05_items_outlive_their_stream(two: Site, runs: RunLog, gate: RunLog) -> None:
    """Items are reconstructed after their stream has ended and was dropped."""
    gate.add()
    refs = list(items.remote(runs, gate))
    lose(two, *refs)
    assert [get(ref)[0] for ref in refs] == list(range(6))
