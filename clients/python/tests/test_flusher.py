"""The flusher thread, which does the work that signal handlers and finalizers defer."""

from __future__ import annotations

import threading
from typing import Any

import mobula
from mobula._session.process import session


def test_work_that_comes_while_the_flusher_ends_its_round_is_done() -> None:
    mobula.init(num_cpus=1, log_to_driver=False)
    try:
        s: Any = session()
        flush, told, signalled = s.flush, threading.Event(), threading.Event()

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
