"""The concurrency groups of an async actor can share asyncio's locks and queues, although each has its own loop."""

import asyncio
import threading

import pytest

import mobula

pytestmark = pytest.mark.usefixtures("node")


@mobula.remote(num_cpus=0, concurrency_groups={"a": 10, "b": 10})
class Groups:
    def __init__(self, create):
        self.shared = create()

    async def run(self, function):
        return await function(self.shared)


def in_groups(create, **functions):
    """Runs each function in the group of its name, with one object that all of them share."""
    actor = Groups.remote(create)
    refs = [actor.run.options(concurrency_group=group).remote(function) for group, function in functions.items()]
    mobula.get(mobula.wait(refs, timeout=120)[0])  # If one function fails, the other may wait for ever.
    return mobula.get(refs, timeout=120)


async def suspended(coroutine):
    """Starts a coroutine, and returns its task once that waits."""
    task = asyncio.create_task(coroutine)
    await asyncio.sleep(0)
    assert not task.done(), task.result()
    return task


async def hold(lock):
    async with lock:
        pass


async def await_notice(condition):
    async with condition:
        await condition.wait()


async def notify(condition):
    async with condition:
        condition.notify_all()


@pytest.mark.parametrize(
    ("kind", "block", "wait", "wake"),
    [
        (asyncio.Lock, lambda x: x.acquire(), hold, lambda x: x.release()),
        (asyncio.BoundedSemaphore, lambda x: x.acquire(), hold, lambda x: x.release()),
        (asyncio.Event, None, lambda x: x.wait(), lambda x: x.set()),
        (asyncio.Condition, None, await_notice, notify),
        (asyncio.Queue, None, lambda x: x.get(), lambda x: [x.put_nowait(1), x.put_nowait(2)]),
    ],
    ids=["lock", "semaphore", "event", "condition", "queue"],
)
def test_two_groups_wait_for_one_object(kind, block, wait, wake):
    async def first(shared):
        subject, turns = shared
        if block:
            await block(subject)
        waiter = await suspended(wait(subject))
        await asyncio.to_thread(turns.wait, 60)
        await waiter
        return "woken"

    async def second(shared):
        subject, turns = shared
        await asyncio.to_thread(turns.wait, 60)
        waiter = await suspended(wait(subject))
        if asyncio.iscoroutine(waking := wake(subject)):
            await waking
        await waiter
        return "woken"

    assert in_groups(lambda: (kind(), threading.Barrier(2)), a=first, b=second) == ["woken", "woken"]


def test_no_other_group_uses_a_queue_between_the_check_for_an_item_and_the_wait():
    class Stalling(asyncio.Queue):
        """Gives the other group time to put an item after `get` has found none. That item would wake nobody."""

        def __init__(self):
            super().__init__()
            self.checked = threading.Event()
            self.filled = threading.Event()

        def empty(self):
            is_empty = super().empty()
            if not self.checked.is_set():
                self.checked.set()
                self.overtaken = self.filled.wait(0.5)
            return is_empty

    async def take(queue):
        getter = await suspended(queue.get())
        return "overtaken" if queue.overtaken else await getter

    async def give(queue):
        assert queue.checked.wait(60)
        queue.put_nowait("item")
        queue.filled.set()

    assert in_groups(Stalling, a=take, b=give) == ["item", None]


def test_a_cancelled_waiter_leaves_the_lock_to_the_next():
    async def cancel_one(lock):
        await lock.acquire()
        cancelled = await suspended(hold(lock))
        following = await suspended(hold(lock))
        lock.release()
        cancelled.cancel()
        await following
        return cancelled.cancelled(), lock.locked()

    assert in_groups(asyncio.Lock, a=cancel_one) == [(True, False)]
