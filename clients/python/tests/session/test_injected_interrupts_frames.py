"""An interrupt in the thread that handles frames does not affect other threads: every waiter is woken, and each task
runs once.
"""

from __future__ import annotations

import signal
from collections.abc import Callable, Iterator

import pytest
from support.eventually import eventually
from support.fake_node import SECONDS, Background, FakeNode, encoded, failure, packed
from support.interrupts import inject_interrupt

from mobula._gen import session_pb2 as pb
from mobula._session.session import Session
from mobula._session.shared_types import INDEX_0, Waiter
from mobula._wire import frames


@pytest.fixture(autouse=True)
def _signals() -> Iterator[None]:
    before = signal.getsignal(signal.SIGURG)
    yield
    signal.signal(signal.SIGURG, before)


def interrupt_everywhere(role: int, send: Callable[[FakeNode, Session], Callable[[], object]]) -> None:
    """Makes a session read the frames of ``send``, interrupted at each point in turn.

    The check that ``send`` returns must pass after the next read.
    """
    number = 0
    where = ""
    while where is not None:
        node = FakeNode()
        session = node.open(role)
        try:
            check = send(node, session)
            where = inject_interrupt(session.read_ready, number)
            session.read_ready()
            assert check(), where
        finally:
            node.close()
            session.close()
        number += 1
    assert number > 3


_SENT: dict[str, Callable[[FakeNode, bytes], None]] = {
    "result": lambda node, oid: node.result(1, encoded()),
    "error": lambda node, oid: node.result(1, failure()),
    "answer": lambda node, oid: node.answer(oid, encoded()),
}


@pytest.mark.parametrize("name", _SENT)
def test_who_waits_for_an_object_is_told(name: str) -> None:
    def send(node: FakeNode, session: Session) -> Callable[[], object]:
        oid = session.submit(1, packed()) + INDEX_0
        waiters = [Waiter(), Waiter(2)]
        session._parked[oid] = [*waiters]
        _SENT[name](node, oid)
        return lambda: [w.need for w in waiters] == [0, 1] and session._values[oid]

    interrupt_everywhere(pb.ROLE_DRIVER, send)


@pytest.mark.parametrize("index", [0, 1])
def test_who_waits_for_an_item_or_the_end_of_a_stream_is_told(index: int) -> None:
    def send(node: FakeNode, session: Session) -> Callable[[], object]:
        task_id = session.submit(1, packed(), streaming=True)
        waiter = Waiter()
        session._parked[task_id] = [waiter]
        node.result(1, encoded(), index)
        return lambda: waiter.need == 0

    interrupt_everywhere(pb.ROLE_DRIVER, send)


def test_who_asked_the_node_has_the_reply() -> None:
    def send(node: FakeNode, session: Session) -> Callable[[], object]:
        waiter = Waiter()
        waiter.parked = True
        session.queries._open[1] = waiter
        node.send(frames.REPLY, pb.Reply(id=1))
        return lambda: waiter.need == 0 and not waiter.lock.locked() and isinstance(session.queries._open[1], pb.Reply)

    interrupt_everywhere(pb.ROLE_DRIVER, send)


def test_a_task_that_arrives_runs_once() -> None:
    def send(node: FakeNode, session: Session) -> Callable[[], object]:
        node.template()
        node.execute(1)
        node.execute(2)
        return lambda: [m.handle for m in session.work.inbox] == [1, 2]

    interrupt_everywhere(pb.ROLE_WORKER, send)


def test_who_waits_leads_when_the_lead_was_not_handed_on() -> None:
    node = FakeNode()
    session = node.open()
    try:
        oid = session.submit(1, packed()) + INDEX_0
        session._leader = object()
        waiting = Background(lambda: session.get([oid], SECONDS))
        assert eventually(lambda: bool(session._followers))
        node.result(1, encoded())
        session._leader = None  # as if an interrupt came before the next leader was woken
        assert len(waiting.result()) == 1  # type: ignore[arg-type]
    finally:
        node.close()
        session.close()


def test_a_segment_that_nobody_uses_is_given_back_once() -> None:
    def send(node: FakeNode, session: Session) -> Callable[[], object]:
        session.payloads.shared()
        node.send(frames.GRANT, pb.Grant(id=1, segment=5, bytes=1 << 20))  # for a request that was withdrawn

        def given_back() -> bool:
            session.cancel(b"o" * 20)
            kinds = []
            while frames.CANCEL not in kinds:
                kinds.append(node.receive()[0])
            return kinds.count(frames.SEGMENT_GONE) == 1

        return given_back

    interrupt_everywhere(pb.ROLE_DRIVER, send)
