"""Large values are decoded without garbage collections, and large arguments are serialized once."""

from __future__ import annotations

import gc
import os
import sys
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from support.eventually import eventually
from support.interrupts import inject_interrupt

import mobula
from mobula import _values
from mobula._session.process import session
from mobula._values import collector


@pytest.fixture
def threshold() -> Iterator[tuple[int, ...]]:
    before = gc.get_threshold()
    enabled = gc.isenabled()
    gc.enable()
    gc.set_threshold(123)
    yield gc.get_threshold()
    gc.set_threshold(*before)
    (gc.enable if enabled else gc.disable)()


@pytest.mark.parametrize("portable", [False, True])
def test_a_large_value_is_decoded_with_few_collections(threshold: tuple[int, ...], portable: bool) -> None:
    value = [[i] for i in range(20_000)]
    packed = _values.pack(value, portable=portable)
    before = gc.get_stats()[0]["collections"]
    decoded = _values.unpack(packed.format, packed.meta, packed.buffers, packed.refs)
    assert gc.get_stats()[0]["collections"] - before < 20  # about 150 with the threshold of this test
    assert decoded == value
    assert gc.get_threshold() == threshold


def test_no_collection_runs_between_the_values_of_a_list(threshold: tuple[int, ...]) -> None:
    value = [[i] for i in range(5_000)]
    stored = [(*_values.pack(value)[:4], None)] * 50
    before = gc.get_stats()[0]["collections"]
    decoded = _values.unpack_all(stored)
    assert gc.get_stats()[0]["collections"] - before < 20  # one for each value otherwise
    assert decoded == [value] * 50
    assert gc.get_threshold() == threshold


def test_the_threshold_is_restored_after_an_error(threshold: tuple[int, ...]) -> None:
    with pytest.raises(ZeroDivisionError):
        collector.deferred(lambda: 1 / 0)
    assert gc.get_threshold() == threshold


def test_the_threshold_is_restored_after_an_interrupt_at_any_point(threshold: tuple[int, ...]) -> None:
    number = 0
    while where := inject_interrupt(lambda: collector.deferred(list), number):
        assert gc.get_threshold() == threshold, where
        number += 1
    assert number > 0


def test_settings_that_user_code_makes_during_decoding_stay(threshold: tuple[int, ...]) -> None:
    collector.deferred(gc.disable)
    assert not gc.isenabled()
    collector.deferred(lambda: gc.set_threshold(0))
    assert collector.deferred(gc.get_threshold)[0] == gc.get_threshold()[0] == 0


def test_overlapping_threads_restore_the_threshold(threshold: tuple[int, ...]) -> None:
    inside = threading.Event()
    leave = threading.Event()
    second = threading.Thread(target=collector.deferred, args=(lambda: (inside.set(), leave.wait(60)),))
    collector.deferred(lambda: (second.start(), inside.wait(60)))
    leave.set()
    second.join()
    assert gc.get_threshold() == threshold


class Counted:
    """Becomes so many bytes when it is unpickled, and counts how often it is pickled."""

    def __init__(self, size: int) -> None:
        self.size = size
        self.pickled = 0

    def __reduce__(self) -> tuple[Callable[..., Any], tuple[Any, ...]]:
        self.pickled += 1
        return bytes, (b"x" * self.size,)


@pytest.fixture(scope="module")
def node() -> Iterator[None]:
    mobula.init(num_cpus=1, log_to_driver=False)
    yield
    mobula.shutdown()


def test_get_decodes_a_value_while_a_later_task_runs(node: None, tmp_path: Path) -> None:
    decoded = str(tmp_path / "decoded")

    class MakesDirectory:
        def __reduce__(self) -> tuple[Callable[..., Any], tuple[Any, ...]]:
            return os.mkdir, (decoded,)

    def wait_for_directory() -> bool:
        return eventually(lambda: os.path.exists(decoded))

    refs: Any = [mobula.put(MakesDirectory()), mobula.remote(wait_for_directory).remote()]
    assert mobula.get(refs) == [None, True]


def test_repeated_calls_serialize_a_large_argument_once(node: None) -> None:
    sizes: Any = mobula.remote(lambda *args, **kwargs: [len(x) for x in (*args, *kwargs.values())])
    first = Counted(200_000)
    second = Counted(300_000)
    named = Counted(400_000)
    assert mobula.get(sizes.remote(first)) == [200_000]
    assert mobula.get(sizes.remote(second, "ab", mobula.put("abc"), named=named)) == [300_000, 2, 3, 400_000]
    assert (second.pickled, named.pickled) == (1, 1)
    with pytest.raises(TypeError, match="the argument 1 of"):
        sizes.remote(first, threading.Lock())
    assert mobula.get(sizes.remote(Counted(5))) == [5]
    small = Counted(6)
    assert mobula.get(sizes.remote(small)) == [6]
    assert small.pickled == 1


def test_a_large_argument_is_sent_together_with_its_call(node: None, monkeypatch: pytest.MonkeyPatch) -> None:
    size: Any = mobula.remote(lambda value, extra: len(value) + extra)
    assert mobula.get(size.remote(bytes(200_000), 1)) == 200_001
    s = session()
    callers = []
    kick = s._kick
    monkeypatch.setattr(s, "_kick", lambda: (callers.append(sys._getframe(1).f_code.co_name), kick()))
    assert mobula.get(size.remote(bytes(300_000), 2)) == 300_002
    assert "put" not in callers
