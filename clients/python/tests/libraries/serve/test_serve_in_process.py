"""The parts of Serve that need no cluster: local testing mode and the cache of multiplexed models."""

import asyncio
import os
import subprocess
import sys
import threading

import pytest

from mobula import serve
from mobula.serve import _context
from mobula.serve.exceptions import DeployError, RequestCancelledError


@pytest.mark.parametrize(
    "modules", ["mobula.serve, starlette", "starlette, mobula.serve", "mobula.serve, starlette.datastructures"]
)
def test_importing_serve_imports_the_modules_of_starlette(modules):
    subprocess.run([sys.executable, "-c", f"import {modules}; starlette.requests, starlette.responses"], check=True)


def test_local_testing_mode_runs_an_application_in_this_process():
    began = threading.Event()
    cancelled = threading.Event()

    @serve.deployment(user_config=10)
    class Model:
        def reconfigure(self, factor):
            self.factor = factor

        def __call__(self, n):
            return self.factor // n

        def count(self, n):
            yield from range(n)
            raise KeyError(serve.get_multiplexed_model_id())

        async def hang(self):
            try:
                began.set()
                await asyncio.Future()
            finally:
                cancelled.set()

    @serve.deployment
    class Front:
        async def __init__(self, model):
            self.model = model

        async def __call__(self, n):
            return os.getpid(), await self.model.remote(self.model.remote(n))

        async def count(self):
            async for n in self.model.count.options(stream=True, multiplexed_model_id="m").remote(2):
                yield n

        async def hang(self):
            await self.model.hang.remote()

    handle = serve.run(Front.bind(Model.bind()), _local_testing_mode=True)
    assert handle.remote(5).result() == (os.getpid(), 5)
    with pytest.raises(ZeroDivisionError):
        handle.remote(0).result()
    items = handle.count.options(stream=True).remote()
    assert [next(items), next(items)] == [0, 1]
    with pytest.raises(KeyError, match="m"):
        next(items)
    response = handle.hang.remote()
    assert began.wait(60)
    response.cancel()
    assert cancelled.wait(60)
    with pytest.raises(RequestCancelledError):
        response.result()
    with pytest.raises(DeployError, match="TypeError"):
        serve.run(Front.bind(), _local_testing_mode=True)


@pytest.mark.parametrize("limit", [1, 2])
def test_models_that_are_loading_or_in_use_count_towards_the_limit(limit):
    held = set()
    counts = []

    class Model:
        def __init__(self, name):
            self.name, self.cycle = name, self
            held.add(id(self))
            counts.append(len(held))

        def __del__(self):
            held.remove(id(self))

    @serve.multiplexed(max_num_models_per_replica=limit)
    async def load(name):
        await asyncio.sleep(0)
        return Model(name) if name != "bad" else {}[name]

    async def request(name):
        _context.request.set(_context.Request("id", name))
        model = await load(name)
        for _ in range(20):
            await asyncio.sleep(0)
        return model.name

    async def both():
        _context.request.set(_context.Request("id"))
        return [(await load(name)).name for name in "ab"]

    async def main():
        return await asyncio.gather(*map(request, ["a", "bad", "b", "a", "c"]), both(), return_exceptions=True)

    a, bad, *others = asyncio.run(main())
    assert (a, type(bad), others) == ("a", KeyError, ["b", "a", "c", ["a", "b"]])
    assert max(counts) == limit
