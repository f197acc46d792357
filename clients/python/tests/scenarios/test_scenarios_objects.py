"""What keeps an object alive, and what happens when there is no room for it."""

from __future__ import annotations

import os
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import cloudpickle
import pytest

import mobula
from mobula import exceptions
from mobula.util import state

from .rig import FAR, STORE_BYTES, Node, Site, eventually, finish, get, kill
from .work import LARGE, Counter, RunLog, call, hold, large, make


def emptied(*nodes: Node) -> None:
    eventually(lambda: not any(node.stored() for node in nodes))


def press() -> None:
    """Has twice as much alive as a store holds."""
    refs = [mobula.put(bytes(STORE_BYTES // 8)) for _ in range(16)]
    finish(*refs)


def test_o03_pressure_evicts_nothing_that_is_held(one: Site, runs: RunLog, gate: RunLog) -> None:
    """A full store loses neither a referenced object nor the argument of a waiting task."""
    held = mobula.put(large(1))
    waiting = call.remote(lambda value, _: value[0], mobula.put(large(2)), hold.remote(runs, gate))
    press()
    gate.add()
    assert get([held, waiting]) == [large(1), 2]


def test_o04_a_pickled_ref_holds(one: Site) -> None:
    """A ref that a program has pickled itself keeps its object alive."""
    text = cloudpickle.dumps(mobula.put(large()))
    press()
    assert get(cloudpickle.loads(text)) == large()


def test_o05_a_captured_ref_holds(one: Site) -> None:
    """A ref that a function has captured keeps its object alive."""
    ref = mobula.put(large(1))
    task = mobula.remote(lambda: get(ref)[0])
    assert get(task.remote()) == 1
    ref = None
    press()
    assert get(task.remote()) == 1


def test_o06_a_nested_ref_is_held_for_its_task(one: Site, runs: RunLog, gate: RunLog) -> None:
    """A ref inside an argument keeps its object through a retry, and releases it when the task has finally failed."""

    def use(refs: list[Any]) -> None:
        assert get(refs[0]) == large()
        runs.add()
        gate.wait()

    ref = call.options(max_retries=1).remote(use, [mobula.put(large())])
    for attempt in (1, 2):
        kill(runs.wait(attempt))
    finish(ref)
    emptied(*one.nodes)


def test_o07_a_ref_is_handed_down(two: Site, gate: RunLog) -> None:
    """An object whose ref is passed down through five tasks lives until the last task has finished."""

    def hand(refs: list[Any], depth: int) -> Any:
        return call.options(**FAR).remote(hand, refs, depth - 1) if depth else gate.wait() and get(refs[0])[0]

    ref = hand([mobula.put(large(7))], 5)
    for _ in range(4):
        ref = get(ref)
    gate.add()
    assert get(ref) == 7
    emptied(*two.nodes)


def test_o08_an_actor_keeps_a_ref(one: Site) -> None:
    """An object that an actor refers to lives until the actor drops the ref or dies."""
    keeper = Counter.remote([mobula.put(large(1))] * 2)
    assert get(get(keeper.swap.remote([mobula.put(large(2))]))) == [large(1)] * 2
    eventually(lambda: one.nodes[0].stored() == 1)
    kill(get(keeper.pid.remote()))
    emptied(*one.nodes)


def test_o11_a_ref_is_returned_upwards(one: Site) -> None:
    """A ref that was returned through five tasks resolves after the process that put it was killed."""
    creator = Counter.remote()

    def fetch(depth: int) -> Any:
        return get(call.remote(fetch, depth - 1) if depth else creator.call.remote(lambda: mobula.put(large())))

    ref = fetch(5)
    kill(get(creator.pid.remote()))
    assert get(ref) == large()


def test_o12_the_middleman_dies(two: Site) -> None:
    """A process dies while it passes a ref on, and the receiver still gets the value."""
    keeper = Counter.options(**FAR).remote()
    finish(
        call.options(max_retries=0).remote(
            lambda refs: (get(keeper.swap.remote(refs)), os._exit(1)), [mobula.put(large())]
        )
    )
    assert get(get(keeper.swap.remote(None))) == [large()]


def test_o13_stores_become_empty(two: Site) -> None:
    """The store is empty when all holders are gone, whether a ref was dropped, an actor was killed or a node died."""
    head = two.nodes[0]
    ref = mobula.put(large())
    near = Counter.remote([mobula.put(large())])
    far = Counter.options(**FAR).remote([mobula.put(large())])
    get([near.pid.remote(), far.pid.remote()])
    assert head.stored() == 3
    del ref
    mobula.kill(near)
    two.far.kill()
    eventually(lambda: head.status()["store"]["object_bytes"] == 0)


def test_o14_replies_are_lost(two: Site, runs: RunLog, gate: RunLog) -> None:
    """A task that returns a borrowed ref loses its node three times before it can answer. The ref still resolves."""
    ref = hold.options(**FAR).remote(runs, gate, [mobula.put(large())])
    for attempt in (1, 2, 3):
        runs.wait(attempt)
        two.replace_far()
    gate.add()
    assert get(get(ref)) == [large()]


def test_o15_all_copies_go(two: Site) -> None:
    """All copies of an object are freed with its last ref, even if a node that had a copy has died."""
    ref = mobula.put(large())
    get(call.options(**FAR).remote(len, ref))
    two.replace_far()
    get(call.options(**FAR).remote(len, ref))
    del ref
    emptied(two.nodes[0], two.far)


def test_o16_a_freed_object_is_lost(one: Site) -> None:
    """Using a freed object raises `ObjectLostError`, in `get` and in a task.

    The test drops the last ref and uses the object's id, because neither Mobula nor Ray 2.60 has `free`.
    """
    known = mobula.put(large()).binary()
    eventually(lambda: known.hex() not in [o.object_id for o in state.list_objects()])
    ref = mobula.ObjectRef(known)
    for use in (ref, call.remote(len, ref)):
        with pytest.raises(exceptions.ObjectFreedError):
            get(use)


def test_o17_a_loss_names_the_call(two: Site, runs: RunLog) -> None:
    """The error of an object that cannot be reconstructed names its call site."""
    ref = make.options(max_retries=0, **FAR).remote(runs)
    finish(ref)
    two.far.kill()
    with pytest.raises(exceptions.ObjectLostError) as lost:
        get(ref)
    assert os.path.basename(__file__) in str(lost.value)


def test_o19_a_result_larger_than_the_store(site: Site) -> None:
    """A result that is larger than the store is an error, and its actor stays alive."""
    site.start("--spill-bytes=0").init()
    counter = Counter.remote()
    with pytest.raises(exceptions.ObjectStoreFullError):
        get(counter.call.remote(bytes, 2 * STORE_BYTES))
    assert get(counter.add.remote()) == 1


def test_o20_writers_take_turns(one: Site) -> None:
    """Five actors each return a value of half the store's size, and all finish."""
    refs = [Counter.remote().call.remote(bytes, STORE_BYTES // 2) for _ in range(5)]
    assert [len(get(ref)) for ref in refs] == [STORE_BYTES // 2] * 5


def test_m04_lack_of_memory_is_listed(site: Site, gate: RunLog, monkeypatch: pytest.MonkeyPatch) -> None:
    """The list of tasks shows that a task was killed for lack of memory."""
    monkeypatch.setenv("MOBULA_MEMORY_THRESHOLD", "0.00001")
    site.start().init()
    finish(call.options(max_retries=0).remote(gate.wait))
    assert ["short of memory" in task.error_message for task in state.list_tasks()] == [True]


def test_m08_spilled_values_travel(two: Site) -> None:
    """Several threads at once read values that another node has spilled to disk."""
    refs = [call.options(**FAR).remote(lambda i: large(i) * 40, i) for i in range(24)]
    finish(*refs)
    assert two.far.status()["store"]["disk_bytes"] > 0
    with ThreadPoolExecutor(4) as threads:
        assert all(threads.map(lambda i: get(refs[i]) == large(i) * 40, range(24)))


def test_m09_no_thrashing(one: Site) -> None:
    """Repeatedly reading values of three times the store's size spills no byte twice."""
    refs = [mobula.put(large(i) * 40) for i in range(24)]
    for _ in range(3):
        assert [get(ref)[0] for ref in refs] == list(range(24))
    assert 0 < one.nodes[0].status()["store"]["spilled_bytes"] <= 24 * 41 * LARGE


def test_m12_a_full_disk_is_an_error(site: Site) -> None:
    """If the store and the disk are full, puts, results and arguments fail. The actor survives, and they work again
    when there is room.
    """
    site.start("--spill-bytes=1MiB").init()
    counter = Counter.remote()
    size = STORE_BYTES * 2 // 3
    kept = mobula.put(bytes(size))
    writers = (
        lambda: mobula.put(bytes(size)),
        lambda: counter.call.remote(bytes, size),
        lambda: call.remote(len, bytes(size)),
    )
    for write in writers:
        with pytest.raises((exceptions.OutOfDiskError, exceptions.ObjectStoreFullError), match="disk"):
            get(write())
    del kept
    assert all(get(write()) for write in writers)
