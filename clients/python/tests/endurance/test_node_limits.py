"""Programs that reach the limits of a node: the job's budget, the workers, and the number of different demands."""

from __future__ import annotations

import asyncio
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from support.eventually import eventually

import mobula
from mobula._session import objects, registry
from mobula.cluster_utils import Cluster

SIZE = 90_000
KINDS = ["puts", "tasks", "calls", "items"]


@pytest.fixture(autouse=True)
def _shut_down(binary: str) -> Iterator[None]:
    yield
    mobula.shutdown()


def image(number: int) -> bytes:
    return number.to_bytes(4, "big") * (SIZE // 4)


def images(count: int) -> Iterator[bytes]:
    yield from map(image, range(count))


class Camera:
    def take(self, number: int) -> bytes:
        return image(number)


def keep(kind: str, count: int) -> list[Any]:
    """Returns refs to the first images, when all of them are ready."""
    if kind == "puts":
        return [mobula.put(image(i)) for i in range(count)]
    if kind == "items":
        return list(mobula.remote(images).remote(count))
    maker: Any = mobula.remote(image if kind == "tasks" else Camera)
    maker = maker if kind == "tasks" else maker.remote().take
    refs = [maker.remote(i) for i in range(count)]
    mobula.wait(refs, num_returns=count)
    return refs


def check(refs: list[Any]) -> None:
    for at in range(0, len(refs), 100):
        assert mobula.get(refs[at : at + 100]) == [image(i) for i in range(at, at + 100)]
    same = mobula.remote(lambda value, i: value == image(i))
    assert all(mobula.get([same.remote(refs[i], i) for i in range(0, len(refs), 10)]))


@pytest.mark.quick_cases("tasks")
@pytest.mark.parametrize("kind", KINDS)
def test_small_values_above_the_budget_spill_and_leave_the_driver(kind: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("MOBULA_JOB_BYTES", "1MiB")
    monkeypatch.setattr(objects, "OVERFLOW_CACHE", 1 << 20)
    mobula.init(num_cpus=1, object_store_memory=8 << 20)
    refs = keep(kind, 300)
    assert mobula.get(refs[150], timeout=0) == image(150)
    check(refs)

    async def gather() -> list[bytes]:
        return list(await asyncio.gather(*refs[200:]))

    assert (
        asyncio.run(gather())
        == [future.result() for future in [ref.future() for ref in refs[200:]]]
        == list(images(300))[200:]
    )
    assert sum(ref._session.has_value(ref._id) for ref in refs) < 150


@pytest.mark.long
def test_small_values_above_the_budget_travel_between_nodes(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("MOBULA_JOB_BYTES", "1MiB")
    cluster.add_node(num_cpus=0, object_store_memory=8 << 20)
    cluster.add_node(num_cpus=1, object_store_memory=8 << 20)
    mobula.init(address=cluster.address)
    for kind in KINDS:
        check(keep(kind, 200))
    check(mobula.get(mobula.remote(keep).remote("puts", 200)))


@pytest.mark.long
def test_a_wait_for_the_worker_limit_prints_its_flag(
    monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("MOBULA_MAX_WORKERS", "1")
    mobula.init(num_cpus=1, log_to_driver=False)
    first: Any = mobula.remote(Camera).remote()
    mobula.get(first.take.remote(0))
    waiting = mobula.remote(image).remote(1)
    eventually(lambda: mobula.wait([waiting], timeout=0.1)[1] and "--max-workers" in capfd.readouterr().err)
    mobula.kill(first)
    assert mobula.get(waiting) == image(1)


def test_too_many_kept_options_fail_the_call_and_keep_the_session(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(registry, "_TEMPLATES_MAX", 3)
    mobula.init(num_cpus=1)
    kept = [mobula.remote(image).options(memory=i + 1) for i in range(4)]
    refs = [function.remote(0) for function in kept[:3]]
    with pytest.raises(ValueError, match="drop the results of options"):
        kept[3].remote(0)
    assert mobula.get(refs) == [image(0)] * 3


def keep_five_gigabytes(kind: str) -> None:
    """Runs in a process of its own, and prints the peak memory of the driver and of the node in MB."""
    mobula.init(num_cpus=2, object_store_memory=10**9)
    refs = keep(kind, 55_600)
    check(refs)
    for pid in ("self", refs[0]._session.node_pid):
        print(int(re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) * 1024 // 10**6)


@pytest.mark.long
@pytest.mark.timeout(600)
@pytest.mark.parametrize("kind", KINDS)
def test_a_program_keeps_five_gigabytes_of_small_values_with_a_store_of_one(kind: str) -> None:
    program = f"import endurance.test_node_limits as t; t.keep_five_gigabytes({kind!r})"
    driver, node = map(
        int, subprocess.check_output([sys.executable, "-c", program], cwd=Path(__file__).parents[1]).split()
    )
    print(f"{kind}: the driver used {driver} MB, and the node {node} MB with its store")
    assert driver < 800
    assert node < 2200


@pytest.mark.long
@pytest.mark.timeout(600)
def test_530_actors_start() -> None:
    mobula.init(num_cpus=2)

    class Idle:
        def one(self) -> int:
            return 1

    idle: Any = mobula.remote(Idle)
    actors = [idle.remote() for _ in range(530)]
    assert sum(mobula.get([actor.one.remote() for actor in actors])) == 530


@pytest.mark.long
@pytest.mark.timeout(600)
def test_every_task_may_ask_for_another_amount_of_memory() -> None:
    mobula.init(num_cpus=2)
    one = mobula.remote(lambda: 1)
    for at in range(1, 70_000, 100):
        assert sum(mobula.get([one.options(memory=i).remote() for i in range(at, at + 100)])) == 100
