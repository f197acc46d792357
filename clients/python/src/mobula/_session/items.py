"""The items that a worker's tasks yield to streams, and the credit for them."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from mobula._gen import session_pb2, value_pb2
from mobula._session.parts import ITEM_OVERHEAD, U64, PackedValue, Waiter, encode_value
from mobula._wire import frames, tags
from mobula._wire.frames import frame, varint

if TYPE_CHECKING:
    from mobula._session.contents import Contents
    from mobula._session.link import Link


class Items:
    """What the running tasks of a worker may yield: as much as there is credit for, and as was read of it."""

    def __init__(self, link: Link, contents: Contents, credit_bytes: int) -> None:
        self._link = link
        self._contents = contents
        # Guarded by the link's lock, but for reading single entries.
        self._credit = credit_bytes or 1 << 62
        self._used = 0
        self._read: dict[int, int] = {}  # by handle of the task: items that the reader has read
        self._cancelled: set[int] = set()  # handles of tasks that are not done
        self._waiting: dict[bytes, None] = {}  # by which keys the link knows who waits for credit

    # --- yielding ---------------------------------------------------------------------------------------------------------------
    def may_yield(self, execute: session_pb2.Execute, index: int) -> bool:
        """Whether an item may be given now: while there is credit, and in any case when its reader has read all before it."""
        return self._used < self._credit or self._read.get(execute.handle, 0) >= index - 1 or self._link.closed

    def yield_item(self, execute: session_pb2.Execute, index: int, packed: PackedValue, *, ending: bool = False) -> None:
        """Gives one item of a stream, counted from 1, and waits until it may. With ``ending`` it is written with the task's outcome, which follows.

        Raises:
            KeyboardInterrupt: the task was cancelled while it waited.
            StoreFull: the object store has no room for the item.
        """
        link = self._link
        while not self.may_yield(execute, index):
            waiter = Waiter()
            with link.lock:
                if execute.handle in self._cancelled:
                    raise KeyboardInterrupt
                if self.may_yield(execute, index):
                    break
                link.park(waiter, self._await_credit(execute))
            link.wait_for(waiter, None)
        if packed.size <= self._contents.inline_max:
            value = encode_value(packed)
            size = len(value)
        else:
            value = self._contents.shared().write(packed)
            size = value_pb2.Value.FromString(value).block.size
        fields = (tags.YIELD_HANDLE, varint(execute.handle), tags.YIELD_INDEX, varint(index), tags.YIELD_VALUE, varint(len(value)), value)
        data = frame(frames.YIELD, b"".join(fields))
        with link.lock:
            if link.closed:
                return
            self._used += size + ITEM_OVERHEAD
            link.append(data)
        if not ending:
            link.kick()

    def on_yield(self, execute: session_pb2.Execute, index: int, callback: Callable[[], object]) -> None:
        """Calls callback once, when may_yield may have come true, from the thread that reads."""
        self._call_when(execute, partial(self.may_yield, execute, index), callback)

    # --- backpressure -----------------------------------------------------------------------------------------------------------
    def may_go_on(self, execute: session_pb2.Execute, items: int) -> bool:
        """Whether the reader of the task's stream has read so many items."""
        return self._read.get(execute.handle, 0) >= items or self._link.closed

    def wait_consumed(self, execute: session_pb2.Execute, items: int) -> None:
        """Waits until the reader of the task's stream has read so many items.

        Raises:
            KeyboardInterrupt: the task was cancelled while it waited.
            SessionLost: the session has ended.
        """
        link = self._link
        while True:
            waiter = Waiter()
            with link.lock:
                link.check()
                if self._read.get(execute.handle, 0) >= items:
                    return
                if execute.handle in self._cancelled:
                    raise KeyboardInterrupt
                link.park(waiter, U64(execute.handle))
            link.wait_for(waiter, None)

    def on_consumed(self, execute: session_pb2.Execute, items: int, callback: Callable[[], object]) -> None:
        """Calls callback once, when may_go_on may have come true, from the thread that reads."""
        self._call_when(execute, partial(self.may_go_on, execute, items), callback)

    def _call_when(self, execute: session_pb2.Execute, may: Callable[[], bool], callback: Callable[[], object]) -> None:
        with self._link.lock:
            wait = not may()
            if wait:
                self._link.call_when(self._await_credit(execute), lambda _: callback())
        if not wait:
            callback()

    def _await_credit(self, execute: session_pb2.Execute) -> bytes:
        """Returns the key of who waits to go on with a task, and has it told of credit too. Needs the lock."""
        key = U64(execute.handle)
        self._waiting[key] = None
        return key

    # --- what the node says, with the lock held ---------------------------------------------------------------------------------
    def on_consumed_frame(self, payload: bytes) -> None:
        """Handles a Consumed."""
        consumed = session_pb2.Consumed.FromString(payload)
        self._read[consumed.handle] = max(consumed.items, self._read.get(consumed.handle, 0))
        self._tell(U64(consumed.handle))

    def grant(self, credit_bytes: int) -> None:
        """Notes how much may be yielded in all."""
        if credit_bytes > self._credit:
            for key in list(self._waiting):
                self._tell(key)
            self._credit = credit_bytes  # last, since an exception may strike before all are told; they look when the lock is free

    def cancel(self, handle: int) -> None:
        """Notes that a task was cancelled, which ends its waiting."""
        self._cancelled.add(handle)
        self._tell(U64(handle))

    def forget(self, handle: int) -> None:
        """Forgets a task that is done."""
        if self._read or self._cancelled:
            self._read.pop(handle, None)
            self._cancelled.discard(handle)

    def _tell(self, key: bytes) -> None:
        self._link.tell(key)
        self._waiting.pop(key, None)
