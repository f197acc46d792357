"""Actors where they do more than Ray's: restarts that calls wait for, constructors in the event loop, handles of
themselves.
"""

from __future__ import annotations

import asyncio
import os
import time
from pathlib import Path
from typing import Any

import pytest
from support.eventually import eventually
from support.proc import PROC

import mobula
from mobula import exceptions

pytestmark = pytest.mark.usefixtures("node")


@mobula.remote(num_cpus=0)
class Counter:
    def __init__(self, start: int = 0) -> None:
        self.n = start

    def add(self, k: int = 1) -> int:
        self.n += k
        return self.n

    def crash(self) -> None:
        os._exit(7)


def test_options_of_methods_are_refused_where_they_are_written() -> None:
    c = Counter.remote()
    with pytest.raises(ValueError, match="Invalid option"):
        c.add.options(nonsense=1)
    with pytest.raises(ValueError, match="generator"):
        c.add.options(num_returns="streaming")


def test_a_call_after_a_crash_waits_for_the_restart() -> None:
    c = Counter.options(max_restarts=1, max_task_retries=0).remote(3)
    with pytest.raises(exceptions.ActorUnavailableError):
        mobula.get(c.crash.remote())
    assert mobula.get(c.add.remote()) == 4
    with pytest.raises(exceptions.ActorDiedError):
        mobula.get(c.crash.remote())


def test_the_constructor_of_an_async_actor_runs_in_its_loop() -> None:
    @mobula.remote(num_cpus=0)
    class Async:
        def __init__(self) -> None:
            self.loop = asyncio.get_running_loop()

        async def same(self) -> bool:
            return asyncio.get_running_loop() is self.loop

    assert mobula.get(Async.remote().same.remote())


def test_an_actor_can_have_a_handle_of_itself_and_ends_all_the_same() -> None:
    @mobula.remote(num_cpus=0)
    class Selfish:
        def __init__(self) -> None:
            self.me = mobula.get_runtime_context().current_actor

        def me_again(self) -> Any:
            return self.me

        def pid(self) -> int:
            return os.getpid()

    s = Selfish.remote()
    assert mobula.get(s.me_again.remote()) == s
    pid = mobula.get(s.pid.remote())
    del s
    eventually(lambda: not os.path.exists(f"{PROC}/{pid}"), "the actor ends")


def test_results_that_an_async_actor_has_gathered_arrive_while_a_later_call_blocks_its_loop(tmp_path: Path) -> None:
    @mobula.remote(num_cpus=0)
    class Blocking:
        async def wait(self, path: Path) -> bool:
            while not path.exists():
                time.sleep(0.01)
            return True

    actor = Blocking.remote()
    first = tmp_path / "first"
    second = tmp_path / "second"
    mobula.get(actor.wait.remote(tmp_path))
    refs = [actor.wait.remote(path) for path in (first, *[tmp_path] * 8, second, *[tmp_path] * 8)]
    mobula.wait(refs, timeout=0.1)  # Meanwhile the calls queue up behind the first one.
    first.touch()
    assert all(mobula.get(refs[:9], timeout=60))
    second.touch()
    assert all(mobula.get(refs, timeout=60))


def test_a_cancellation_arrives_although_queued_calls_fill_the_socket(tmp_path: Path) -> None:
    @mobula.remote(num_cpus=0)
    class Busy:
        def wait_for_cancellation(self) -> None:
            (tmp_path / "started").touch()
            eventually(lambda: mobula.get_runtime_context().is_canceled(), "the cancellation")
            (tmp_path / "cancelled").touch()

        def size(self, data: bytes) -> int:
            return len(data)

    actor = Busy.remote()
    mobula.get([actor.size.remote(b"") for _ in range(2000)])  # after short calls, the node sends many calls in advance
    running = actor.wait_for_cancellation.remote()
    eventually((tmp_path / "started").exists, "the start of the call")
    queued = [actor.size.remote(bytes(60_000)) for _ in range(200)]
    mobula.cancel(running)
    assert mobula.get(queued) == [60_000] * 200
    assert (tmp_path / "cancelled").exists()
