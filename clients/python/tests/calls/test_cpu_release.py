"""A task releases its CPU while it is blocked on a result that does not exist yet, and only then."""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import numpy as np
import pytest

import mobula

CPUS = 2


@pytest.fixture(scope="module", autouse=True)
def node(binary: str) -> Iterator[None]:
    mobula.init(num_cpus=CPUS)
    yield
    mobula.shutdown()


def large() -> Any:
    return np.ones(1_250_000)


@mobula.remote
def work(begin: Callable[[list[Any]], Any], refs: list[Any], path: Path) -> None:
    begin(refs)
    with open(path, "ab", buffering=0) as log:
        log.write(b"+")
        end = time.process_time() + 0.03
        while time.process_time() < end:
            pass
        log.write(b"-")


@pytest.mark.quick_cases("get", "wait")
@pytest.mark.parametrize(
    "begin",
    [
        lambda refs: mobula.get(refs[0]),
        lambda refs: mobula.get(refs),
        lambda refs: mobula.wait(refs, num_returns=1),
        lambda refs: mobula.put(large()),
        lambda refs: mobula.cluster_resources(),
    ],
    ids=["get", "get several", "wait", "put", "question"],
)
def test_no_more_tasks_run_than_there_are_cpus_when_what_they_ask_for_is_there(
    begin: Callable[[list[Any]], Any], tmp_path: Path
) -> None:
    refs = [mobula.put(large()) for _ in range(3)]
    mobula.get([work.remote(begin, refs, tmp_path / "log") for _ in range(12)])
    at = most = 0
    for sign in (tmp_path / "log").read_bytes():
        at += 1 if sign == ord("+") else -1
        most = max(most, at)
    assert most <= CPUS


def test_a_task_releases_its_cpu_while_one_of_its_threads_waits_for_another_task(tmp_path: Path) -> None:
    """The main thread's result already exists, but the other thread's result needs the CPU."""

    @mobula.remote(num_cpus=CPUS)
    def child() -> int:
        return os.getpid()

    @mobula.remote(num_cpus=CPUS)
    def parent(refs: list[Any]) -> int:
        from concurrent.futures import ThreadPoolExecutor

        with ThreadPoolExecutor(1) as pool:
            pid = pool.submit(lambda: mobula.get(child.remote()))
            while not pid.done():
                mobula.get(mobula.put(large()))
                mobula.wait(refs)
            return pid.result()

    assert mobula.get(parent.remote([mobula.put(large())]), timeout=60) != os.getpid()


def test_a_task_that_waits_for_a_stream_releases_its_cpus() -> None:
    @mobula.remote
    def items() -> Iterator[int]:
        yield 7

    @mobula.remote(num_cpus=CPUS)
    def reader() -> list[int]:
        ready, _ = mobula.wait([items.remote()], timeout=60)
        return [mobula.get(next(stream)) for stream in ready]

    assert mobula.get(reader.remote()) == [7]
