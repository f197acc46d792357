"""Runs random programs with concurrent actors and streams, and prints what each has observed as a line of JSON.

It runs on Ray and on Mobula.

The arguments are the first seed and the number of seeds. Calls wait for files and not for times, so a seed always
observes the same.
"""

import asyncio
import contextlib
import contextvars
import json
import os
import random
import signal
import sys
import tempfile
import threading
import time
from pathlib import Path

import ray

PATIENCE = 60


def appears(path):
    deadline = time.monotonic() + PATIENCE
    while not path.exists() and time.monotonic() < deadline:
        time.sleep(0.01)
    return path.exists()


def outcome(ref):
    try:
        return ray.get(ref, timeout=PATIENCE)
    except ray.exceptions.TaskCancelledError:
        return "cancelled"
    except ray.exceptions.RayTaskError as e:
        return f"raised {type(e.cause).__name__} with {[len(a) if isinstance(a, bytes) else a for a in e.cause.args]}"
    except ray.exceptions.RayActorError:  # Ray reports a process that is just exiting as dead or as unavailable
        return "actor error"
    except ray.exceptions.RayError as e:
        return type(e).__name__


class Threaded:
    def __init__(self):
        self.label = contextvars.ContextVar("label", default="none")

    def pid(self):
        return os.getpid()

    def block(self, started, released):
        started.touch()
        return appears(released)

    def fail(self, size):
        raise KeyError(bytes(size))

    def leave(self):
        ray.actor.exit_actor()

    def leave_and_catch(self):
        with contextlib.suppress(BaseException):
            ray.actor.exit_actor()
        return "caught"


class Async(Threaded):
    async def hold(self, started, released):
        started.touch()
        while not released.exists():
            await asyncio.sleep(0.01)
        return True

    async def relabel(self, label):
        before = self.label.get()
        self.label.set(label)
        await asyncio.sleep(0)
        return before, self.label.get()

    async def exit(self):
        ray.actor.exit_actor()

    async def leave_in_gather(self):
        await asyncio.gather(self.exit())

    async def leave_later(self, told):
        async def later():
            while not told.exists():
                await asyncio.sleep(0.01)
            await self.exit()

        self.later = asyncio.create_task(later())
        return "planned"


def call(actor, method, group, *args):
    return getattr(actor, method).options(**({"concurrency_group": group} if group else {})).remote(*args)


def actor_program(r, folder):
    """Fills some groups with calls, probes the others, perhaps stops the actor, and lets the calls finish."""
    is_async = r.random() < 0.7
    groups = {name: r.randint(1, 3) for name in ("a", "b")[: r.randrange(3)]}
    limits = {"": r.randint(2, 3), **groups}
    options = {"concurrency_groups": groups} if groups else {}
    actor = ray.remote(num_cpus=0, max_concurrency=limits[""], **options)(Async if is_async else Threaded).remote()
    pid = ray.get(actor.pid.remote())
    released = folder / "released"
    seen = [f"async={is_async} limits={limits}"]
    free = r.choice(list(limits))
    held = []
    for group, limit in limits.items():
        count = r.randint(0, limit - (group == free))
        for number in range(count):
            method = "block" if not is_async or (group != free and number == count - 1 and r.random() < 0.7) else "hold"
            started = folder / f"started-{group}-{number}"
            held.append((group, method, call(actor, method, group, started, released)))
            seen.append([group, method, appears(started)])
    seen.append(outcome(call(actor, "fail", free, r.choice([1, 300_000, 3_000_000]))))
    if is_async:
        seen.append([outcome(ref) for ref in [call(actor, "relabel", free, n) for n in range(r.randint(1, 6))]])
    endings = [
        "none",
        "leave",
        "leave_and_catch",
        *(["cancel", "leave_in_gather", "leave_later", "sigterm"] if is_async else []),
    ]
    ending = r.choice(endings)
    seen.append(ending)
    if ending == "cancel":
        for ref in [ref for group, _, ref in held if group == free]:
            ray.cancel(ref)
            seen.append(outcome(ref))
    elif ending == "sigterm":
        os.kill(pid, signal.SIGTERM)
    elif ending == "leave_later":
        seen.append(outcome(call(actor, ending, free, folder / "told")))
        (folder / "told").touch()
    elif ending != "none":
        seen.append(outcome(call(actor, ending, free)))
    released.touch()
    seen.append([outcome(ref) for _, _, ref in held])
    deadline = time.monotonic() + (0 if ending in ("none", "cancel") else PATIENCE)
    while (last := outcome(actor.pid.remote())) == pid and time.monotonic() < deadline:
        time.sleep(0.05)
    ray.kill(actor)
    return [*seen, "alive" if last == pid else last]


