"""Cancelling what waits, what runs, what has ended, and children."""

from __future__ import annotations

import asyncio
import time

import pytest
import ray
from ray.exceptions import RayError, TaskCancelledError, WorkerCrashedError
from support.eventually import eventually

pytestmark = pytest.mark.usefixtures("cluster")


@pytest.fixture(scope="module")
def sleep():
    @ray.remote(num_cpus=0, max_retries=0)
    def sleep(path, seconds=3600):
        open(path, "w").close()
        for _ in range(int(seconds * 20)):
            time.sleep(0.05)

    return sleep


def test_running_task_is_interrupted(sleep, tmp_path):
    path = tmp_path / "begun"
    ref = sleep.remote(str(path))
    eventually(path.exists)
    ray.cancel(ref)
    with pytest.raises(TaskCancelledError):
        ray.get(ref, timeout=60)


def test_running_task_sees_keyboard_interrupt(tmp_path):
    begun = tmp_path / "begun"
    seen = tmp_path / "seen"

    @ray.remote(max_retries=0)
    def work():
        try:
            begun.touch()
            for _ in range(72_000):
                time.sleep(0.05)
        except KeyboardInterrupt:
            seen.touch()
            raise

    ref = work.remote()
    eventually(begun.exists)
    ray.cancel(ref)
    with pytest.raises(TaskCancelledError):
        ray.get(ref, timeout=60)
    eventually(seen.exists)


def test_what_a_task_returns_after_its_interrupt_is_its_result(tmp_path):
    begun = tmp_path / "begun"

    @ray.remote(max_retries=0)
    def work():
        try:
            begun.touch()
            for _ in range(72_000):
                time.sleep(0.05)
        except KeyboardInterrupt:
            return "cleaned up"

    ref = work.remote()
    eventually(begun.exists)
    ray.cancel(ref)
    assert ray.get(ref, timeout=60) == "cleaned up"


def test_forced_cancel_kills_the_worker(sleep, tmp_path):
    path = tmp_path / "begun"
    ref = sleep.remote(str(path))
    eventually(path.exists)
    ray.cancel(ref, force=True)
    with pytest.raises((TaskCancelledError, WorkerCrashedError)):
        ray.get(ref, timeout=60)


def test_task_that_waits_for_an_argument_is_dropped(signal):
    gate = signal()

    @ray.remote
    def never(x):
        return x

    ref = never.remote(gate.wait.remote())
    ray.cancel(ref)
    with pytest.raises(TaskCancelledError):
        ray.get(ref, timeout=60)
    ray.get(gate.send.remote())


def test_task_that_waits_for_resources_is_dropped(sleep, tmp_path):
    hold = sleep.options(resources={"token": 2}).remote(str(tmp_path / "a"))
    eventually((tmp_path / "a").exists)
    waiting = sleep.options(resources={"token": 2}).remote(str(tmp_path / "b"))
    ray.cancel(waiting)
    with pytest.raises(TaskCancelledError):
        ray.get(waiting, timeout=60)
    ray.cancel(hold, force=True)
    assert not (tmp_path / "b").exists()


def test_finished_task_is_left_alone():
    @ray.remote
    def f():
        return 1

    for ref in (f.remote(), ray.put(1)):
        assert ray.get(ref) == 1
        ray.cancel(ref)
        assert ray.get(ref) == 1


def test_cancel_twice(sleep, tmp_path):
    ref = sleep.remote(str(tmp_path / "begun"))
    ray.cancel(ref)
    ray.cancel(ref)
    with pytest.raises(TaskCancelledError):
        ray.get(ref, timeout=60)


def test_dependents_of_a_cancelled_task_fail(sleep, tmp_path):
    @ray.remote
    def after(x):
        return x

    ref = sleep.remote(str(tmp_path / "begun"))
    child = after.remote(ref)
    ray.cancel(ref)
    with pytest.raises(RayError) as raised:
        ray.get(child, timeout=60)
    assert not isinstance(raised.value, ray.exceptions.GetTimeoutError)


def test_children_are_cancelled_too(sleep, tmp_path):
    path = tmp_path / "child"
    ended = tmp_path / "ended"

    @ray.remote(num_cpus=0, max_retries=0)
    def child():
        try:
            path.touch()
            for _ in range(72_000):
                time.sleep(0.05)
        except KeyboardInterrupt:
            ended.touch()
            raise

    @ray.remote(num_cpus=0, max_retries=0)
    def parent():
        return ray.get(child.remote())

    ref = parent.remote()
    eventually(path.exists)
    ray.cancel(ref)
    with pytest.raises(RayError) as raised:
        ray.get(ref, timeout=60)
    assert not isinstance(raised.value, ray.exceptions.GetTimeoutError)
    eventually(ended.exists)


def test_pending_method_is_dropped(tmp_path):
    @ray.remote(num_cpus=0)
    class Actor:
        def sleep(self):
            eventually((tmp_path / "cancelled").exists)
            return "slept"

    actor = Actor.remote()
    running = actor.sleep.remote()
    pending = actor.sleep.remote()
    ray.cancel(pending)
    # The node has handled the cancellation when it has handled a later call.
    ray.get(Actor.remote().__ray_ready__.remote())
    (tmp_path / "cancelled").touch()
    with pytest.raises(TaskCancelledError):
        ray.get(pending, timeout=60)
    assert ray.get(running, timeout=60) == "slept"


