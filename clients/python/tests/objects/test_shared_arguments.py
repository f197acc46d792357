"""Pending calls share the object of an equal large argument, and no program can tell except by its speed."""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from support.eventually import SECONDS, eventually

import mobula
from mobula._calls import arguments
from mobula._session import session as session_module
from mobula._session.process import process
from mobula._session.store import store
from mobula._values import pack
from mobula.exceptions import TaskCancelledError
from mobula.util.state import list_objects

SIZE = 1 << 20
STORE = 32 << 20
UNSAMPLED = 1001
"""A position that the fingerprint does not read."""


@mobula.remote(num_cpus=0)
def await_file(path: str) -> None:
    deadline = time.monotonic() + SECONDS
    while not os.path.exists(path):
        assert time.monotonic() < deadline, "the test has not created the file"
        time.sleep(0.01)


@mobula.remote
def apply(_gate: None, function: Callable[..., Any], *values: Any, **named: Any) -> Any:
    return function(*values, *named.values())


@mobula.remote(num_cpus=0)
class Keeper:
    def __init__(self, _gate: None = None, value: Any = None) -> None:
        self.value = value

    def total(self, _gate: None = None, value: Any = None) -> int:
        return int(np.sum(self.value if value is None else value))


class Gate:
    """Keeps the calls that take `ref` pending until `open`."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self.ref = await_file.remote(str(path))

    def open(self) -> None:
        self._path.touch()

    def total(self, value: Any) -> Any:
        return apply.remote(self.ref, np.sum, value)

    def results(self, refs: Any) -> Any:
        self.open()
        return mobula.get(refs, timeout=SECONDS)


@pytest.fixture(scope="module", autouse=True)
def _session(binary: str) -> Iterator[None]:
    mobula.init(num_cpus=1, object_store_memory=STORE, log_to_driver=False)
    yield
    mobula.shutdown()


@pytest.fixture
def gate(tmp_path: Path) -> Iterator[Gate]:
    await_stored(0)
    made = Gate(tmp_path / "open")
    yield made
    made.open()


def ones() -> Any:
    return np.ones(SIZE, np.uint8)


def stored() -> int:
    return sum(o.object_size >= SIZE for o in list_objects(limit=1000))


def await_stored(count: int) -> None:
    eventually(lambda: stored() == count, f"that the node has {count} large objects")


def copies_of_one_value() -> int:
    """A remote driver starts to compare when it has seen a value twice."""
    return 2 if process.session.gateway else 1


def test_tasks_methods_and_constructors_share_one_object(gate: Gate) -> None:
    keeper = Keeper.remote()
    made = [Keeper.remote(gate.ref, ones()) for _ in range(2)]
    refs = [gate.total(ones()) for _ in range(2)]
    refs += [apply.remote(gate.ref, np.sum, named=ones()), keeper.total.remote(gate.ref, ones())]
    assert stored() == copies_of_one_value()
    assert gate.results([*refs, *(actor.total.remote() for actor in made)]) == [SIZE] * 6


def test_several_arguments_are_shared_in_any_order(gate: Gate) -> None:
    refs = [gate.total(ones() * (i % 3)) for i in range(12)]
    assert stored() == 3 * copies_of_one_value()
    assert gate.results(refs) == [SIZE * (i % 3) for i in range(12)]


@pytest.mark.parametrize("position", [0, UNSAMPLED, SIZE - 1])
def test_a_call_gets_the_array_as_it_was_at_the_call(gate: Gate, position: int) -> None:
    array = ones()
    refs = [gate.total(array) for _ in range(3)]
    array[position] = 2
    refs.append(gate.total(array))
    array[position] = 1
    refs.append(gate.total(array))
    assert gate.results(refs) == [SIZE] * 3 + [SIZE + 1, SIZE]


def test_equal_buffers_with_another_type_are_not_shared(gate: Gate, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(arguments, "_fingerprint", lambda packed: 0)
    array = np.full(SIZE, 255, np.uint8)
    refs = [gate.total(value) for value in (array, array, array.view(np.int8), array[:-1])]
    assert gate.results(refs) == [255 * SIZE, 255 * SIZE, -SIZE, 255 * (SIZE - 1)]


def test_different_arguments_are_not_compared(gate: Gate, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(store, "equals_stored")
    monkeypatch.delattr(arguments, "_equals_copy")
    assert gate.results([gate.total(ones() * i) for i in range(4)]) == [SIZE * i for i in range(4)]


def test_no_call_sees_the_changes_of_another(gate: Gate) -> None:
    def change(first: bytearray, second: bytearray) -> tuple[int, int]:
        first[0] += 1
        return first[0], second[0]

    refs = [apply.remote(gate.ref, change, bytearray(SIZE), bytearray(SIZE)) for _ in range(3)]
    assert stored() == copies_of_one_value()
    assert gate.results(refs) == [(1, 0)] * 3


def test_refs_and_handles_in_an_argument_are_compared_and_stay_alive(gate: Gate) -> None:
    def read(value: tuple[Any, Any, Any]) -> list[int]:
        return mobula.get([value[1], value[2].total.remote()])

    first, second = mobula.put(1), mobula.put(2)
    keeper = Keeper.remote(None, 7)
    refs = [apply.remote(gate.ref, read, (ones(), ref, keeper)) for ref in (first, first, first, second)]
    del first, second, keeper
    assert stored() == copies_of_one_value() + 1
    assert gate.results(refs) == [[1, 7]] * 3 + [[2, 7]]


@pytest.mark.parametrize("returns", [0, 1, 2, "streaming"])
def test_the_object_is_freed_when_its_calls_have_finished(gate: Gate, returns: Any) -> None:
    def items(_gate: None, value: Any) -> Iterator[int]:
        yield 1

    def fixed(_gate: None, value: Any) -> Any:
        return (1, 2) if returns else None

    function = mobula.remote(num_returns=returns)(items if returns == "streaming" else fixed)
    results = [function.remote(gate.ref, ones()) for _ in range(3)]
    assert stored() == copies_of_one_value()
    gate.open()
    await_stored(0)
    del results


def test_the_object_is_released_although_the_program_never_waits(gate: Gate) -> None:
    gate.total(ones())
    gate.open()
    eventually(lambda: not process.session.stored_arguments._stored, "the release of the argument")


def test_a_cancelled_call_leaves_the_object_to_the_others(gate: Gate) -> None:
    *cancelled, last = [gate.total(ones()) for _ in range(3)]
    alone = gate.total(ones() * 2)
    for ref in (*cancelled, alone):
        mobula.cancel(ref)
        with pytest.raises(TaskCancelledError):
            mobula.get(ref, timeout=SECONDS)
    await_stored(1)
    assert gate.results([last, gate.total(ones())]) == [SIZE] * 2


def test_a_call_that_is_not_submitted_keeps_nothing(gate: Gate) -> None:
    mobula.get(apply.remote(None, np.sum, ones()))  # The next call stores its first argument before it fails.
    with pytest.raises(TypeError):
        apply.remote(gate.ref, np.sum, ones(), (i for i in range(1)))
    await_stored(0)


def test_only_the_newest_calls_keep_their_arguments(gate: Gate, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(session_module, "_SHARING_CALLS", 2)
    refs = [gate.total(ones() * i) for i in (0, 0, 1, 2, 0)]
    assert stored() == copies_of_one_value() + 3
    assert gate.results(refs) == [0, 0, SIZE, 2 * SIZE, 0]


def test_threads_get_their_own_values(gate: Gate) -> None:
    def submit(thread: int) -> None:
        array = ones()
        for i in range(15):
            array[UNSAMPLED] = (thread + i) % 3
            refs = [apply.remote(None, lambda a: int(a[UNSAMPLED]), array) for _ in range(2)]
            assert mobula.get(refs, timeout=SECONDS) == [(thread + i) % 3] * 2

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(submit, range(4)))
    await_stored(0)


@pytest.mark.needs("local driver")
def test_a_block_that_was_freed_and_written_again_is_not_mistaken_for_its_old_value(gate: Gate) -> None:
    client = process.session.payloads.shared()
    old, new = pack(ones()), pack(ones() * 2)
    comparisons: list[Any] = []
    kept = mobula.put(ones())  # The segment must not become empty.
    place = client.write(old, comparisons)
    (equals,) = comparisons
    assert equals(old)
    assert not equals(new)
    client.discard(place)  # The client does the same when the node has spilled the value.
    again = client.write(new)
    try:
        assert not equals(new)
        assert not equals(old)
    finally:
        client.discard(again)
    del kept


def test_pending_arguments_may_exceed_the_store(gate: Gate) -> None:
    array = np.ones(STORE // 4, np.uint8)
    refs = []
    for i in range(12):
        array[UNSAMPLED] = i % 6
        refs.append(apply.remote(gate.ref, lambda a: int(a[UNSAMPLED]), array))
    assert gate.results(refs) == [i % 6 for i in range(12)]