def produce(attempts, plan):
    with attempts.open("a") as file:
        file.write("x")
    attempt = attempts.stat().st_size
    count, error = plan[attempt - 1]
    for item in range(count):  # noqa: UP028  # Ray sends values to a generator, which a range refuses.
        yield item
    if error is not None:
        raise error(f"attempt {attempt}")


class Producer:
    def produce(self, attempts, plan):
        yield from produce(attempts, plan)


class AsyncProducer:
    async def produce(self, attempts, plan):
        for item in produce(attempts, plan):
            await asyncio.sleep(0)
            yield item


def read_with_wait(stream):
    while ray.wait([stream], timeout=PATIENCE)[0] and (ref := next(stream, None)) is not None:
        yield ref


def read_async(stream):
    async def read():
        return [ref async for ref in stream]

    return asyncio.run(read())


def read_on_a_thread(stream):
    refs = []
    thread = threading.Thread(target=refs.extend, args=(stream,))
    thread.start()
    thread.join()
    return refs


def stream_program(r, folder, producers):
    """Reads a generator whose attempts yield different numbers of items, and may raise."""
    retries = r.randrange(3)
    retried = r.choice([False, True, True, [KeyError]])
    # which items of a longer, earlier attempt arrive depends on timing
    counts = sorted(r.randrange(5) for _ in range(retries + 1))
    plan = [(count, r.choice([None, KeyError, KeyError, ValueError])) for count in counts]
    kind = r.choice(["task", "dynamic", "actor", "async actor"])
    seen = [f"{kind} retries={retries} retried={retried} plan={plan}"]
    if kind == "dynamic":
        options = {"num_returns": "dynamic", "max_retries": retries, "retry_exceptions": retried}
        refs = outcome(ray.remote(produce).options(**options).remote(folder / "attempts", plan))
        items = refs if isinstance(refs, str) else [outcome(ref) for ref in refs]
        # After a retry, Ray loses an error that retry_exceptions does not cover. Mobula has it as the last item.
        if isinstance(items, list) and (folder / "attempts").stat().st_size > 1:
            items = [item for item in items if not str(item).startswith("raised ValueError")]
        seen.append(items)
    else:
        if kind == "task":
            function = ray.remote(produce).options(max_retries=retries, retry_exceptions=retried)
        else:
            function = producers[kind].produce.options(max_task_retries=retries, retry_exceptions=retried)
        stream = function.remote(folder / "attempts", plan)
        read = r.choice([iter, read_with_wait, read_async, read_on_a_thread])
        seen += [read.__name__, items := [outcome(ref) for ref in read(stream)]]
        # Ray's completed() has an error only if retry_exceptions covers it
        if not any(isinstance(item, str) for item in items):
            seen.append(outcome(stream.completed()))
        seen += [len(ray.wait([stream], timeout=PATIENCE)[0]), stream.next_ready(), next(stream, "end")]
    return [*seen, (folder / "attempts").stat().st_size]


def main(first, count):
    ray.init(num_cpus=1, include_dashboard=False, log_to_driver=False)
    producers = {
        "actor": ray.remote(num_cpus=0)(Producer).remote(),
        "async actor": ray.remote(num_cpus=0)(AsyncProducer).remote(),
    }
    for seed in range(first, first + count):
        r = random.Random(seed)
        with tempfile.TemporaryDirectory() as folder:
            seen = actor_program(r, Path(folder)) if seed % 4 == 0 else stream_program(r, Path(folder), producers)
        print("observed", json.dumps([seed, *seen]), flush=True)


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
