"""A driver that waits for many results pauses between its reads, unless another thread needs the socket."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from typing import Any

import pytest
from support.fake_node import SECONDS, Background, FakeNode, encoded, packed

from mobula._session import batching, session
from mobula._session.shared_types import INDEX_0


def test_a_get_pauses_only_for_many_results_and_for_a_small_share_of_its_time() -> None:
    assert batching.pause_for(31, 100) == 0
    assert batching.pause_for(1000, 0.01) == 0
    assert batching.pause_for(1000, 0.032) == 0.002
    assert batching.pause_for(1000, 100) == 0.008


def test_the_results_of_earlier_calls_count_as_ahead() -> None:
    ids = [b"rootroot" + n.to_bytes(8, "big") + INDEX_0 for n in range(200, 300)]
    pending = dict(enumerate(ids))
    assert batching.results_ahead(pending, ids[0], 1) == 1
    assert batching.results_ahead(pending, ids[0], 500) == 100
    assert batching.results_ahead(pending, ids[98], 2) == 99
    assert batching.results_ahead({}, ids[0], 2) == 0
    for other_root in (b"\0" * 8, b"\xff" * 8):
        assert batching.results_ahead(pending, other_root + ids[99][8:], 1) == 1


def test_a_get_of_the_last_calls_pauses_again_after_each_read(monkeypatch: pytest.MonkeyPatch) -> None:
    node = FakeNode()
    s: Any = node.open()
    ids = [s.submit(1, packed()) + INDEX_0 for _ in range(50)]
    sequences = iter(range(1, 51))
    ahead = []
    monkeypatch.setattr(session, "pause_for", lambda expected, _: (ahead.append(expected), 0.001)[1])
    # one result arrives in each pause
    monkeypatch.setattr(s._batching, "pause", lambda *_: node.result(next(sequences), encoded()))
    try:
        assert len(Background(lambda: s.get(ids[48:49])).result()) == 1  # type: ignore[arg-type]
    finally:
        node.close()
        s.close()
    assert ahead == list(range(49, 0, -1))


class Paused:
    """A session whose leader is in a pause of an hour, in a get of the first two of three calls."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.node = FakeNode()
        self.session: Any = self.node.open()
        self.ids = [self.session.submit(1, packed()) + INDEX_0 for _ in range(3)]
        pauses = iter([3600.0])
        pausing = threading.Event()
        pause = self.session._batching.pause
        monkeypatch.setattr(session, "pause_for", lambda *_: next(pauses, 0.0))
        monkeypatch.setattr(self.session._batching, "pause", lambda *args: (pausing.set(), pause(*args)))
        self.get = Background(lambda: self.session.get(self.ids[:2]))
        assert pausing.wait(SECONDS)
        for sequence in (1, 2, 3):
            self.node.result(sequence, encoded())


@pytest.fixture
def paused(monkeypatch: pytest.MonkeyPatch) -> Iterator[Paused]:
    p = Paused(monkeypatch)
    yield p
    assert len(p.get.result()) == 2  # type: ignore[arg-type]
    p.node.close()
    p.session.close()


def test_a_get_on_another_thread_ends_the_pause(paused: Paused) -> None:
    Background(lambda: paused.session.get_one(paused.ids[2])).result()


def test_a_callback_ends_the_pause(paused: Paused) -> None:
    called = threading.Event()
    paused.session.on_ready(paused.ids[2], lambda _: called.set())
    assert called.wait(SECONDS)


def test_a_wait_that_only_polls_ends_the_pause(paused: Paused) -> None:
    paused.session.waits.wait(paused.ids, 3, 0)
