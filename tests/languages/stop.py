"""Stops streams and tasks of all languages, and prints a line for each case; see stopping_test.go."""

import asyncio
import gc
import itertools
import time
from functools import partial
from pathlib import Path

import endless
import pytest

import mobula
from mobula.exceptions import TaskCancelledError, TimeLimitExceededError

PACKAGE = "github.com/mobula-dev/mobula/tests/languages/tools."


def go(name):
    return mobula.go_function(PACKAGE + name, executable="./tools")


def typescript(name):
    return mobula.typescript_function("./endless.js#" + name)


def leave(start):
    for _ in start():
        break


def leave_async(start):
    async def read():
        async for _ in start():
            break

    asyncio.run(read())


def deadline(start):
    async def read():
        try:
            async with asyncio.timeout(0.005):
                async for _ in start():
                    await asyncio.sleep(0)
        except TimeoutError:
            pass

    asyncio.run(read())


def cancel(start):
    stream = start()
    next(stream)
    mobula.cancel(stream)
    with pytest.raises(TaskCancelledError):
        mobula.get(list(stream))


gc.disable()  # Stopping must not wait for the collection of cycles.
mobula.init(num_cpus=1)
go_clock = mobula.go_actor(PACKAGE + "Clock", executable="./tools")
python_clock = mobula.remote(endless.Clock)
actors = [cls.options(max_concurrency=n).remote() for cls in (go_clock, python_clock) for n in (1, 2)]
async_clock = mobula.remote(endless.AsyncClock).remote()
typescript_clock = mobula.typescript_actor("./endless.js#Clock").remote()
producers = {
    "go task": go("Ticks"),
    "go isolated task": go("Ticks").options(time_limit=3600),
    "go actor": actors[0].Ticks,
    "go concurrent actor": actors[1].Ticks,
    "python task": mobula.remote(endless.ticks),
    "python async task": mobula.remote(endless.aticks),
    "python actor": actors[2].ticks,
    "python threaded actor": actors[3].ticks,
    "python async actor": async_clock.aticks,
    "python sync method of async actor": async_clock.ticks,
    "typescript task": typescript("ticks"),
    "typescript async task": typescript("aticks"),
    "typescript actor": typescript_clock.ticks,
    "typescript async actor": typescript_clock.aticks,
}
for (kind, producer), stop, backpressure in itertools.product(
    producers.items(), (leave, leave_async, deadline, cancel), (-1, 1)
):
    path = Path(f"python stops {kind} by {stop.__name__} {backpressure}").absolute()
    print(path.name, end="", flush=True)
    stop(
        partial(
            producer.options(num_returns="streaming", _generator_backpressure_num_objects=backpressure).remote,
            str(path),
        )
    )
    while not path.exists():
        time.sleep(0.001)
    print(" ok")
for spin in (go("Spin"), mobula.remote(endless.spin), typescript("spin")):
    with pytest.raises(TimeLimitExceededError):
        mobula.get(spin.options(time_limit=0.02).remote())
    print("time limit ok")
