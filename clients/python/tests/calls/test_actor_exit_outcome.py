"""What the callers of an actor that ends itself are told."""

import asyncio
import os
import signal

import pytest
from support.eventually import eventually
from support.proc import PROC

import mobula


def test_a_call_that_had_not_begun_is_known_not_to_have_run(node: None) -> None:
    @mobula.remote(max_concurrency=1, concurrency_groups={"other": 1})
    class Leaver:
        def __init__(self) -> None:
            self.told = asyncio.Event()

        async def leave(self) -> None:
            await self.told.wait()
            mobula.exit_actor()

        @mobula.method(concurrency_group="other")
        async def tell(self) -> None:
            self.told.set()

    actor = Leaver.remote()
    calls = [actor.leave.remote(), actor.leave.remote()]
    mobula.get(actor.tell.remote())
    for call, execution in zip(calls, ["executed and failed", "not executed"], strict=True):
        with pytest.raises(mobula.exceptions.ActorDiedError) as died:
            mobula.get(call)
        assert died.value.execution == execution


def test_a_second_request_to_exit_does_not_cut_the_shutdown_short(node, tmp_path):
    """The node sends both Exit and SIGTERM, so one of them may arrive while the other is being handled."""

    @mobula.remote
    class Saver:
        def __ray_shutdown__(self):
            signal.raise_signal(signal.SIGTERM)
            (tmp_path / "saved").touch()

    actor = Saver.remote()
    pid = mobula.get(actor.__ray_call__.remote(lambda _: os.getpid()))
    actor.__ray_terminate__.remote()
    eventually(lambda: not os.path.exists(f"{PROC}/{pid}"))
    assert (tmp_path / "saved").exists()
