"""A signal handler may raise at any point.

The exception must propagate unchanged, and the session must keep working.
"""

from __future__ import annotations

import gc
import threading
from collections.abc import Callable, Iterator
from functools import partial

import pytest
from support.eventually import eventually
from support.interrupts import inject_interrupt

import mobula
from mobula._session.process import process
from mobula._wire import hot, pure

pytestmark = [pytest.mark.usefixtures("node"), pytest.mark.timeout(300)]
BIG = b"x" * 300_000


@mobula.remote
def same(x: object) -> object:
    return x


@mobula.remote(num_returns="streaming")
def three() -> Iterator[int]:
    yield from range(3)


@mobula.remote
class Actor:
    def same(self, x: object) -> object:
        return x


class Scene:
    """The objects that an operation uses. They are created again for each injected interrupt."""

    def __init__(self, actor: mobula.ActorHandle[Actor]) -> None:
        self.actor = actor
        self.ref = same.remote(7)
        self.other = same.remote(8)
        self.items = three.remote()
        self.taken: list[object] = []
        self.got: list[object] = []
        self.thread = threading.Thread(target=lambda: self.got.append(mobula.get(self.other, timeout=60)))

    def begin_thread(self) -> None:
        self.thread.start()
        mobula.get(self.ref)

    def take(self) -> None:
        ref = next(self.items)
        self.taken.append(ref)


_OPERATIONS: dict[str, Callable[[Scene], object]] = {
    "get": lambda scene: mobula.get(scene.ref),
    "get with a timeout": lambda scene: mobula.get(scene.ref, timeout=60),
    "get of several": lambda scene: mobula.get([scene.ref, scene.other]),
    "get beside a thread that waits": Scene.begin_thread,
    "wait": lambda scene: mobula.wait([scene.ref, scene.other], num_returns=2),
    "call": lambda scene: same.remote(1),
    "call with a ref": lambda scene: same.remote(scene.ref),
    "call with a large argument": lambda scene: same.remote(BIG),
    "call of a method": lambda scene: scene.actor.same.remote(1),
    "put": lambda scene: mobula.put(1),
    "put and get of a large value": lambda scene: mobula.get(mobula.put(BIG)),
    "stream": Scene.take,
    "cancel": lambda scene: mobula.cancel(scene.other),
    "query": lambda scene: mobula.cluster_resources(),
}


@pytest.mark.quick_cases("get", "call", "put", "stream", "cancel", "wait")
@pytest.mark.parametrize("name", _OPERATIONS)
def test_whatever_is_raised_in_the_middle_leaves_the_session_whole(name: str) -> None:
    operation = _OPERATIONS[name]
    actor = Actor.remote()
    mobula.get([actor.same.remote(1), same.remote(BIG)])
    s = process.session
    assert s is not None
    before = len(s._values)
    number = 0
    where = ""
    while where is not None:
        scene = Scene(actor)
        where = inject_interrupt(partial(operation, scene), number)
        assert mobula.get([scene.ref, same.remote(number)], timeout=60) == [7, number], where
        assert mobula.get(actor.same.remote(number), timeout=60) == number, where
        assert [mobula.get(ref) for ref in [*scene.taken, *scene.items]] == [0, 1, 2], where
        if scene.thread.ident is not None:
            scene.thread.join(60)
            assert scene.got == [8], where
        number += 1
    assert number > 5
    scene = None  # type: ignore[assignment]
    gc.collect()

    def left() -> int:
        mobula.get(same.remote(0))
        return len(s._values) - before

    if hot.Ref is pure.Ref:
        return  # in pure Python a ref's constructor can be interrupted, which leaks its hold until the session ends
    # interrupts between a hold and its ref leak a few
    assert eventually(lambda: left() < 12), f"{left()} objects are held for ever"


def test_an_exception_while_releases_are_sent_loses_at_most_one_of_them() -> None:
    s = process.session
    assert s is not None
    kept = mobula.put(0)
    # With a second hold on some object, the releases are handled one by one in Python.
    twice = mobula.get(mobula.put([kept]))
    number = 0
    where = ""
    while where is not None:
        refs = [mobula.put(i) for i in range(10)]
        ids = [ref._id for ref in refs]
        with s._lock:  # The flusher must not send them first.
            del refs
            where = inject_interrupt(s._append_releases, number)
            s._append_releases()
        assert sum(oid in s._values for oid in ids) <= 1, where
        number += 1
    assert number > 10
    assert twice == [kept]
