"""The flusher thread, which does the work that signal handlers and finalizers defer."""

from __future__ import annotations

import threading
from typing import Any
from unittest import mock

import pytest
from support.fake_node import Background, FakeNode

import mobula
from mobula._gen import session_pb2
from mobula._session.process import session
from mobula._wire import frames


def test_work_that_comes_while_the_flusher_ends_its_round_is_done() -> None:
    mobula.init(num_cpus=1, log_to_driver=False)
    try:
        s: Any = session()
        flush = s.flush
        told = threading.Event()
        signalled = threading.Event()

        def flush_and_signal() -> None:
            flush()
            if s._flusher.is_current() and not signalled.is_set():
                signalled.set()
                s.work.news = True  # as the handler of the node's signal does, in the main thread
                s.arm()

        s.work.on_execute(told.set)
        s.flush = flush_and_signal
        s.arm()
        assert signalled.wait(60)
        assert told.wait(60)
    finally:
        s.work.on_execute(None)
        mobula.shutdown()


@pytest.mark.parametrize("thread", ["main", "other"])
def test_an_outcome_does_not_wait_for_the_end_of_the_next_task(thread: str) -> None:
    node = FakeNode()
    s = node.open(session_pb2.ROLE_WORKER)
    try:
        if thread == "main":
            s.work.done_scalar(1, b"\x01", 1)
            node.template()
            node.execute(2)
            s.read_ready()  # as the reader thread or the handler of the node's signal may do at this point
            s.work.next_execute()
        else:
            Background(lambda: s.work.done_scalar(1, b"\x01", 1)).result()
        assert node.expect(frames.DONE, session_pb2.Done).handle == 1
    finally:
        node.close()
        s.close()


@pytest.mark.parametrize("exists", [False, True])
def test_the_flusher_works_after_an_interrupt_during_its_start(exists: bool) -> None:
    node = FakeNode()
    s = node.open(session_pb2.ROLE_WORKER)
    try:
        start = threading.Thread.start

        def interrupted_start(thread: threading.Thread) -> None:
            if exists:
                start(thread)
            raise KeyboardInterrupt

        with mock.patch.object(threading.Thread, "start", interrupted_start), pytest.raises(KeyboardInterrupt):
            s.arm()
        told = threading.Event()
        s.work.on_execute(told.set)
        s.work.news = True
        s.arm()
        assert told.wait(60)
        assert s._bell is s._flusher.bell
    finally:
        node.close()
        s.close()


def test_a_driver_starts_its_flusher_before_any_finalizer_needs_it() -> None:
    node = FakeNode()
    s = node.open()
    try:
        assert s._flusher.started and s._bell is s._flusher.bell
    finally:
        node.close()
        s.close()
