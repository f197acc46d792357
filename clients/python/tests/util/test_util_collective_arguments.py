"""Collectives write into arrays that came as arguments, and tell the other ranks of a call that they refuse."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import numpy as np
import pytest

import mobula
from mobula._session import private_arguments
from mobula.util import collective

pytestmark = pytest.mark.usefixtures("node")
LENGTHS = [4, 50_000, 1 << 20]  # in a message, around the ring, and through the store


@mobula.remote(num_cpus=0)
class Rank:
    def join(self, rank: int, name: str) -> None:
        collective.init_collective_group(2, rank, "gloo", name, gloo_timeout=60_000)
        self.name = name

    def keep(self, array: Any) -> float:
        self.kept = array
        return float(array.sum())

    def reduce_half(self, array: Any, same: Any) -> list[float]:
        earlier_view = array[::-1]
        collective.allreduce(array[::2], self.name)
        assert not array.flags.writeable
        return [float(each.mean()) for each in (array, earlier_view, same, self.kept)]

    def call(self, operation: str, *args: Any, **options: Any) -> Any:
        getattr(collective, operation)(*args, group_name=self.name, **options)
        return args[0]

    def heap_bytes(self) -> int:
        return int(re.findall(r"RssAnon:\s*(\d+)", Path("/proc/self/status").read_text())[0]) << 10

    def collect(self, value: Any) -> float:
        vars(self).setdefault("collected", []).append(value)
        return float(value[0].sum())

    def forbid_mappings(self) -> None:
        private_arguments._MAPPINGS_MAX = 0

    def growth_by_fork(self) -> int:
        before = self.heap_bytes()
        if (child := os.fork()) == 0:
            os._exit(int(self.kept.min() != 1))
        assert os.waitpid(child, 0)[1] == 0
        return self.heap_bytes() - before

    def reduce_frozen(self) -> None:
        collective.allreduce(np.frombuffer(bytes(32)), self.name)


@pytest.fixture
def ranks(request: pytest.FixtureRequest) -> Iterator[list[Any]]:
    actors = [Rank.remote(), Rank.remote()]
    mobula.get([actor.join.remote(rank, request.node.name) for rank, actor in enumerate(actors)], timeout=60)
    yield actors
    for actor in actors:
        mobula.kill(actor)


def test_the_result_shows_in_the_views_of_the_argument_and_nowhere_else(ranks: list[Any]) -> None:
    for length in LENGTHS:
        ref = mobula.put(np.ones(length))
        mobula.get([actor.keep.remote(ref) for actor in ranks], timeout=60)
        assert mobula.get([actor.reduce_half.remote(ref, ref) for actor in ranks], timeout=60) == [[1.5, 1.5, 1, 1]] * 2
        assert mobula.get([actor.keep.remote(ref) for actor in ranks], timeout=60) == [length] * 2
        assert mobula.get(ref).sum() == length


@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")
def test_a_fork_does_not_copy_the_arguments_that_a_rank_holds(ranks: list[Any]) -> None:
    mobula.get(ranks[0].keep.remote(mobula.put(np.ones(4 << 20))), timeout=60)
    assert mobula.get(ranks[0].growth_by_fork.remote(), timeout=60) < 8 << 20


@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")
@pytest.mark.parametrize(("can_map", "copied_mib"), [(True, 0), (False, 64)])
def test_the_arguments_that_a_rank_keeps_stay_shared(ranks: list[Any], can_map: bool, copied_mib: int) -> None:
    value = mobula.put((np.ones(1 << 20), mobula.put("a ref inside the value")))
    if not can_map:
        ranks[0].forbid_mappings.remote()
    before = mobula.get(ranks[0].heap_bytes.remote(), timeout=60)
    assert mobula.get([ranks[0].collect.remote(value) for _ in range(20)], timeout=60) == [1 << 20] * 20
    assert mobula.get(ranks[0].heap_bytes.remote(), timeout=60) - before < (copied_mib + 16) << 20


def test_every_operation_writes_into_its_arguments(ranks: list[Any]) -> None:
    def both(operation: str, *args: Any) -> list[Any]:
        return mobula.get([actor.call.remote(operation, *args) for actor in ranks], timeout=60)

    for length in LENGTHS:
        ones, twos = np.ones((2, length // 2), order="F"), np.full((2, length // 2), 2.0)
        np.testing.assert_array_equal(both("reduce", ones), [twos, ones])
        np.testing.assert_array_equal(both("allgather", [ones, ones.copy()], twos), [[twos, twos]] * 2)
        np.testing.assert_array_equal(both("reducescatter", twos, [ones, twos]), [twos, 2 * twos])
        for first, second in (("broadcast", 0), ("broadcast", 0)), (("send", 1), ("recv", 0)):
            calls = [ranks[0].call.remote(first[0], twos, first[1]), ranks[1].call.remote(second[0], ones, second[1])]
            np.testing.assert_array_equal(mobula.get(calls, timeout=60), [twos, twos])


def test_the_other_rank_hears_of_a_refused_call_and_the_group_remains_usable(ranks: list[Any]) -> None:
    good = np.ones(4)
    refusals = {  # The first comes before the ranks have connected.
        "must be a numpy array": lambda: ranks[1].call.remote("allreduce", [1.0]),
        "read-only": ranks[1].reduce_frozen.remote,
        "is not a rank": lambda: ranks[1].call.remote("broadcast", good, 7),
        "the list has 1 tensors": lambda: ranks[1].call.remote("allgather", [good], good),
    }
    for words, call in refusals.items():
        with pytest.raises((ValueError, RuntimeError), match=words):
            mobula.get(call(), timeout=30)  # It does not wait for the other rank.
        with pytest.raises(ValueError, match=f"refused on rank 1: .*{words}"):
            mobula.get(ranks[0].call.remote("allreduce", good), timeout=30)
        totals = mobula.get([actor.call.remote("allreduce", good) for actor in ranks], timeout=30)
        np.testing.assert_array_equal(totals, [2 * good] * 2)
    receiving = ranks[0].call.remote("recv", good, 1)
    mobula.wait([ranks[1].call.remote("send", "text", 0)])
    with pytest.raises(ValueError, match="send was refused on rank 1"):
        mobula.get(receiving, timeout=30)
