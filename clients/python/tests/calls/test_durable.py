"""Actors with the option durable, and checkpoints that outlive the nodes of their actors."""

from __future__ import annotations

import os
import signal
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from support.nodes import Node, nodes

import mobula
from mobula import exceptions


@mobula.remote(max_restarts=-1, max_task_retries=-1, durable=True)
class Ledger:
    """Lists its entries. Its state has a size, and can be made one that cannot be saved."""

    def __init__(self) -> None:
        self.entries: list[Any] = []
        self.padding = b""

    def add(self, entry: Any) -> int:
        self.entries.append(entry)
        return len(self.entries)

    def add_and_crash_once(self, entry: Any, marker: Path) -> int:
        self.entries.append(entry)
        if not marker.exists():
            marker.touch()
            os.kill(os.getpid(), signal.SIGKILL)
        return len(self.entries)

    def add_and_raise(self, entry: Any, attempts: Path, failures: int) -> int:
        self.entries.append(entry)
        with attempts.open("a") as file:
            file.write("x")
        if attempts.stat().st_size <= failures:
            raise ConnectionError("the receipt could not be sent")
        return len(self.entries)

    def add_and_leak(self, entry: Any) -> None:
        self.entries.append(entry)
        self.padding = b"x" * (400 << 20)
        threading.Event().wait()

    def resize(self, size: int) -> None:
        self.padding = bytes(size)

    def read(self) -> tuple[list[Any], int]:
        return self.entries, len(self.padding)

    def each(self) -> Iterator[Any]:
        yield from self.entries

    def node(self) -> str:
        return mobula.get_runtime_context().get_node_id()

    def leave(self) -> None:
        mobula.exit_actor()

    def __checkpoint__(self) -> Any:
        if "unsaveable" in self.entries:
            raise RuntimeError("it cannot be saved")
        return self.entries, self.padding

    def __restore__(self, state: Any) -> None:
        self.entries, self.padding = state


@pytest.mark.usefixtures("node")
@pytest.mark.parametrize("size", [0, 200_000])
def test_each_call_takes_effect_once_although_the_process_dies(size: int, tmp_path: Path) -> None:
    ledger = Ledger.remote()
    ledger.resize.remote(size)
    refs = [
        ledger.add_and_crash_once.remote(n, tmp_path / str(n)) if n % 50 == 49 else ledger.add.remote(n)
        for n in range(200)
    ]
    assert mobula.get(refs) == list(range(1, 201))
    assert mobula.get(ledger.read.remote()) == (list(range(200)), size)


def check_retries_after_exceptions(ledger: Any, size: int, directory: Path) -> None:
    ledger.resize.remote(size)
    retried = ledger.add_and_raise.options(retry_exceptions=[ConnectionError], max_task_retries=2, retry_delay=0)
    once = ledger.add_and_raise.options(max_task_retries=0)
    refs = []
    for n in range(12):
        refs.append((once if n % 4 else retried).remote(n, directory / str(n), 0 if n % 4 else 2))
    assert sorted(mobula.get(refs, timeout=120)) == list(range(1, 13))
    assert [(directory / str(n)).read_text() for n in range(12)] == ["xxx", "x", "x", "x"] * 3
    with pytest.raises(ConnectionError):  # The last attempt keeps its effect.
        mobula.get(retried.remote(12, directory / "always", 100), timeout=120)
    entries, padding = mobula.get(ledger.read.remote())
    assert (sorted(entries), padding) == (list(range(13)), size)


@pytest.mark.usefixtures("node")
@pytest.mark.parametrize("size", [0, 200_000])
def test_a_call_that_is_retried_after_an_exception_takes_effect_once(size: int, tmp_path: Path) -> None:
    check_retries_after_exceptions(Ledger.remote(), size, tmp_path)


@pytest.mark.usefixtures("node")
def test_a_call_whose_checkpoint_fails_has_no_effect() -> None:
    ledger = Ledger.remote()
    before, failed, after = (ledger.add.remote(entry) for entry in ("before", "unsaveable", "after"))
    with pytest.raises(exceptions.MobulaError, match=r"was not saved after the call.*it cannot be saved"):
        mobula.get(failed)
    assert mobula.get([before, after]) == [1, 2]


@pytest.mark.long
@pytest.mark.usefixtures("node")
def test_a_state_beyond_the_limit_fails_its_call_and_the_earlier_state_stays() -> None:
    ledger = Ledger.remote()
    mobula.get(ledger.resize.remote(1000))
    with pytest.raises(exceptions.MobulaError, match="the limit is 256 MiB"):
        mobula.get(ledger.resize.remote(257 << 20))
    assert mobula.get(ledger.read.remote()) == ([], 1000)


