"""Several threads may use a remote function or class for the first time at once, or share the state of an actor."""

import asyncio
import gc
import pickle
import sys
import threading
import time
import warnings
from concurrent.futures import ThreadPoolExecutor

import pytest

import mobula
from mobula import _values

THREADS = 6


def together(function):
    """Calls a function on threads whose stacks have different depths."""
    barrier = threading.Barrier(THREADS)

    def call(depth):
        if depth:
            return call(depth - 1)
        barrier.wait()
        return function()

    with ThreadPoolExecutor(THREADS) as threads:
        return list(threads.map(call, range(THREADS)))


class Registry:
    def name(self):
        return "registry"


def test_get_if_exists_while_finalizers_let_other_threads_run(node):
    class Garbage:
        def __init__(self):
            self.me = self

        def __del__(self):
            if not done.is_set():
                time.sleep(0.001)
                Garbage()

    done = threading.Event()
    threshold = gc.get_threshold()
    filters = list(warnings.filters)
    registry = mobula.remote(num_cpus=0)(Registry)
    gc.set_threshold(100)
    Garbage()
    try:
        handles = together(lambda: registry.options(name="registry", get_if_exists=True).remote())
    finally:
        done.set()
        gc.set_threshold(*threshold)
    assert len(set(handles)) == 1
    assert warnings.filters == filters


@pytest.mark.parametrize("code", [Registry.name, Registry])
def test_an_unpickled_definition_is_complete_for_every_thread(code):
    pickled = _values.dumps(mobula.remote(code))
    interval = sys.getswitchinterval()
    sys.setswitchinterval(1e-6)
    try:
        for _ in range(50):
            definition = pickle.loads(pickled)
            together(lambda definition=definition: (definition._code, definition.options(num_cpus=0)._code))
    finally:
        sys.setswitchinterval(interval)


def test_a_waiter_continues_only_after_the_group_that_has_set_its_event_yields(node):
    @mobula.remote(num_cpus=0, concurrency_groups={"other": 1})
    class Actor:
        def __init__(self):
            self.event = asyncio.Event()
            self.waiting = threading.Event()
            self.order = []

        async def wait(self):
            asyncio.get_running_loop().call_soon(self.waiting.set)
            await self.event.wait()
            return [*self.order, "woken"]

        @mobula.method(concurrency_group="other")
        async def set(self):
            assert self.waiting.wait(60)
            self.event.set()
            time.sleep(0.2)  # A waiter that was woken at once would run now.
            self.order.append("set")

    actor = Actor.remote()
    assert mobula.get([actor.wait.remote(), actor.set.remote()], timeout=60) == [["set", "woken"], None]
