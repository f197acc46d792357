"""A restored state behaves like the saved one."""

from __future__ import annotations

import os
import random
import signal
from typing import Any

import numpy as np
import pytest

import mobula

pytestmark = pytest.mark.usefixtures("node")

DTYPES = ["u1", "i4", "f8", ">f4", "c16", "?", "M8[s]", "U3", "i2,f4", "O"]


def random_array(r: random.Random) -> Any:
    shape = r.choice([(), (0,), (5,), (3, 4), (2, 3, 4), (40, 30), (300, 200)])
    numbers = np.arange(np.prod(shape, dtype=int)).reshape(shape) % 100
    array = np.array(numbers, order=r.choice("CF")).astype(r.choice(DTYPES))
    if array.dtype.kind in "uifc" and r.random() < 0.15:
        array.flags.writeable = False
    return array


def random_state(r: random.Random, depth: int = 0) -> Any:
    match r.randrange(5 if depth > 2 else 9):
        case 0:
            return r.choice([1, 2.5, "text", "x" * 200_000, 1 << 80])
        case 1:
            return r.choice([bytes, bytearray])(r.randbytes(r.choice([0, 10, 5000, 200_000])))
        case 2 | 3:
            array = random_array(r)
            return array if depth else array.copy(order="K")
        case 4:
            base = np.arange(r.choice([24, 24_000]), dtype=r.choice(["f4", "i8"]))
            views = [base[::2], base[::-1], base.reshape(4, -1), base.reshape(4, -1).T, base[3:9], base.view("u1")]
            return [base, *r.sample(views, 2), np.broadcast_to(base, (2, len(base)))]
        case 5:
            return [random_state(r, depth + 1)] * 2
        case 6:
            return tuple(random_state(r, depth + 1) for _ in range(2))
        case _:
            return {key: random_state(r, depth + 1) for key in r.sample("abcdef", 3)}


def parts(state: Any) -> list[Any]:
    inner = state.values() if isinstance(state, dict) else state if isinstance(state, list | tuple) else ()
    return [state, *(part for item in inner for part in parts(item))]


def describe(state: Any) -> list[object]:
    """Lists the types, the contents and the layouts in a state, and which of its parts are the same object."""
    first: dict[int, int] = {}
    found: list[object] = []
    for i, part in enumerate(parts(state)):
        if isinstance(part, np.ndarray):
            layout = part.flags.writeable, part.flags.aligned, part.flags.c_contiguous, part.flags.f_contiguous
            content = part.tolist() if part.dtype.hasobject else part.tobytes()
            found += first.setdefault(id(part), i), part.dtype.newbyteorder("="), part.shape, layout
            found.append(content if part.dtype.isnative else part.tolist())
        elif isinstance(part, dict | list | tuple | bytearray):
            found += first.setdefault(id(part), i), type(part), bytes(part) if type(part) is bytearray else len(part)
        else:
            found += type(part), part
    return found


def change(state: Any) -> None:
    for i, part in enumerate(parts(state)):
        if isinstance(part, bytearray):
            part += b"more"
        elif isinstance(part, np.ndarray) and part.flags.writeable and part.size:
            part[(0,) * part.ndim] = np.array(i % 50 + 1).astype(part.dtype)[()]


@mobula.remote(max_restarts=-1, max_task_retries=-1)
class Holder:
    def __init__(self) -> None:
        self.state: Any = None
        self.saves = True

    def run(self, function: Any, saves: bool = True) -> Any:
        self.saves = saves
        return function(self)

    def __checkpoint__(self) -> Any:
        return self.state if self.saves else None

    def __restore__(self, state: Any) -> None:
        self.state = state


def restart(holder: Any) -> None:
    os.kill(mobula.get(holder.run.remote(lambda _: os.getpid(), saves=False)), signal.SIGKILL)


def check_restores(make: Any, durable: bool = False) -> None:
    def changed(holder: Any) -> list[object]:
        before = describe(holder.state)
        change(holder.state)
        return [before, describe(holder.state)]

    holder = Holder.options(durable=durable).remote()
    mobula.get(holder.run.remote(lambda h: setattr(h, "state", make())))
    expected = mobula.get(holder.run.remote(changed, saves=False))
    for _ in range(2):  # A change of the live state reaches neither the checkpoint nor the next restored state.
        restart(holder)
        got = mobula.get(holder.run.remote(changed, saves=False))
        for ours, theirs in zip(got, expected, strict=True):
            assert [i for i, (a, b) in enumerate(zip(ours, theirs, strict=True)) if a != b] == []


@pytest.mark.parametrize("seed", range(4))
def test_a_random_state_is_restored(seed: int) -> None:
    check_restores(lambda: [random_state(random.Random(100 * seed + i), 1) for i in range(1 + 8 * seed)], seed % 2 == 1)


@pytest.mark.parametrize("size", [8, 200_000])
@pytest.mark.parametrize("kind", [bytes, bytearray, np.zeros, lambda n: np.zeros((2, n // 2), order="F")])
def test_a_state_may_be_a_single_buffer(kind: Any, size: int) -> None:
    check_restores(lambda: kind(size))


def test_a_restored_array_can_be_resized_and_a_small_view_does_not_save_its_base() -> None:
    ref = mobula.put("value")

    def fill(holder: Any) -> None:
        large = np.zeros((1000, 1000))
        holder.state = np.ones(3), large[:, 0], large[:, 1], ref

    def resize(holder: Any) -> object:
        holder.state[0].resize(4, refcheck=False)
        return holder.state[0].tolist(), holder.state[1].strides, mobula.get(holder.state[3])

    holder = Holder.remote()
    mobula.get(holder.run.remote(fill))
    restart(holder)
    assert mobula.get(holder.run.remote(resize)) == ([1, 1, 1, 0], (8,), "value")
