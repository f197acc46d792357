"""Lets several tasks send the parts of one response, in the order of their calls and never after its end."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Protocol


class Writer(Protocol):
    """Sends the parts of a response to the proxy, through the node or through the replica's socket."""

    def has_room(self) -> bool:
        """Reports whether the proxy can take another part."""
        ...

    def on_room(self, callback: Callable[[], object]) -> None:
        """Calls back once, in the event loop, when `has_room` may have become true."""

    def put(self, item: bytes, *, last: bool, ending: bool) -> bool:
        """Sends a part, and reports whether the sender should let other tasks run now.

        ``ending`` says that the request returns right afterwards.
        """
        ...


class Outbox:
    """The senders of one response that wait for room.

    A sender first waits while the outbox is `blocked`. It then checks the state of its response and puts its part,
    without a wait in between.

    Attributes:
        waiting: the number of senders that wait.
    """

    __slots__ = ("_changed", "_closed", "_turn", "_writer", "waiting")

    def __init__(self, writer: Writer) -> None:
        self.waiting = 0
        self._writer = writer
        self._closed = False
        self._turn: asyncio.Lock | None = None  # exists once a sender has waited, because most never do
        self._changed: asyncio.Event | None = None  # exists while the writer owes a callback

    @property
    def blocked(self) -> bool:
        """Whether a sender must call `wait`."""
        return not self._closed and (self.waiting > 0 or not self._writer.has_room())

    async def wait(self, *, for_room: bool = True) -> None:
        """Returns when the earlier senders have had their turns and there is room, or when the outbox is closed."""
        self._turn = self._turn or asyncio.Lock()
        self.waiting += 1
        try:
            async with self._turn:
                while for_room and not (self._closed or self._writer.has_room()):
                    if (changed := self._changed) is None:
                        changed = self._changed = asyncio.Event()
                        self._writer.on_room(self._wake)
                    await changed.wait()
        finally:
            self.waiting -= 1

    def close(self) -> None:
        """Ends all waits, because no further part will be sent."""
        self._closed = True
        self._wake()

    def _wake(self) -> None:
        if self._changed is not None:
            self._changed.set()
            self._changed = None
