"""The background threads of a session.

The flusher does deferred work, and the reader reads when no other thread does.
"""

from __future__ import annotations

import contextlib
import select
import threading
import time
from queue import Empty, SimpleQueue
from typing import TYPE_CHECKING

from mobula._session import watchdog

if TYPE_CHECKING:
    from collections.abc import Callable

    from mobula._session.connection import Connection

_READ_AGAIN_SECONDS = 0.02
_LAZY_SECONDS = 0.5


class _Thread:
    """A thread that is started on first use, and a queue (`bell`) that wakes it."""

    def __init__(self, name: str, run: Callable[[], None]) -> None:
        self.bell: SimpleQueue[None] = SimpleQueue()  # finalizers also put into it
        self._name = name
        self._run = run
        self._thread: threading.Thread | None = None

    @property
    def started(self) -> bool:
        """Whether start was called. A call that was interrupted before the thread existed does not count."""
        return self._thread is not None

    def start(self) -> None:
        """Starts the thread, unless the interpreter is shutting down. After an interrupt, check `started`."""
        self._thread = threading.Thread(target=self._run, name=self._name, daemon=True)
        try:
            self._thread.start()
        except BaseException as e:
            if isinstance(e, RuntimeError) and "new thread" in str(e):
                return
            if self._thread not in threading.enumerate():  # a signal handler raised it before the thread existed
                self._thread = None
            raise

    def ring(self) -> None:
        """Wakes the thread. If the thread is awake, its next wait returns immediately."""
        if self.bell.empty():
            self.bell.put(None)

    def is_current(self) -> bool:
        """Reports whether the caller runs on this thread."""
        return threading.current_thread() is self._thread

    def join(self, timeout: float) -> None:
        """Waits for the thread to exit, unless the caller runs on it."""
        if self._thread is not None and self._thread.is_alive() and not self.is_current():
            self._thread.join(timeout)


class Flusher(_Thread):
    """Does the work that signal handlers and finalizers defer.

    Without the loops in C, it also writes the last frames of a burst.
    """

    def __init__(self, connection: Connection) -> None:
        super().__init__("mobula-flusher", self._serve)
        self._connection = connection
        self._hurried = False

    def hurry(self) -> None:
        """Makes the next round start without the usual pause, as soon as the connection is armed."""
        self._hurried = True
        self.ring()

    def _serve(self) -> None:
        while True:
            self.bell.get()
            more = True
            while more:
                if self._hurried:
                    self._hurried = False
                else:
                    time.sleep(self._connection.pause())
                if self._connection.closed:
                    return
                more = self._connection.tend()


class Reader(_Thread):
    """Reads while there is no leader.

    Attributes:
        eager: callbacks or notices are expected, so the thread reads at once. Otherwise it reads only what other
            threads leave unread for a while.
    """

    def __init__(self, connection: Connection) -> None:
        super().__init__("mobula-reader", self._serve)
        self.eager = False
        self._connection = connection

    def _serve(self) -> None:
        poll = select.poll()  # a poll object serves one thread at a time, and the leader uses the connection's
        if (descriptor := self._connection.fileno()) < 0:
            return  # another thread has closed the session
        poll.register(descriptor, select.POLLIN)
        while not self._connection.closed:
            if not poll.poll(watchdog.SECONDS * 1000):
                self._connection.nothing_came()
                continue
            if not self.eager:
                self._sleep(_LAZY_SECONDS)
            if not self._connection.read_ready() and not self._connection.closed:
                self._sleep(_READ_AGAIN_SECONDS)  # another thread is reading, so do not wake for each of its frames

    def _sleep(self, seconds: float) -> None:
        with contextlib.suppress(Empty):
            self.bell.get(timeout=seconds)
