"""Sends the items that a worker's tasks yield to streams, with flow control."""

from __future__ import annotations

import time
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from mobula._gen import session_pb2, value_pb2
from mobula._session.shared_types import ITEM_OVERHEAD, READER_LEFT, U64, PackedValue, Waiter, encode_value
from mobula._wire import frames, tags
from mobula._wire.frames import frame, varint

if TYPE_CHECKING:
    from mobula._session.connection import Connection
    from mobula._session.payloads import Payloads

_POLL_SECONDS = 0.0002
"""The shortest time between two polls, so that a fast generator does not make a system call for each item."""


class Items:
    """Limits the items that a worker's tasks yield, by the node's credit and by the progress of each reader."""

    def __init__(self, connection: Connection, payloads: Payloads, credit_bytes: int) -> None:
        self._connection = connection
        self._payloads = payloads
        self._next_poll = 0.0
        # Guarded by the connection's lock, except for reads of single entries.
        self._credit = credit_bytes or 1 << 62
        self._used = 0
        self._read: dict[int, int] = {}  # by the handle of each unfinished task: how many items were read
        self._cancelled: set[int] = set()  # handles of cancelled tasks that have not finished
        self._waiting: dict[bytes, None] = {}  # the keys under which producers wait for credit

    # --- yielding -----------------------------------------------------------------------------------------------------
    def may_yield(self, execute: session_pb2.Execute, index: int) -> bool:
        """Reports whether an item may be sent now: there is credit, or the reader has read all earlier items."""
        return self._used < self._credit or self._read.get(execute.handle, 0) >= index - 1 or self._connection.closed

    def yield_item(
        self, execute: session_pb2.Execute, index: int, packed: PackedValue, *, ending: bool = False
    ) -> None:
        """Waits until an item may be sent, and sends it. Items are counted from 1.

        With ``ending``, the task's outcome follows immediately, and the item is written together with it.

        Raises:
            KeyboardInterrupt: the task was cancelled while it waited.
            StoreFull: the object store has no room for the item.
        """
        connection = self._connection
        while not self.may_yield(execute, index):
            waiter = Waiter()
            with connection.lock:
                if execute.handle in self._cancelled:
                    raise KeyboardInterrupt
                if self.may_yield(execute, index):
                    break
                connection.park(waiter, self._await_credit(execute))
            connection.wait_for(waiter, None)
        if packed.size <= self._payloads.inline_max:
            value = encode_value(packed)
            size = len(value)
        else:
            value = self._payloads.shared().write(packed)
            size = value_pb2.Value.FromString(value).block.size
        fields = (
            tags.YIELD_HANDLE,
            varint(execute.handle),
            tags.YIELD_INDEX,
            varint(index),
            tags.YIELD_VALUE,
            varint(len(value)),
            value,
        )
        data = frame(frames.YIELD, b"".join(fields))
        with connection.lock:
            if connection.closed:
                return
            self._used += size + ITEM_OVERHEAD
            connection.append(data)
        if not ending:
            connection.kick_result()

    def on_yield(self, execute: session_pb2.Execute, index: int, callback: Callable[[], object]) -> None:
        """Calls callback once when `may_yield` may have become true: immediately, or later on the reading thread."""
        self._call_when(execute, partial(self.may_yield, execute, index), callback)

    def is_cancelled(self, execute: session_pb2.Execute) -> bool:
        """Reports whether the task was cancelled."""
        return execute.handle in self._cancelled

    def poll(self) -> None:
        """Handles the frames that have arrived.

        While a synchronous generator runs, no other thread may be reading them.
        """
        if (now := time.monotonic()) >= self._next_poll:
            self._next_poll = now + _POLL_SECONDS
            self._connection.read_ready()

    def reader_left(self, execute: session_pb2.Execute) -> bool:
        """Reports whether the reader has asked the task to finish at its next item."""
        return self._read.get(execute.handle) == READER_LEFT

    # --- backpressure -------------------------------------------------------------------------------------------------
    def may_go_on(self, execute: session_pb2.Execute, items: int) -> bool:
        """Reports whether the reader of the task's stream has read this many items."""
        return self._read.get(execute.handle, 0) >= items or self._connection.closed

    def wait_consumed(self, execute: session_pb2.Execute, items: int) -> None:
        """Waits until the reader of the task's stream has read this many items.

        Raises:
            KeyboardInterrupt: the task was cancelled while it waited.
            SessionLost: the session has ended.
        """
        connection = self._connection
        while True:
            waiter = Waiter()
            with connection.lock:
                connection.check()
                if self._read.get(execute.handle, 0) >= items:
                    return
                if execute.handle in self._cancelled:
                    raise KeyboardInterrupt
                connection.park(waiter, U64(execute.handle))
            connection.wait_for(waiter, None)

    def on_consumed(self, execute: session_pb2.Execute, items: int, callback: Callable[[], object]) -> None:
        """Calls callback once when `may_go_on` may have become true: immediately, or later on the reading thread."""
        self._call_when(execute, partial(self.may_go_on, execute, items), callback)

    def _call_when(self, execute: session_pb2.Execute, may: Callable[[], bool], callback: Callable[[], object]) -> None:
        with self._connection.lock:
            wait = not may()
            if wait:
                self._connection.call_when(self._await_credit(execute), lambda _: callback())
        if not wait:
            callback()

    def _await_credit(self, execute: session_pb2.Execute) -> bytes:
        """Returns the key under which a task's producer waits, and makes new credit wake it too. Needs the lock."""
        key = U64(execute.handle)
        self._waiting[key] = None
        return key

    # --- what the node says, with the lock held -----------------------------------------------------------------------
    def add(self, handle: int) -> None:
        """Records a task that has arrived. The caller must `forget` it later."""
        self._read[handle] = 0

    def on_consumed_frame(self, payload: bytes) -> None:
        """Handles a Consumed frame. The node may have sent it before it learned that the task has finished."""
        consumed = session_pb2.Consumed.FromString(payload)
        if (read := self._read.get(consumed.handle)) is not None:
            self._read[consumed.handle] = max(consumed.items, read)
        self._tell(U64(consumed.handle))

    def grant(self, credit_bytes: int) -> None:
        """Records the total credit for items."""
        if credit_bytes > self._credit:
            for key in list(self._waiting):
                self._tell(key)
            # set last, because an interrupt may come before all waiters are woken; they check it when the lock is free
            self._credit = credit_bytes

    def cancel(self, handle: int) -> None:
        """Records that a task was cancelled, and wakes its producer."""
        self._cancelled.add(handle)
        self._tell(U64(handle))

    def forget(self, handle: int) -> None:
        """Forgets a task that has finished, or that was returned to the node."""
        self._read.pop(handle, None)
        if self._cancelled:
            self._cancelled.discard(handle)

    def forget_cancellation(self, handle: int) -> None:
        """Undoes `cancel`."""
        self._cancelled.discard(handle)

    def _tell(self, key: bytes) -> None:
        self._connection.tell(key)
        self._waiting.pop(key, None)
