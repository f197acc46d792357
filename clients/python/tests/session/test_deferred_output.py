"""The last frames of a burst are written in order and in time, even while native code holds the interpreter lock."""

from __future__ import annotations

import ctypes
import os
import random
import select
import socket
import struct
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from support.eventually import eventually
from support.fake_node import SECONDS, Background, FakeNode
from support.interrupts import inject_interrupt

import mobula
from mobula._session import process
from mobula._wire import frames, hot, pure

pytestmark = pytest.mark.skipif(hot.Core is pure.Core, reason="only the extension writes without the interpreter lock")

BURST = 20
"""Fewer frames than a session writes together."""


@pytest.fixture
def gate(tmp_path: Path) -> Iterator[Any]:
    class Gate:  # A local class is sent to workers by value.
        def __init__(self, path: Path) -> None:
            self.path = path

        def wait(self) -> bool:
            """Holds the interpreter lock until the gate opens, and returns False if it does not open in time."""
            libc = ctypes.pythonapi  # Calls through this handle keep the lock.
            fifo = libc.open(bytes(self.path), os.O_RDWR)
            ready = libc.poll(
                ctypes.create_string_buffer(struct.pack("ihh", fifo, select.POLLIN, 0)), 1, int(SECONDS * 1000)
            )
            os.close(fifo)
            return ready == 1

        def open(self) -> None:
            self.path.write_bytes(b"x")

    os.mkfifo(tmp_path / "gate")
    with open(tmp_path / "gate", "r+b", buffering=0):  # keeps the byte in the pipe
        yield Gate(tmp_path / "gate")


@pytest.mark.usefixtures("node")
@pytest.mark.parametrize("kind", ["plain", "async"])
def test_results_arrive_while_a_later_call_holds_the_interpreter_lock(kind: str, gate: Any) -> None:
    class Plain:
        def call(self, blocks: bool) -> bool:
            return blocks and gate.wait()

    class Async:
        async def call(self, blocks: bool) -> bool:
            return blocks and gate.wait()

    actor = mobula.remote(Plain if kind == "plain" else Async).remote()
    # They wait for the constructor, and so arrive together.
    refs = [actor.call.remote(i == BURST) for i in range(2 * BURST)]
    mobula.get(refs[:BURST])
    gate.open()
    assert mobula.get(refs[BURST])


@pytest.mark.usefixtures("node")
def test_items_arrive_while_their_generator_holds_the_interpreter_lock(gate: Any) -> None:
    @mobula.remote
    def produce() -> Iterator[int]:
        yield from range(BURST)
        yield gate.wait()

    stream = produce.remote()
    assert [mobula.get(next(stream)) for _ in range(BURST)] == list(range(BURST))
    gate.open()
    assert mobula.get(next(stream))


@pytest.mark.usefixtures("node")
def test_tasks_start_while_their_driver_holds_the_interpreter_lock(gate: Any) -> None:
    task = mobula.remote(lambda last: last and gate.open())
    mobula.get([task.remote(False) for _ in range(BURST)])
    refs = [task.remote(i == BURST - 1) for i in range(BURST)]
    assert gate.wait()
    mobula.get(refs)


@pytest.mark.usefixtures("node")
def test_a_task_takes_its_cpus_back_while_it_holds_the_interpreter_lock(gate: Any, tmp_path: Path) -> None:
    resumed = tmp_path / "resumed"

    @mobula.remote(num_cpus=4)
    def parent() -> bool:
        child = mobula.remote(lambda: None).remote()
        mobula.get(child)
        ctypes.pythonapi.mkdir(bytes(resumed), 0o700)
        return gate.wait()

    ref = parent.remote()
    eventually(lambda: resumed.exists() and not mobula.available_resources().get("CPU"))
    gate.open()
    assert mobula.get(ref)


