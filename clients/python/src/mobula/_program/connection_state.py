"""The state of this program's connection, and the callbacks that watch it."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Literal, TypeAlias

from mobula._calls.refs import CallbackThread
from mobula._session.process import process

if TYPE_CHECKING:
    from mobula._session.session import Session

ConnectionState: TypeAlias = Literal["connected", "draining", "reconnecting", "closed"]


def connection_state() -> ConnectionState:
    """Returns the state of this program's connection. It neither waits nor connects.

    Calls work while the state is "connected" or "draining". They fail at once while it is "reconnecting". The state is
    "closed" before ``init``, after ``shutdown``, and after a loss from which this program does not recover.
    """
    s = process.session
    if s is None:
        return "closed"
    s.watch_lazily()  # An idle program must notice a loss too.
    return _state_of(s)


def _state_of(s: Session | None) -> ConnectionState:
    if s is not None and not s.closed:
        return "draining" if s.drain else "connected"
    return "reconnecting" if s is not None and s.reconnects and s.lost else "closed"


def needs_init() -> bool:
    """Reports whether a library must call ``init``.

    While the program reconnects, that call could start another node.
    """
    return _state_of(process.session) == "closed"


def watch_connection(callback: Callable[[ConnectionState], object]) -> Callable[[], None]:
    """Calls ``callback`` with the new state after each change of `connection_state`.

    It returns a function that stops the calls.

    The callbacks run in order on one background thread. They stay registered after ``shutdown``, and their exceptions
    are printed.
    """
    if not callable(callback):
        raise TypeError(f"the callback must be callable, not {callback!r}")
    stop = watchers.add(callback)
    connection_state()
    return stop


class Watchers:
    """The callbacks of `watch_connection`."""

    def __init__(self) -> None:
        self._reset()
        os.register_at_fork(after_in_child=self._reset)

    def _reset(self) -> None:
        self._lock = threading.RLock()  # guards the fields below
        self._callbacks: dict[object, Callable[[ConnectionState], object]] = {}
        self._thread: CallbackThread | None = None
        self._state: ConnectionState = "closed"

    def add(self, callback: Callable[[ConnectionState], object]) -> Callable[[], None]:
        """Registers a callback, and returns the function that removes it."""
        key = object()
        with self._lock:
            self._thread = self._thread or CallbackThread("mobula-watchers")
            self._callbacks[key] = callback
        return partial(self._remove, key)

    def _remove(self, key: object) -> None:
        with self._lock:
            self._callbacks.pop(key, None)

    def update(self) -> None:
        """Queues the callbacks if the state has changed."""
        with self._lock:
            before, self._state = self._state, connection_state() if self._callbacks else _state_of(process.session)
            if self._thread is not None and self._state != before:
                for key in list(self._callbacks):
                    self._thread.queue.put(partial(self._call, key, self._state))

    def _call(self, key: object, state: ConnectionState) -> None:
        if (callback := self._callbacks.get(key)) is not None:
            callback(state)


watchers = Watchers()
