"""A client waits for a node whose listen backlog is full."""

import socket
import sys
import threading

import pytest

from mobula._program.dial import _answers
from mobula._session import opening

pytestmark = pytest.mark.skipif(
    sys.platform != "linux", reason="other systems report a full backlog as a refused connection"
)


@pytest.fixture
def full_listener(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)  # the absolute path may be too long for a socket
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind("node.sock")
        listener.listen(0)
        with opening.connect("node.sock"):
            yield listener


def test_connect_waits_until_the_backlog_has_room(full_listener):
    timer = threading.Timer(0.2, full_listener.listen, [8])
    timer.start()
    with opening.connect("node.sock") as connection:
        assert connection.getpeername() == "node.sock"
    timer.join()


@pytest.mark.usefixtures("full_listener")
def test_connect_gives_up_on_a_backlog_that_stays_full(monkeypatch):
    monkeypatch.setattr(opening, "HANDSHAKE_SECONDS", 0.05)
    with pytest.raises(ConnectionError, match="did not accept a connection"):
        opening.connect("node.sock")


@pytest.mark.usefixtures("full_listener")
def test_the_search_for_a_node_does_not_wait_for_its_backlog():
    assert _answers(".")
