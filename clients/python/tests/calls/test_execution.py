"""Every error of a call says whether the work may have run: who reads it decides by that whether to do it again."""

from __future__ import annotations

import os
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

import pytest

import mobula

NOT = "not executed"
MAY = "may have executed"
RAN = "executed and failed"
STORE = 64 << 20


@pytest.fixture(scope="module", autouse=True)
def node(binary: str) -> Iterator[None]:
    mobula.init(num_cpus=1, object_store_memory=STORE, _system_config={"automatic_object_spilling_enabled": False})
    yield
    mobula.shutdown()


@mobula.remote(max_retries=0)
def run(what: Callable[[], Any]) -> Any:
    return what()


@mobula.remote(num_cpus=0)
class Actor:
    def run(self, what: Callable[[], Any]) -> Any:
        return what()


@mobula.remote(num_cpus=0, max_concurrency=2)
class Threaded:
    def run(self, what: Callable[[], Any]) -> Any:
        return what()


@mobula.remote(num_cpus=0)
class Async:
    async def run(self, what: Callable[[], Any]) -> Any:
        return what()


def _refuse() -> None:
    raise ValueError("cannot be read here")


class Unreadable:
    """An argument that no worker can read."""

    def __reduce__(self) -> Any:
        return _refuse, ()

    def __call__(self) -> None: ...


def _fail() -> None:
    raise ValueError("the user's error")


BY_THE_WORKER: dict[str, tuple[Callable[[], Any], str]] = {
    "the user's error": (_fail, RAN),
    "a result that cannot be sent": (threading.Lock, RAN),
    "a result for which there is no room": (lambda: bytes(STORE + 1), RAN),
    "an argument that cannot be read": (Unreadable(), NOT),
}


@pytest.mark.parametrize("where", ["task", "actor", "actor with threads", "async actor"])
@pytest.mark.parametrize("name", BY_THE_WORKER)
def test_a_worker_says_whether_the_function_was_called(name: str, where: str) -> None:
    what, execution = BY_THE_WORKER[name]
    if where == "task":
        ref = run.remote(what)
    else:
        actor: Any = {"actor": Actor, "actor with threads": Threaded, "async actor": Async}[where].remote()
        ref = actor.run.remote(what)
    with pytest.raises(Exception) as raised:
        mobula.get(ref)
    assert raised.value.execution == execution, raised.value  # type: ignore[attr-defined]


def _crash() -> None:
    os._exit(3)


def test_a_crash_leaves_it_open() -> None:
    with pytest.raises(mobula.exceptions.WorkerCrashedError) as raised:
        mobula.get(run.remote(_crash))
    assert raised.value.execution == MAY
    actor = Actor.remote()
    first = actor.run.remote(_crash)
    second = actor.run.remote(int)
    with pytest.raises(mobula.exceptions.ActorDiedError) as died:
        mobula.get(first)
    assert died.value.execution == MAY
    with pytest.raises(mobula.exceptions.ActorDiedError):
        mobula.get(second)
    with pytest.raises(mobula.exceptions.ActorDiedError) as died:
        mobula.get(actor.run.remote(int))
    assert died.value.execution == NOT


def test_what_was_cancelled_before_it_began_has_not_run() -> None:
    first = run.remote(int)
    blocker = run.remote(lambda: time.sleep(3600))
    waits = run.remote(int)
    mobula.get(first)
    mobula.cancel(waits)
    with pytest.raises(mobula.exceptions.TaskCancelledError) as cancelled:
        mobula.get(waits)
    assert cancelled.value.execution == NOT
    mobula.cancel(blocker, force=True)


def test_an_argument_for_which_there_is_no_room_means_that_nothing_was_sent() -> None:
    with pytest.raises(mobula.exceptions.ObjectStoreFullError) as full:
        mobula.get(run.remote(bytes(STORE + 1)))  # type: ignore[arg-type]
    assert full.value.execution == NOT
