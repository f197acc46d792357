"""The option memory_limit, with the control groups of this machine and with polling alone."""

from __future__ import annotations

import json
import os
import pickle
import subprocess
import sys
import time
from collections.abc import Iterator
from typing import Any

import numpy as np
import pytest
from support.eventually import eventually

import mobula
from mobula.exceptions import ActorUnavailableError, OutOfMemoryError
from mobula.util import ActorPool, state

pytestmark = pytest.mark.needs("memory usage")

MIB = 1 << 20
LIMIT = 256 * MIB


@pytest.fixture(scope="module", params=["1", "0"], ids=["groups", "polling"], autouse=True)
def node(binary: str, request: pytest.FixtureRequest) -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("MOBULA_CGROUPS", request.param)
        mobula.init("local", num_cpus=2, object_store_memory=600 * MIB, log_to_driver=False)
    yield
    mobula.shutdown()


def hog(mebibytes: int, seconds: float = 3600) -> int:
    kept = b"x" * (mebibytes * MIB)
    time.sleep(seconds)
    return len(kept)


def own_row() -> Any:
    """Returns the listing of the running task, once the node has measured it."""
    by_id = [("task_id", "=", mobula.get_runtime_context().get_task_id())]
    return eventually(lambda: [row for row in state.list_tasks(filters=by_id) if row.peak_memory_bytes])[0]


def listed(binary: str, kind: str) -> list[dict[str, Any]]:
    address = mobula.init(ignore_reinit_error=True)["session_dir"]
    output = subprocess.check_output([binary, "list", kind, "--json", "--address", address], timeout=60)
    return json.loads(output)[kind]


def test_a_task_over_its_limit_fails_with_its_peak_and_its_limit(binary: str) -> None:
    with pytest.raises(OutOfMemoryError, match=r"exceeded its memory limit of 256\.0 MiB") as raised:
        mobula.get(mobula.remote(memory_limit=LIMIT)(hog).remote(400), timeout=60)
    for error in (raised.value, pickle.loads(pickle.dumps(raised.value))):
        assert error.memory_limit == LIMIT
        assert LIMIT <= error.peak_memory < 600 * MIB
    (task,) = [task for task in listed(binary, "tasks") if "memory limit" in task["error"] and "hog" in task["error"]]
    assert (task["attempt"], task["peak_memory_bytes"]) == (1, raised.value.peak_memory)
    assert raised.value.peak_memory in [row.peak_memory_bytes for row in state.list_tasks()]


def test_the_subprocesses_of_a_task_count() -> None:
    @mobula.remote(memory_limit=LIMIT)
    def spawn() -> None:
        program = f"import time; kept = b'x' * {400 * MIB}; time.sleep(3600)"
        subprocess.run([sys.executable, "-c", program], start_new_session=True, check=False)
        time.sleep(3600)

    with pytest.raises(OutOfMemoryError, match="memory limit"):
        mobula.get(spawn.remote(), timeout=60)


def test_memory_that_forks_share_counts_once() -> None:
    @mobula.remote(memory_limit=LIMIT)
    def fork() -> int:
        kept = b"x" * (100 * MIB)
        eventually(lambda: own_row().peak_memory_bytes > 100 * MIB)
        alone = own_row().peak_memory_bytes
        reader, writer = os.pipe()
        for _ in range(4):
            if os.fork() == 0:
                os.close(writer)
                private = b"y" * (12 * MIB)
                os.read(reader, len(private))  # It returns when the parent closes the pipe.
                os._exit(0)
        eventually(lambda: own_row().peak_memory_bytes > alone + 30 * MIB, "a reading with the forks")
        os.close(writer)
        return len(kept) + sum(os.wait()[1] for _ in range(4))

    assert mobula.get(fork.remote(), timeout=60) == 100 * MIB


def test_stored_objects_count_neither_against_their_writer_nor_against_their_reader() -> None:
    @mobula.remote(memory_limit=LIMIT)
    def write() -> list[Any]:
        return [mobula.put(np.ones(50 * MIB, np.uint8)) for _ in range(8)]

    @mobula.remote(memory_limit=LIMIT)
    def read(refs: list[Any]) -> int:
        arrays = mobula.get(refs)
        total = sum(int(array[::4096].sum()) for array in arrays)
        before = own_row().peak_memory_bytes
        arrays.append(np.ones(40 * MIB, np.uint8))
        eventually(lambda: own_row().peak_memory_bytes > before + 20 * MIB, "a reading with the objects mapped")
        return total

    assert mobula.get(read.remote(write.remote()), timeout=60) == 400 * MIB // 4096


@mobula.remote(memory_limit=LIMIT)
class Hog:
    def take(self, mebibytes: int) -> int:
        return hog(mebibytes) if mebibytes else 0


def test_the_call_that_restarts_an_actor_gets_its_peak_and_its_limit() -> None:
    with pytest.raises(ActorUnavailableError) as raised:
        mobula.get(Hog.options(max_restarts=1).remote().take.remote(400), timeout=60)
    assert raised.value.peak_memory >= raised.value.memory_limit == LIMIT


def test_an_actor_over_its_limit_leaves_its_pool() -> None:
    pool = ActorPool([Hog.remote(), Hog.remote()])
    pool.submit(lambda actor, size: actor.take.remote(size), 400)
    with pytest.raises(OutOfMemoryError):
        pool.get_next(timeout=60)
    assert list(pool.map(lambda actor, size: actor.take.remote(size), [0] * 4)) == [0] * 4


def test_a_leaking_actor_shows_its_peak_and_dies_alone(binary: str) -> None:
    @mobula.remote
    class Leaky:
        def __init__(self) -> None:
            self.kept: list[bytes] = []

        def leak(self, mebibytes: int, seconds: float = 0) -> int:
            self.kept.append(b"x" * (mebibytes * MIB))
            time.sleep(seconds)
            return len(self.kept)

    leaky, neighbour = Leaky.options(memory_limit=LIMIT, name="leaky").remote(), Leaky.remote()
    assert mobula.get([leaky.leak.remote(100), neighbour.leak.remote(1)]) == [1, 1]
    eventually(
        lambda: any(
            a["name"] == "leaky" and (a["peak_memory_bytes"] or 0) > 100 * MIB for a in listed(binary, "actors")
        )
    )
    assert state.list_actors(filters=[("name", "=", "leaky")])[0].peak_memory_bytes > 100 * MIB
    assert sum(work["name"].endswith("Leaky") for w in listed(binary, "workers") for work in w["running"]) == 2
    with pytest.raises(OutOfMemoryError) as raised:
        mobula.get(leaky.leak.remote(300, 3600), timeout=60)
    assert raised.value.memory_limit == LIMIT
    assert mobula.get(neighbour.leak.remote(1)) == 2