@pytest.mark.usefixtures("node")
def test_a_call_that_exceeds_the_memory_limit_has_no_effect() -> None:
    ledger = Ledger.options(memory_limit=256 << 20, max_task_retries=0).remote()
    assert mobula.get(ledger.add.remote("before")) == 1
    with pytest.raises(exceptions.MobulaError, match="memory limit"):
        mobula.get(ledger.add_and_leak.remote("lost"), timeout=60)
    assert mobula.get(ledger.read.options(max_task_retries=-1).remote(), timeout=60) == (["before"], 0)


@pytest.mark.usefixtures("node")
def test_the_calls_before_an_exit_are_answered() -> None:
    ledger = Ledger.remote()
    refs = [ledger.add.remote(n) for n in range(20)]
    left = ledger.leave.remote()
    assert mobula.get(refs) == list(range(1, 21))
    with pytest.raises(exceptions.ActorDiedError):
        mobula.get(left)


@pytest.mark.usefixtures("node")
def test_what_would_break_the_guarantee_is_refused() -> None:
    @mobula.remote(max_restarts=-1, durable=True)
    class Forgetful:
        def ping(self) -> None:
            pass

    with pytest.raises(exceptions.ActorDiedError, match="no methods that save and restore a checkpoint"):
        mobula.get(Forgetful.remote().ping.remote())
    with pytest.raises(exceptions.ActorDiedError, match="durable needs max_concurrency=1"):
        mobula.get(Ledger.options(max_concurrency=2).remote().read.remote())
    with pytest.raises(exceptions.MobulaError, match="is a stream"):
        mobula.get(next(Ledger.remote().each.remote()))


@mobula.remote(resources={"creator": 1}, num_cpus=0)
def create(size: int) -> Any:
    ledger = Ledger.options(name="ledger", lifetime="detached", num_cpus=0).remote()
    mobula.get([ledger.resize.remote(size), ledger.add.remote("first"), ledger.add.remote([mobula.put("kept")])])
    return mobula.get(ledger.node.remote())


@pytest.mark.short_lease
@pytest.mark.parametrize("size", [0, 1_000_000, 100_000_000])
@pytest.mark.quick_cases("0", "1000000")
def test_no_answered_call_is_lost_with_the_node_that_has_created_and_run_the_actor(cluster: Any, size: int) -> None:
    mobula.shutdown()
    cluster.add_node(num_cpus=1)
    lost = cluster.add_node(num_cpus=1, resources={"creator": 1})
    mobula.init(address=cluster.address, namespace="shop")
    host = mobula.get(create.remote(size))
    assert host != mobula.get_runtime_context().get_node_id()
    ledger = mobula.get_actor("ledger")
    cluster.remove_node(lost, allow_graceful=False)
    (first, [kept]), padding = mobula.get(ledger.read.remote(), timeout=120)
    assert (first, mobula.get(kept), padding) == ("first", "kept", size)


def test_a_call_from_another_node_that_is_retried_after_an_exception_takes_effect_once(
    cluster: Any, tmp_path: Path
) -> None:
    mobula.shutdown()
    cluster.add_node(num_cpus=1)
    cluster.add_node(num_cpus=1, resources={"host": 1})
    mobula.init(address=cluster.address)
    check_retries_after_exceptions(Ledger.options(resources={"host": 1}).remote(), 200_000, tmp_path)


def test_a_read_writes_no_large_state_also_after_a_restart(binary: str) -> None:
    mobula.shutdown()
    with nodes(binary) as group:
        node = group.start("node", "up")

        def files_after_reads() -> set[str]:
            mobula.init(str(node.directory), namespace="shop")
            try:
                ledger = Ledger.options(name="ledger", lifetime="detached", get_if_exists=True).remote()
                mobula.get([ledger.resize.remote(200_000)] + [ledger.read.remote() for _ in range(100)], timeout=120)
            finally:
                mobula.shutdown()
            return {file.name for file in (node.directory / "checkpoints").iterdir()}

        first = files_after_reads()
        node.kill()
        node.start()
        assert len(first) == 1
        assert files_after_reads() == first


@pytest.mark.parametrize("size", [0, 200_000])
def test_the_state_outlives_all_nodes_and_is_restored_from_a_backup(binary: str, size: int) -> None:
    mobula.shutdown()
    with nodes(binary) as group:

        def add(node: Node, entry: str) -> int:
            mobula.init(str(node.directory), namespace="shop")
            try:
                return int(mobula.get(mobula.get_actor("ledger").add.remote(entry), timeout=120))
            finally:
                mobula.shutdown()

        old = group.start("old", "up")
        mobula.init(str(old.directory), namespace="shop")
        mobula.get(Ledger.options(name="ledger", lifetime="detached").remote().resize.remote(size))
        mobula.shutdown()
        assert add(old, "first") == 1
        old.kill()
        old.start()
        assert add(old, "second") == 2

        assert ("in the backup: 1" in old.must("backup", "backup", cwd=group.directory)) == bool(size)
        assert "cannot restart" not in old.must("restore", "backup", "--dir=new", cwd=group.directory)
        old.kill()
        assert add(group.start("new", "up"), "third") == 3
