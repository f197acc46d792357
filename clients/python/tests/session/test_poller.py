"""A reader polls only while that pays. The decisions are tested with simulated times, in Python and in C."""

from __future__ import annotations

import _thread
import math
import operator
import os
import random
import socket
import sys
import threading
import time
from collections.abc import Iterator
from functools import partial

import pytest
from support.eventually import eventually

import mobula
from mobula._session import polling, process
from mobula._wire import hot, pure
from mobula._wire.conn import Conn
from mobula._wire.frames import Broken
from mobula._wire.locks import Lock
from mobula._wire.poller import POLL_NS, SHORT_WAIT_NS, Poller

US = 10**3
MS = 10**6
SECOND = 10**9
SLICE = 3 * MS
both = pytest.mark.parametrize("cls", [pure.Poller, hot.Poller], ids=["python", "in-use"])
any_timeout = pytest.mark.parametrize("timeout", [None, 60.0])


class Reader:
    """Drives a poller with a simulated clock."""

    def __init__(self, cls: type[Poller]) -> None:
        self.poller = cls()
        self.now = 0
        self.polled_ns = 0

    def wait(self, input_after: int, core_back_after: int = 0) -> bool:
        """Simulates one wait, and reports whether it has polled.

        A poll loses the core to another thread for ``core_back_after``.
        """
        polls = self.poller.wait_began(self.now)
        spent = 0
        if polls:
            spent = max(min(input_after, POLL_NS), core_back_after)
            self.poller.poll_ended(self.now + spent)
        self.polled_ns += spent
        self.now += max(input_after, spent)
        self.poller.wait_ended(self.now)
        return polls

    def run(self, duration: int, input_after: int, core_back_after: int = 0) -> None:
        end = self.now + duration
        while self.now < end:
            self.wait(input_after, core_back_after)


@both
def test_a_reader_polls_only_after_a_short_wait(cls: type[Poller]) -> None:
    reader = Reader(cls)
    assert [reader.wait(ns) for ns in (US, US, SHORT_WAIT_NS, SHORT_WAIT_NS, US, US)] == [
        False,
        True,
        True,
        False,
        False,
        True,
    ]


@both
def test_a_reader_without_input_polls_once(cls: type[Poller]) -> None:
    poller = eager(cls)
    assert [poller.wait_began(now * MS) for now in range(100)] == [True] + [False] * 99


@both
@pytest.mark.parametrize(
    ("input_after", "core_back_after"), [(100 * US, SLICE), (POLL_NS + US, 0)], ids=["busy core", "late input"]
)
def test_failed_polls_take_about_one_percent(cls: type[Poller], input_after: int, core_back_after: int) -> None:
    reader = Reader(cls)
    reader.run(10 * SECOND, input_after, core_back_after)
    assert 0 < reader.polled_ns / reader.now < 0.011


@both
def test_polling_outlasts_one_lost_time_slice_but_not_many(cls: type[Poller]) -> None:
    reader = Reader(cls)
    reader.run(SECOND, 50 * US)
    assert 2 <= sum(reader.wait(50 * US, SLICE) for _ in range(100)) <= 7


@both
def test_polling_resumes_after_the_process_was_stopped(cls: type[Poller]) -> None:
    reader = Reader(cls)
    reader.wait(US)
    assert reader.wait(US, 3600 * SECOND)
    reader.run(2 * SECOND, 100 * US)
    assert reader.wait(US)


@pytest.mark.parametrize("seed", range(5))
def test_both_implementations_decide_alike(seed: int) -> None:
    draw = random.Random(seed)
    oracle = Reader(pure.Poller)
    reader = Reader(hot.Poller)
    for _ in range(20):
        trouble = draw.choice([0, 0.01, 0.5])
        for _ in range(2000):
            input_after = (
                draw.choice([POLL_NS, SHORT_WAIT_NS, 20 * MS]) - draw.randrange(2)
                if draw.random() < trouble
                else draw.randrange(POLL_NS)
            )
            core_back_after = draw.randrange(15 * MS) if draw.random() < trouble / 4 else 0
            assert reader.wait(input_after, core_back_after) == oracle.wait(input_after, core_back_after)


def eager(cls: type[Poller] = hot.Poller) -> Poller:
    """Returns a poller that polls in its next wait."""
    reader = Reader(cls)
    reader.wait(0)
    return reader.poller


