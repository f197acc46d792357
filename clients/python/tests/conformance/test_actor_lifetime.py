"""How actors end: kill, exit, terminate, out of scope."""

from __future__ import annotations

import gc
import os
import time

import pytest
import ray
from ray.exceptions import ActorDiedError, RayActorError
from support.eventually import eventually

from .killing import kill_before_next_call
from .waiting import alive

pytestmark = pytest.mark.usefixtures("cluster")


@ray.remote(num_cpus=0)
class Actor:
    """Lives."""

    def pid(self):
        return os.getpid()

    def sleep(self, seconds):
        time.sleep(seconds)
        return "slept"

    def leave(self):
        ray.actor.exit_actor()

    def leave_file(self, path):
        import atexit

        atexit.register(lambda: open(path, "w").close())
        return os.getpid()


def released():
    """Waits until what was released before is known: an actor whose only handle is released now has ended."""
    actor = Actor.remote()
    pid = ray.get(actor.pid.remote())
    del actor
    gc.collect()
    eventually(lambda: not alive(pid))


def test_kill_fails_what_runs_and_what_waits():
    actor = Actor.remote()
    ray.get(actor.pid.remote())
    running = actor.sleep.remote(3600)
    queued = actor.pid.remote()
    ray.kill(actor)
    for ref in (running, queued, actor.pid.remote()):
        with pytest.raises(ActorDiedError):
            ray.get(ref, timeout=60)


def test_kill_ends_the_process():
    actor = Actor.remote()
    pid = ray.get(actor.pid.remote())
    ray.kill(actor)
    eventually(lambda: not alive(pid))


def test_kill_twice_is_fine():
    actor = Actor.remote()
    pid = ray.get(actor.pid.remote())
    ray.kill(actor)
    kill_before_next_call(actor)
    with pytest.raises(ActorDiedError):
        ray.get(actor.pid.remote(), timeout=60)
    eventually(lambda: not alive(pid))


def test_exit_actor_ends_after_the_call():
    actor = Actor.remote()
    pid = ray.get(actor.pid.remote())
    with pytest.raises(RayActorError):
        ray.get(actor.leave.remote())
    with pytest.raises(RayActorError):
        ray.get(actor.pid.remote())
    eventually(lambda: not alive(pid))


@pytest.mark.parametrize("kind", ["threaded", "asyncio"])
def test_exit_actor_waits_for_calls_that_run_and_begins_no_other(signal, kind, tmp_path):
    gate = signal()
    left = tmp_path / "left"

    def leave():
        try:
            ray.actor.exit_actor()
        finally:
            left.touch()

    @ray.remote(num_cpus=0, max_concurrency=2)
    class Threaded:
        def work(self):
            return ray.get(gate.wait.remote(), timeout=60) or "result"

        def leave(self):
            leave()

    @ray.remote(num_cpus=0, max_concurrency=2)
    class Asyncio:
        async def work(self):
            return await gate.wait.remote() or "result"

        async def leave(self):
            leave()

    actor = (Threaded if kind == "threaded" else Asyncio).remote()
    running = actor.work.remote()
    eventually(lambda: ray.get(gate.waiters.remote()) == 1)
    leaving = actor.leave.remote()
    later = actor.work.remote()
    eventually(left.exists)
    assert ray.wait([running], timeout=0.3) == ([], [running])
    ray.get(gate.send.remote())
    assert ray.get(running, timeout=60) == "result"
    for ref in (leaving, later, actor.work.remote()):
        with pytest.raises(RayActorError):
            ray.get(ref, timeout=60)


def test_exit_actor_is_not_a_crash():
    @ray.remote(max_restarts=-1, num_cpus=0)
    class Restarting:
        def leave(self):
            ray.actor.exit_actor()

        def f(self):
            return 1

    for end in ("leave", "__ray_terminate__"):
        actor = Restarting.remote()
        assert ray.get(actor.f.remote()) == 1
        with pytest.raises(RayActorError):
            ray.get(getattr(actor, end).remote())
        with pytest.raises(RayActorError):
            ray.get(actor.f.remote())


def test_exit_of_an_async_actor():
    @ray.remote(num_cpus=0)
    class Async:
        async def leave(self):
            ray.actor.exit_actor()

        async def f(self):
            return 1

    actor = Async.remote()
    assert ray.get(actor.f.remote()) == 1
    with pytest.raises(RayActorError):
        ray.get(actor.leave.remote())


def test_terminate_comes_after_what_was_called_before(tmp_path):
    path = tmp_path / "left"
    actor = Actor.remote()
    pid = ray.get(actor.leave_file.remote(str(path)))
    before = actor.sleep.remote(0.2)
    actor.__ray_terminate__.remote()
    assert ray.get(before) == "slept"
    eventually(lambda: not alive(pid))
    assert path.exists()


