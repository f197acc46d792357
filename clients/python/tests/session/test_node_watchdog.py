"""A node that stops responding while a driver waits."""

from __future__ import annotations

import io
import os
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest
from support.eventually import eventually
from support.fake_node import SECONDS, FakeNode, encoded, packed

from mobula._gen import session_pb2
from mobula._session import watchdog
from mobula._session.shared_types import INDEX_0, GetTimeout
from mobula._wire import frames


@pytest.fixture
def node(monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeNode]:
    monkeypatch.setattr(watchdog, "SECONDS", 0.1)
    node = FakeNode()
    yield node
    node.close()


def test_an_unresponsive_node_is_reported_once_and_the_wait_continues(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sys, "stderr", told := io.StringIO())
    session = node.open()
    oid = session.submit(1, packed()) + INDEX_0
    node.expect(frames.SUBMIT, session_pb2.Submit)
    with ThreadPoolExecutor() as pool:
        got = pool.submit(session.get, [oid], SECONDS * 2)
        blocked = pool.submit(session.get_one, oid)
        asked = node.expect(frames.QUERY, session_pb2.Query)
        assert asked.HasField("resources")
        eventually(lambda: told.getvalue().count("has not answered for 0.2 s") == 1)
        node.send(frames.REPLY, session_pb2.Reply(id=asked.id))
        node.expect(frames.QUERY, session_pb2.Query)  # it is probed again, because it may have stopped responding again
        eventually(lambda: told.getvalue().count("has not answered for 0.2 s") == 2)
        node.result(1, encoded(b"v"))
        assert got.result(SECONDS)[0].meta == blocked.result(SECONDS).meta == b"v"
    assert told.getvalue().count("\n") == 2
    assert "node manager (pid 1)" in told.getvalue()
    node.close()
    session.close()


def test_a_node_that_answers_is_not_reported_however_long_the_wait(capsys: pytest.CaptureFixture[str]) -> None:
    node = FakeNode()
    session = node.open()
    for _ in range(3):
        session._on_silence()  # as if SECONDS had passed each time
        asked = node.expect(frames.QUERY, session_pb2.Query)
        node.send(frames.REPLY, session_pb2.Reply(id=asked.id))
        assert session.read_ready()
    assert capsys.readouterr().err == ""
    node.close()
    session.close()


def test_a_query_that_is_not_answered_in_time_names_the_node(node: FakeNode) -> None:
    session = node.open()
    with pytest.raises(GetTimeout, match=r"^the node manager \(pid 1\) did not answer within 0.01 s$"):
        session.queries.ask(session_pb2.Query(), timeout=0.01)
    node.close()
    session.close()


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux tells the state of a process in a file")
def test_a_stopped_process_is_distinguished_from_a_sleeping_or_missing_one() -> None:
    assert watchdog.stopped(os.getpid()) == ""
    with subprocess.Popen(["sh", "-c", "kill -STOP $$"]) as process:
        os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WNOWAIT)
        assert f"kill -CONT {process.pid}" in watchdog.stopped(process.pid)
        process.kill()
    assert watchdog.stopped(process.pid) == ""