@pytest.fixture
def ends() -> Iterator[tuple[Conn, socket.socket]]:
    near, far = socket.socketpair()
    with near, far:
        conn = Conn(near, Lock())
        conn.poller = eager()
        yield conn, far


@both
def test_a_poll_gives_up_or_finds_the_input(cls: type[Poller], ends: tuple[Conn, socket.socket]) -> None:
    conn, far = ends
    assert not eager(cls).poll(conn.sock.fileno())
    assert not eager(cls).poll(-1)
    far.send(b"x")
    assert eager(cls).poll(conn.sock.fileno())


@any_timeout
def test_a_polling_read_gets_bytes_descriptors_and_the_end(
    ends: tuple[Conn, socket.socket], timeout: float | None
) -> None:
    conn, far = ends
    socket.send_fds(far, [b"x"], [far.fileno()])
    assert conn.receive(timeout) and conn.data == b"x"
    os.close(conn.files_in.pop())
    far.close()
    conn.poller = eager()
    with pytest.raises(Broken):
        conn.receive(timeout)


@any_timeout
def test_a_quick_read_turns_polling_on(ends: tuple[Conn, socket.socket], timeout: float | None) -> None:
    conn, far = ends
    conn.poller = hot.Poller()
    assert any(
        far.send(b"x") and conn.receive(timeout) and conn.poller.wait_began(time.monotonic_ns()) for _ in range(1000)
    )


def test_ctrl_c_during_a_poll_is_raised_before_the_reader_sleeps(ends: tuple[Conn, socket.socket]) -> None:
    conn, _ = ends
    conn.limit_waits(1)
    returned: list[object] = []
    # no bytecode runs between the two calls, so only the read can notice the signal
    with pytest.raises(KeyboardInterrupt):
        returned.extend(map(operator.call, [_thread.interrupt_main, partial(conn._receive_now, 0)]))
    assert returned == [None]


@both
def test_other_threads_run_during_a_poll(cls: type[Poller], ends: tuple[Conn, socket.socket]) -> None:
    conn, far = ends
    begun = threading.Event()
    interval = sys.getswitchinterval()
    deadline = time.monotonic() + 60
    sender = threading.Thread(target=lambda: begun.wait() and far.send(b"x"))
    sys.setswitchinterval(1000)
    try:
        sender.start()
        begun.set()
        while not eager(cls).poll(conn.sock.fileno()):
            assert time.monotonic() < deadline
    finally:
        sys.setswitchinterval(interval)
        sender.join()


@pytest.mark.parametrize(
    ("setting", "cores", "quota", "allowed"),
    [
        ("", 2, math.inf, True),
        ("", 1, math.inf, False),
        ("", 4, 4, True),
        ("", 64, 4, False),
        ("1", 64, 4, True),
        ("0", 2, math.inf, False),
    ],
)
def test_polling_needs_a_second_core_and_a_quota_for_every_core(
    setting: str, cores: int, quota: float, allowed: bool
) -> None:
    assert polling.is_allowed(setting, cores, quota) == allowed


@pytest.mark.parametrize("setting", ["0", "1"])
def test_the_setting_applies_to_the_driver_and_its_actors(
    binary: str, monkeypatch: pytest.MonkeyPatch, setting: str
) -> None:
    def polls() -> bool:
        return process.session().conn.poller is not None

    monkeypatch.setenv("MOBULA_BUSY_POLL", setting)
    mobula.init(num_cpus=1)
    try:
        actor = mobula.remote(type("Actor", (), {"polls": lambda _: polls()})).remote()
        assert polls() == mobula.get(actor.polls.remote()) == (setting == "1")
        assert not mobula.get(mobula.remote(polls).remote())
    finally:
        mobula.shutdown()


def test_a_driver_does_not_poll_while_it_waits_for_several_calls(
    binary: str, monkeypatch: pytest.MonkeyPatch, tmp_path
) -> None:
    def release() -> None:
        eventually(lambda: conn.poller is None)
        (tmp_path / "seen").touch()

    monkeypatch.setenv("MOBULA_BUSY_POLL", "1")
    with mobula.init(num_cpus=2):
        conn = process.session().conn
        wait = mobula.remote(lambda: eventually((tmp_path / "seen").exists))
        refs = [wait.remote(), wait.remote()]
        threading.Thread(target=release).start()
        mobula.get(refs)
        assert conn.poller is not None
