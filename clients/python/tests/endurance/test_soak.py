"""A day's mixed work, over and over: what nobody holds any more costs nothing, in the driver, the node or the workers.

The short form asserts what is exact: no object, template, process or descriptor is left of any round. With MOBULA_SOAK,
a number of rounds, memory is watched as well.
"""

from __future__ import annotations

import asyncio
import contextlib
import gc
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from support.eventually import eventually
from support.proc import PROC

import mobula
from mobula._session.process import session
from mobula.util import state

np = pytest.importorskip("numpy")

_ROUNDS = int(os.environ.get("MOBULA_SOAK", "0"))
pytestmark = pytest.mark.timeout(300 + 20 * _ROUNDS)
_LARGE = 200_000
"""Numbers in an array that goes through the object store."""


@mobula.remote
def make(i: int) -> Any:
    return np.full(_LARGE, i)


@mobula.remote
def total(x: Any) -> float:
    return float(x.sum())


@mobula.remote(num_returns=2)
def two() -> Any:
    return np.zeros(_LARGE), np.ones(_LARGE)


@mobula.remote
def items(n: int) -> Any:
    for i in range(n):
        yield np.full(_LARGE, i)


@mobula.remote(max_retries=0)
def fails() -> None:
    raise ValueError("as it should")


@mobula.remote
def pause() -> Any:
    import time

    time.sleep(30)


@mobula.remote(num_cpus=0)
class Keeper:
    def __init__(self) -> None:
        self.kept: Any = None

    def swap(self, x: Any) -> int:
        self.kept, old = x, self.kept
        return 0 if old is None else len(old)


@mobula.remote(num_cpus=0)
class Asking:
    async def wait(self) -> None:
        await asyncio.sleep(0)


def _chained(i: int, keeper: Any) -> None:
    assert mobula.get(total.remote(make.remote(i))) == i * _LARGE


def _unwanted(i: int, keeper: Any) -> None:
    make.remote(i)
    _, one = two.remote()
    assert mobula.get(total.remote(one)) == _LARGE


def _kept(i: int, keeper: Any) -> None:
    mobula.get(keeper.swap.remote(make.remote(i)))
    mobula.get(keeper.swap.remote([mobula.put(np.zeros(_LARGE))]))
    mobula.get(keeper.swap.remote(None))


def _stream(i: int, keeper: Any) -> None:
    stream = items.remote(4)
    assert mobula.get(next(stream))[0] == 0  # the others nobody reads


def _failed(i: int, keeper: Any) -> None:
    with pytest.raises(ValueError, match="as it should"):
        mobula.get(total.remote(fails.remote()))


def _cancelled(i: int, keeper: Any) -> None:
    waiting = [pause.remote() for _ in range(3)]
    behind = total.remote(waiting[-1])
    for ref in reversed(waiting):
        mobula.cancel(ref)
    with pytest.raises(mobula.exceptions.RayError):
        mobula.get(behind)


def _new_function(i: int, keeper: Any) -> None:
    data = np.full(1000, i)
    function = mobula.remote(lambda: int(data[0]))
    assert mobula.get(function.remote()) == i
    assert mobula.get(function.options(name=f"turn {i}").remote()) == i


def _new_class(i: int, keeper: Any) -> None:
    class Turn:
        def number(self) -> int:
            return i

    assert mobula.get(mobula.remote(num_cpus=0)(Turn).remote().number.remote()) == i


def _asyncio(i: int, keeper: Any) -> None:
    actor = Asking.remote()
    mobula.get([actor.wait.remote() for _ in range(10)])


_WORK: tuple[Callable[[int, Any], None], ...] = (
    _chained, _unwanted, _kept, _stream, _failed, _cancelled, _new_function, _new_class, _asyncio,
)  # fmt: skip


_KEPT = {"objects": 9, "actors": 1}
"""The handle of the keeper, and the code of the six functions and two classes above."""


def _descriptors(pid: int) -> int:
    return len(os.listdir(f"{PROC}/{pid}/fd"))


def _kilobytes(pid: int) -> int:
    with contextlib.suppress(OSError):
        for line in Path(f"{PROC}/{pid}/smaps_rollup").read_text().splitlines():
            if line.startswith("Private_Dirty:"):
                return int(line.split()[1])
    return 0


def _left() -> dict[str, int]:
    """Counts what the node still has of the rounds."""
    gc.collect()
    session().flush()
    return {"objects": len(state.list_objects()), "actors": len(state.list_actors(filters=[("state", "=", "ALIVE")]))}


@pytest.fixture
def keeper(binary: str) -> Any:
    mobula.init(num_cpus=2, object_store_memory=150_000_000)
    yield Keeper.remote()
    mobula.shutdown()


def test_nothing_is_left_of_a_days_work(keeper: Any) -> None:
    node = session().node_pid

    def work(rounds: int) -> None:
        for i in range(rounds):
            for part in _WORK:
                part(i, keeper)

    work(1)  # what is made once and stays
    eventually(lambda: _left() == _KEPT, "that only the keeper and the code of this module are left")
    open_before = _descriptors(os.getpid()), _descriptors(node)
    templates = len(session().registry._templates)
    work(3)
    eventually(lambda: _left() == _KEPT, "that only the keeper and the code of this module are left")
    eventually(
        lambda: len(session().registry._templates) <= templates, "that no more templates are registered than before"
    )
    eventually(
        lambda: _descriptors(os.getpid()) <= open_before[0] + 2, "that the driver has no more descriptors than before"
    )
    eventually(
        lambda: _descriptors(node) <= open_before[1] + 2 * os.cpu_count(),
        "that the node has no more descriptors than before",
    )  # type: ignore[operator]
    if not _ROUNDS:
        return
    work(_ROUNDS // 2)
    memory = _kilobytes(os.getpid()), _kilobytes(node)
    work(_ROUNDS)
    grown = _kilobytes(os.getpid()) - memory[0], _kilobytes(node) - memory[1]
    assert grown[0] < 10_000, f"the driver has grown by {grown[0]:,} kB in {_ROUNDS} rounds"
    assert grown[1] < 40_000, f"the node has grown by {grown[1]:,} kB in {_ROUNDS} rounds"