@pytest.mark.usefixtures("node")
def test_calls_of_an_async_actor_are_no_burst_if_they_come_one_at_a_time() -> None:
    @mobula.remote
    class Actor:
        async def burst(self) -> int:
            return process.session()._burst

    actor = Actor.remote()
    assert [mobula.get(actor.burst.remote()) for _ in range(5)][1:] == [0] * 4


@pytest.fixture
def fake() -> Iterator[tuple[FakeNode, Any]]:
    node = FakeNode()
    session = node.open()
    yield node, session
    node.close()
    session.close()


def defer(session: Any, payload: bytes, seconds: float) -> None:
    with session.lock:
        session.append(frames.frame(frames.PUT, payload))
    session.flush_within(seconds)


def test_the_earliest_limit_applies_to_all_deferred_frames(fake: tuple[FakeNode, Any]) -> None:
    node, session = fake
    defer(session, b"first", 3600)
    assert not select.select([node.sock], [], [], 0.02)[0]
    defer(session, b"second", 0.001)
    defer(session, b"third", 3600)
    assert [node.receive()[1] for _ in range(2)] == [b"first", b"second"]


def test_deferred_frames_are_written_when_a_full_socket_has_room_again(fake: tuple[FakeNode, Any]) -> None:
    node, session = fake
    node.client.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)
    payload = random.Random(0).randbytes(60_000)
    defer(session, payload, 0)
    assert node.receive()[1] == payload


def test_deferred_frames_are_written_after_an_interrupted_flush(fake: tuple[FakeNode, Any]) -> None:
    node, session = fake
    node.client.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)  # The write in C then leaves a rest to Python.
    payload = random.Random(0).randbytes(60_000)
    number = 0
    where = ""
    while where is not None:
        eventually(lambda: not session._armed)
        defer(session, payload, 3600)
        reader = Background(lambda: eventually(lambda: session.conn._tail) and node.receive())
        where = inject_interrupt(session.flush, number)
        assert reader.result() == (frames.PUT, payload), where
        number += 1
    assert number > 1


@pytest.mark.parametrize("seed", range(4))
def test_frames_keep_their_order_however_they_are_written(fake: tuple[FakeNode, Any], seed: int) -> None:
    node, session = fake
    node.client.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 8192)
    threads = 1 + seed % 2 * 2
    count = 1000
    appended = []

    def write(draw: random.Random) -> None:
        for _ in range(count):
            payload = draw.randbytes(draw.choices([10, 5000, 70_000], [80, 19, 1])[0])
            with session.lock:
                appended.append(payload)
                if draw.random() < 0.02:
                    session.conn.append_file(frames.PUT, payload, 2)
                else:
                    session.append(frames.frame(frames.PUT, payload))
            draw.choices([session.flush, session.kick, lambda: session.flush_within(0)], [1, 5, 10])[0]()

    writers = [Background(partial(write, random.Random(f"{seed} {i}"))) for i in range(threads)]
    received = [node.receive()[1] for _ in range(threads * count)]
    for writer in writers:
        writer.result()
    assert received == appended


@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
def test_a_forked_child_does_not_write_its_parents_frames(fake: tuple[FakeNode, Any]) -> None:
    node, session = fake
    defer(session, b"before", 3600)
    if (child := os.fork()) == 0:
        try:
            session.flush()
        finally:
            os._exit(0)
    assert os.waitpid(child, 0)[1] == 0
    defer(session, b"after", 0)
    assert [node.receive()[1] for _ in range(2)] == [b"before", b"after"]


def test_closing_a_session_stops_the_writing_thread(fake: tuple[FakeNode, Any]) -> None:
    node, session = fake
    before = set(os.listdir("/proc/self/task"))
    defer(session, b"last", 3600)
    (thread,) = set(os.listdir("/proc/self/task")) - before
    session.close(timeout=0)
    assert [node.receive()[0] for _ in range(2)] == [frames.PUT, frames.GOODBYE]
    eventually(lambda: thread not in os.listdir("/proc/self/task"))
