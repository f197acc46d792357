"""Calls through handles."""

import asyncio
import itertools
import os
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from serving import held, new_events

import mobula
from mobula import serve
from mobula.exceptions import RayActorError
from mobula.serve.exceptions import (
    BackPressureError,
    DeploymentUnavailableError,
    RayServeException,
    RequestCancelledError,
)

pytestmark = pytest.mark.usefixtures("url")


def tools(**options):
    @serve.deployment(**options)
    class Tools:
        async def __init__(self):
            self.inside = 0

        def add(self, a, method=1):
            return a + method

        def count(self, n):
            yield from itertools.islice(itertools.count(), n)
            if n == 2:
                raise KeyError("two")

        async def crowd(self):
            self.inside += 1
            await asyncio.sleep(0)
            self.inside -= 1
            return serve.get_replica_context().rank, self.inside + 1

        def die(self):
            os._exit(1)

    return serve.run(Tools.bind())


def test_arguments_may_be_responses_and_refs():
    h = tools()
    assert h.add.remote(h.add.remote(1), method=h.add.remote(mobula.put(10))).result() == 13
    assert mobula.get(h.add.remote(1)._to_object_ref_sync()) == 2
    good = 0
    bad = "text"
    for _ in range(1100):  # more than Python's stack has room for
        good = h.add.remote(good)
        bad = h.add.remote(bad)
    assert good.result() == 1100
    with pytest.raises(TypeError, match="concatenate"):
        bad.result()


def test_mistakes_are_named():
    h = tools(max_ongoing_requests=1)
    for call, error, text in [
        (lambda: h.nothing.remote().result(), RayServeException, "no method 'nothing'.*add"),
        (lambda: h.count.remote(1).result(), TypeError, "stream=True"),
        (lambda: list(h.add.options(stream=True).remote(1)), TypeError, "does not yield"),
        (lambda: h.add.remote(threading.Lock()).result(), TypeError, "lock"),
        (lambda: h.add.remote([h.add.remote(1)]).result(), TypeError, "direct argument"),
        (lambda: serve.get_app_handle("other"), RayServeException, "does not exist"),
        (lambda: serve.get_deployment_handle("Other", "default"), KeyError, "only Tools"),
        (serve.get_replica_context, RayServeException, "no replica"),
    ]:
        with pytest.raises(error, match=text):
            call()
    serve.delete("default")
    with pytest.raises(DeploymentUnavailableError, match="no deployment"):
        h.add.remote(1).result()
    tools()
    assert h.add.remote(1).result() == 2


async def test_streams():
    h = tools(max_ongoing_requests=1)
    count = h.count.options(stream=True)
    assert [list(count.remote(n)) for n in (0, 3)] == [[], [0, 1, 2]]
    assert [n async for n in count.remote(h.add.remote(2))] == [0, 1, 2]
    failing = count.remote(2)
    assert (next(failing), next(failing)) == (0, 1)
    with pytest.raises(KeyError, match="two"):
        next(failing)
    endless = count.remote(None)
    assert next(endless) == 0
    del endless
    assert await h.add.remote(1) == 2  # which needs its place


def test_threads_and_tasks_share_the_replicas_within_their_limit():
    h = tools(num_replicas=2, max_ongoing_requests=2)

    def many(handle):
        return [response.result() for response in [handle.crowd.remote() for _ in range(200)]]

    elsewhere = mobula.remote(many).remote(serve.get_app_handle("default"))
    with ThreadPoolExecutor(4) as threads:
        ranks, crowds = zip(*itertools.chain(*threads.map(many, [h] * 4), mobula.get(elsewhere)), strict=True)
    assert set(ranks) == {0, 1}
    assert max(crowds) <= 2


def test_only_the_call_inside_a_dying_replica_fails():
    h = tools(max_ongoing_requests=1)
    fatal = h.die.remote()
    behind = [h.add.remote(n) for n in range(10)]
    with pytest.raises(RayActorError):
        fatal.result()
    assert [response.result() for response in behind] == list(range(1, 11))


def test_time_limit_back_pressure_and_cancelling():
    events = new_events()
    h = serve.run(held(events, max_ongoing_requests=1, max_queued_requests=1))
    running = h.remote()
    mobula.get(events.wait.remote("began"))
    queued = h.remote()
    refused = h.remote()
    with pytest.raises(BackPressureError):
        refused.result()
    with pytest.raises(TimeoutError):
        running.result(timeout_s=0.01)
    for response in (queued, running):
        response.cancel()
        with pytest.raises(RequestCancelledError):
            response.result()
    mobula.get(events.wait.remote("cancelled"))
    events.set.remote("go")
    assert h.remote().result() == "done"


def test_a_deployment_may_be_bound_twice_and_called_from_a_constructor():
    @serve.deployment
    class Constant:
        def __init__(self, value):
            self.value = value

        def __call__(self):
            return self.value

    @serve.deployment
    class Sum:
        def __init__(self, parts):
            self.total = sum(part.remote().result() for part in parts["all"])

        async def __call__(self):
            return self.total, await serve.get_deployment_handle("Constant_1").remote()

    one = Constant.bind(1)
    assert serve.run(Sum.bind({"all": [one, one, Constant.bind(5)]})).remote().result() == (7, 5)
    assert list(serve.status().applications["default"].deployments) == ["Constant", "Constant_1", "Sum"]


@pytest.mark.parametrize("how", ["call", "stream", "ignored"])
def test_a_cancelled_request_cancels_its_queued_calls(how):
    events = new_events()

    @serve.deployment(max_ongoing_requests=1)
    class Bank:
        def __init__(self):
            self.charged = []

        async def __call__(self, order):
            self.charged.append(order)
            await events.wait.remote("open")
            return self.charged

    @serve.deployment
    class Shop:
        def __init__(self, bank):
            self.bank = bank
            self.steps = {name: asyncio.Event() for name in ("slow", "withdrawn", "cancelled", "last")}

        async def reached(self, step):
            await self.steps[step].wait()

        async def __call__(self, order):
            payment = self.bank.remote(order)
            self.steps[order].set()
            try:
                await asyncio.sleep(3600 * (order == "withdrawn"))
            except asyncio.CancelledError:
                self.steps["cancelled"].set()
                if how != "ignored":
                    raise
                await self.reached("last")
            return await payment

        async def items(self, order):
            yield await self(order)

    shop = serve.run(Shop.bind(Bank.bind()))
    slow = shop.remote("slow")
    shop.reached.remote("slow").result()
    withdrawn = (shop.items.options(stream=True) if how == "stream" else shop).remote("withdrawn")
    shop.reached.remote("withdrawn").result()
    withdrawn.cancel()
    shop.reached.remote("cancelled").result()
    events.set.remote("open")
    slow.result()
    assert shop.remote("last").result() == ["slow", "last"]


def test_a_result_accepts_the_keyword_that_skips_the_check_of_ray():
    handle = serve.run(serve.deployment(lambda word: word.upper(), name="upper").bind())
    assert handle.remote("hi").result(_skip_asyncio_check=True) == "HI"


def test_a_get_of_responses_raises_without_waiting_for_an_earlier_one():
    @serve.deployment
    async def rank(fails):
        if fails:
            raise KeyError("bad batch")
        await asyncio.Event().wait()

    handle = serve.run(rank.bind())
    responses = [handle.remote(False), handle.remote(True)]
    with pytest.raises(KeyError):
        mobula.get(responses, timeout=60)
    with pytest.raises(mobula.exceptions.GetTimeoutError):
        mobula.get([responses[0], responses[0]], timeout=0.1)
    responses[0].cancel()
