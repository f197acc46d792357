"""@serve.batch, which needs no node."""

import asyncio

import pandas as pd
import pytest

from mobula import serve

NEVER = 1000


async def test_a_batch_runs_when_it_is_full_or_its_time_is_up():
    @serve.batch(max_batch_size=2, batch_wait_timeout_s=NEVER)
    async def company(xs, *, ys):
        return [(x, ys) for x in xs]

    assert await asyncio.gather(*(company(n, ys=-n) for n in range(4))) == [
        (0, [0, -1]),
        (1, [0, -1]),
        (2, [-2, -3]),
        (3, [-2, -3]),
    ]
    company.set_batch_wait_timeout_s(0.001)
    assert await company(1, ys=2) == (1, [2])


async def test_instances_have_batches_of_their_own():
    class Model:
        @serve.batch
        async def who(self, xs):
            return [(self, len(xs))] * len(xs)

    a = Model()
    b = Model()
    assert await asyncio.gather(a.who(1), b.who(1), a.who(1)) == [(a, 2), (b, 1), (a, 2)]


async def test_an_error_is_that_of_its_batch_only():
    @serve.batch(max_batch_size=2)
    async def invert(xs):
        return [1 / x for x in xs if x >= 0]

    results = await asyncio.gather(*map(invert, [0, 1, -1, 1, 2]), return_exceptions=True)
    assert [type(result).__name__ for result in results] == ["ZeroDivisionError"] * 2 + ["RayServeException"] * 2 + [
        "float"
    ]


@pytest.mark.parametrize("kind", [dict, set, pd.DataFrame])
async def test_keys_and_columns_are_not_taken_for_results(kind):
    @serve.batch(max_batch_size=2, batch_wait_timeout_s=NEVER)
    async def classify(xs):
        return kind({"label": xs, "score": xs})

    for result in await asyncio.gather(classify(1), classify(2), return_exceptions=True):
        assert f"must give a list of 2 results for its batch, and gave a {kind.__name__}" in str(result)


async def test_a_cancelled_call_is_left_out():
    @serve.batch(max_batch_size=2, batch_wait_timeout_s=NEVER)
    async def company(xs):
        return [xs] * len(xs)

    gone = asyncio.create_task(company(0))
    await asyncio.sleep(0)
    gone.cancel()
    assert await asyncio.gather(company(1), company(2)) == [[1, 2], [1, 2]]


async def test_batches_run_side_by_side_and_are_measured_by_a_function():
    both = asyncio.Barrier(2)

    @serve.batch(max_batch_size=10, batch_size_fn=sum, max_concurrent_batches=2, batch_wait_timeout_s=NEVER)
    async def company(xs):
        await both.wait()
        return [xs] * len(xs)

    assert await asyncio.gather(*map(company, [4, 5, 10])) == [[4, 5], [4, 5], [10]]
    with pytest.raises(serve.exceptions.RayServeException, match="single call"):
        await company(11)


async def test_a_generator_streams_to_each_caller():
    @serve.batch
    async def count(limits):
        for n in range(max(limits)):
            yield [n if n < limit else StopIteration for limit in limits]

    async def read(limit):
        return [n async for n in count(limit)]

    assert await asyncio.gather(read(1), read(3)) == [[0], [0, 1, 2]]


def test_a_replica_has_room_for_two_batches_by_default():
    @serve.deployment
    class Model:
        @serve.batch(max_batch_size=32)
        async def __call__(self, xs):
            return xs

    assert (Model.max_ongoing_requests, Model.options(max_ongoing_requests=3).max_ongoing_requests) == (64, 3)
