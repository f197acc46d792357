"""A driver that waits for many results pauses between its reads, unless another thread needs the socket."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from typing import Any

import pytest
from fake_node import SECONDS, Background, FakeNode, encoded, packed

from mobula._session import batching, session
from mobula._session.shared_types import INDEX_0


def test_a_get_pauses_only_for_many_results_and_for_a_small_share_of_its_time() -> None:
    assert batching.pause_for(31, 100) == 0
    assert batching.pause_for(1000, 0.01) == 0
    assert batching.pause_for(1000, 0.032) == 0.002
    assert batching.pause_for(1000, 100) == 0.008


class Paused:
    """A session whose leader is in a pause of an hour, in a get of the first two of three calls."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.node = FakeNode()
        self.session: Any = self.node.open()
        self.ids = [self.session.submit(1, packed()) + INDEX_0 for _ in range(3)]
        pauses, pausing, pause = iter([3600.0]), threading.Event(), self.session._batching.pause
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
