"""Tasks, actors, streams, large values, spilling, cancellation and the loss of processes, on the node of a program."""

import os
import signal
import time
from collections.abc import Iterator

import numpy as np

import mobula
from mobula.exceptions import TaskCancelledError


@mobula.remote
def filled(value: int) -> np.ndarray:
    return np.full(8 << 20, value, dtype=np.uint8)


@mobula.remote
def nested() -> int:
    return int(mobula.get(filled.remote(7))[-1])


@mobula.remote
def count(limit: int, then_sleep_s: float = 0) -> Iterator[int]:
    yield from range(limit)
    time.sleep(then_sleep_s)


@mobula.remote(max_restarts=-1, max_task_retries=-1)
class Process:
    async def ids(self) -> tuple[int, int]:
        return os.getpid(), os.getppid()


mobula.init(num_cpus=2, object_store_memory=80 << 20)
assert mobula.get(nested.remote()) == 7
assert [mobula.get(ref) for ref in count.remote(3)] == [0, 1, 2]

# These values are twice as large as the store.
refs = [filled.remote(i) if i % 2 else mobula.put(np.full(8 << 20, i, dtype=np.uint8)) for i in range(20)]
mobula.wait(refs, num_returns=len(refs), fetch_local=False)
assert all((mobula.get(ref) == i).all() for i, ref in enumerate(refs))

stream = count.remote(1, 3600)
next(stream)
mobula.cancel(stream)
try:
    mobula.get(next(stream))
except TaskCancelledError:
    pass
else:
    raise AssertionError("the task was not cancelled")

actor = Process.remote()
for victim in range(2):  # first the worker, and then the zygote
    before = mobula.get(actor.ids.remote())
    os.kill(before[victim], signal.SIGKILL)
    while mobula.get(actor.ids.remote())[0] == before[0]:
        time.sleep(0.1)

variable = mobula.remote(lambda: os.environ["COLOUR"]).options(runtime_env={"env_vars": {"COLOUR": "blue"}})
assert mobula.get(variable.remote()) == "blue"
mobula.shutdown()
print("ok")