def test_running_async_method_is_cancelled():
    @ray.remote(num_cpus=0)
    class Actor:
        def __init__(self):
            self.begun = asyncio.Event()
            self.cancelled = False

        async def forever(self):
            self.begun.set()
            try:
                await asyncio.sleep(1000)
            except asyncio.CancelledError:
                self.cancelled = True
                raise

        async def wait(self):
            await self.begun.wait()

        async def was_cancelled(self):
            return self.cancelled

    actor = Actor.remote()
    ref = actor.forever.remote()
    ray.get(actor.wait.remote())
    ray.cancel(ref)
    with pytest.raises(TaskCancelledError):
        ray.get(ref, timeout=60)
    assert ray.get(actor.was_cancelled.remote()) is True


@pytest.mark.parametrize("threads", [1, 2])
def test_running_sync_method_goes_on_and_can_look(tmp_path, threads):
    begun = tmp_path / "begun"
    seen = tmp_path / "seen"
    ended = tmp_path / "ended"

    @ray.remote(num_cpus=0, max_concurrency=threads)
    class Actor:
        def work(self):
            begun.touch()
            for _ in range(180_000):
                time.sleep(0.02)
                if ray.get_runtime_context().is_canceled():
                    seen.touch()
                    break
            time.sleep(0.1)
            ended.touch()
            return "done"

        def live(self):
            return "alive"

    actor = Actor.remote()
    ref = actor.work.remote()
    eventually(begun.exists)
    ray.cancel(ref)
    with pytest.raises(TaskCancelledError):
        ray.get(ref, timeout=60)
    assert ended.exists() and seen.exists()
    assert ray.get(actor.live.remote()) == "alive"


def test_force_on_a_method_is_a_value_error():
    @ray.remote(num_cpus=0)
    class Actor:
        def f(self):
            time.sleep(0.2)

    actor = Actor.remote()
    ref = actor.f.remote()
    with pytest.raises(ValueError):
        ray.cancel(ref, force=True)


def test_cancelled_is_never_retried(tmp_path):
    path = tmp_path / "count"

    @ray.remote(max_retries=5, num_cpus=0, retry_exceptions=True)
    def work():
        with open(path, "a") as file:
            file.write(".")
        for _ in range(72_000):
            time.sleep(0.05)

    @ray.remote(num_cpus=0)
    def after():
        return 1

    ref = work.remote()
    eventually(lambda: path.exists() and path.read_text())
    ray.cancel(ref)
    with pytest.raises(TaskCancelledError):
        ray.get(ref, timeout=60)
    ray.get(after.remote(), timeout=60)  # a second attempt would have begun before it
    assert path.read_text() == "."


def test_worker_goes_on_after_an_interrupt(sleep, tmp_path):
    @ray.remote
    def f():
        return 1

    for i in range(3):
        path = tmp_path / str(i)
        ref = sleep.remote(str(path))
        eventually(path.exists)
        ray.cancel(ref)
        with pytest.raises(TaskCancelledError):
            ray.get(ref, timeout=60)
        assert ray.get(f.remote()) == 1


def test_async_method_that_catches_its_cancellation_is_cancelled_all_the_same():
    @ray.remote(num_cpus=0)
    class Actor:
        async def sleep(self, begun):
            await begun.send.remote()
            try:
                await asyncio.sleep(1000)
            except asyncio.CancelledError:
                return "cleaned up"

    @ray.remote(num_cpus=0)
    class Begun:
        def __init__(self):
            self.sent = asyncio.Event()

        async def send(self):
            self.sent.set()

        async def wait(self):
            await self.sent.wait()

    begun = Begun.remote()
    ref = Actor.remote().sleep.remote(begun)
    ray.get(begun.wait.remote())
    ray.cancel(ref)
    with pytest.raises(TaskCancelledError):
        ray.get(ref, timeout=60)


@ray.remote(num_cpus=0)
def answer(x):
    time.sleep(0.001)
    return x


@ray.remote(num_cpus=0)
class Plain:
    def answer(self, x):
        time.sleep(0.001)
        return x


@ray.remote(num_cpus=0)
class Asyncio:
    async def answer(self, x):
        await asyncio.sleep(0.001)
        return x


_CALLS = {
    "task": lambda: answer,
    "plain": lambda: Plain.remote().answer,
    "threaded": lambda: Plain.options(max_concurrency=3).remote().answer,
    "asyncio": lambda: Asyncio.remote().answer,
    "narrow asyncio": lambda: Asyncio.options(max_concurrency=2).remote().answer,
}
_FLAKY_ON_RAY = pytest.mark.mobula_only(
    "a Ray actor sometimes waits for a cancelled call that never arrives, and then fails the calls behind it"
)


@pytest.mark.quick_cases("task", "asyncio")
@pytest.mark.parametrize(
    "kind", [pytest.param(kind, marks=[] if kind in ("task", "threaded") else [_FLAKY_ON_RAY]) for kind in _CALLS]
)
def test_cancelling_touches_no_other_call_at_whatever_moment_it_comes(kind):
    call = _CALLS[kind]()
    ray.get(call.remote(0))
    for turn in range(10):
        refs = [call.remote(i) for i in range(30)]
        for i in range(turn % 3, 30, 3):
            time.sleep(i % 4 * 0.0005)
            ray.cancel(refs[i])
        for i, ref in enumerate(refs):
            try:
                assert ray.get(ref, timeout=60) == i
            except TaskCancelledError:
                assert i % 3 == turn % 3