def test_an_actor_ends_when_its_last_handle_is_gone():
    actor = Actor.remote()
    pid = ray.get(actor.pid.remote())
    del actor
    gc.collect()
    eventually(lambda: not alive(pid))


def test_an_actor_out_of_scope_finishes_its_calls():
    ref = Actor.remote().sleep.remote(0.3)
    gc.collect()
    assert ray.get(ref) == "slept"


def test_an_actor_lives_while_a_stored_handle_does():
    actor = Actor.remote()
    pid = ray.get(actor.pid.remote())
    stored = ray.put([actor])
    del actor
    gc.collect()
    released()
    assert alive(pid)
    assert ray.get(ray.get(stored)[0].pid.remote()) == pid


def test_an_actor_lives_while_another_actor_holds_it():
    @ray.remote(num_cpus=0)
    class Holder:
        def hold(self, handles):
            self.handle = handles[0]

        def ask(self):
            return ray.get(self.handle.pid.remote())

    holder = Holder.remote()
    actor = Actor.remote()
    ray.get(holder.hold.remote([actor]))
    pid = ray.get(actor.pid.remote())
    del actor
    gc.collect()
    released()
    assert ray.get(holder.ask.remote()) == pid


class Witness:
    """Writes down how it ends."""

    def __init__(self, path):
        import atexit

        self.path = path
        atexit.register(self.write, "exit handler")

    def write(self, words):
        with open(self.path, "a") as file:
            file.write(words + "\n")

    def pid(self):
        return os.getpid()

    def leave(self):
        ray.actor.exit_actor()

    def __ray_shutdown__(self):
        self.write("shutdown")


class AsyncWitness(Witness):
    """The same with an event loop."""

    async def later(self):
        return 1


@pytest.mark.parametrize("kind", [Witness, AsyncWitness, "threads"], ids=["sync", "async", "threads"])
@pytest.mark.parametrize(
    ("how", "seen"),
    [
        ("terminate", ["shutdown", "exit handler"]),
        ("scope", ["shutdown", "exit handler"]),
        ("exit", ["shutdown", "exit handler"]),
        ("kill", []),
    ],
)
def test_what_runs_when_an_actor_ends(tmp_path, kind, how, seen):
    path = tmp_path / "seen"
    options = {"max_concurrency": 2} if kind == "threads" else {}
    actor = ray.remote(num_cpus=0, **options)(Witness if kind == "threads" else kind).remote(str(path))
    pid = ray.get(actor.pid.remote())
    if how == "terminate":
        actor.__ray_terminate__.remote()
    elif how == "scope":
        del actor
        gc.collect()
    elif how == "kill":
        ray.kill(actor)
    else:
        with pytest.raises(RayActorError):
            ray.get(actor.leave.remote())
    eventually(lambda: not alive(pid))
    assert (path.read_text().splitlines() if path.exists() else []) == seen


def test_del_runs_last_when_an_actor_ends(tmp_path):
    path = tmp_path / "seen"

    class Deleted:
        def pid(self):
            return os.getpid()

        def __del__(self):
            path.touch()

    actor = ray.remote(num_cpus=0)(Deleted).remote()
    pid = ray.get(actor.pid.remote())
    del actor
    gc.collect()
    eventually(lambda: not alive(pid))
    assert path.exists()


def test_a_shutdown_that_fails_ends_the_actor_all_the_same():
    class Failing:
        def pid(self):
            return os.getpid()

        def __ray_shutdown__(self):
            raise ValueError("at the end")

    actor = ray.remote(num_cpus=0)(Failing).remote()
    pid = ray.get(actor.pid.remote())
    actor.__ray_terminate__.remote()
    eventually(lambda: not alive(pid))


def test_an_abstract_class_is_refused_where_it_is_decorated():
    import abc

    class Abstract(abc.ABC):
        @abc.abstractmethod
        def f(self):
            """Is for others to write."""

    class Concrete(Abstract):
        def f(self):
            return 1

    with pytest.raises(TypeError, match=r"Can't instantiate abstract class .*Abstract.* abstract method '?f"):
        ray.remote(Abstract)
    assert ray.get(ray.remote(num_cpus=0)(Concrete).remote().f.remote()) == 1


def test_sys_exit_in_a_method_ends_the_actor():
    import sys

    @ray.remote(num_cpus=0)
    class Leaver:
        def leave(self):
            sys.exit(0)

        def f(self):
            return 1

    actor = Leaver.remote()
    with pytest.raises(RayActorError):
        ray.get(actor.leave.remote())
    with pytest.raises(RayActorError):
        ray.get(actor.f.remote())


def test_kill_while_the_constructor_runs():
    @ray.remote(num_cpus=0)
    class Slow:
        def __init__(self):
            time.sleep(3600)

        def f(self):
            return 1

    actor = Slow.remote()
    ref = actor.f.remote()
    ray.kill(actor)
    with pytest.raises(RayActorError):
        ray.get(ref, timeout=60)
