"""Presents a call from the proxy as an ASGI connection. services/serve/message.go describes the wire format."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import weakref
from collections import deque
from collections.abc import Iterable, Mapping
from typing import Any
from urllib.parse import unquote

from mobula.serve._context import Request
from mobula.serve._outbox import Outbox, Writer

_HEAD = 1
_LAST = 2
_LISTENING = 4
_TEXT = b"\x01"
_BINARY = b"\x02"
_CLOSE = b"\x08"
_LF, _CR, _PERCENT = b"\n\r%"
_UNREAD_MAX = 16
"""The most WebSocket messages that may wait for the application."""
NOTICE_S = 5.0
"""How long an application may go on without noticing that its client has disconnected. Then it is cancelled."""

PLAIN_TEXT = b"text/plain; charset=utf-8"

Headers = Iterable[tuple[bytes, bytes]]


@functools.lru_cache(maxsize=1024)
def _address(text: bytes) -> tuple[str, int]:
    host, _, port = text.decode("latin-1").rpartition(":")
    return host.strip("[]"), int(port)


class ClientDisconnectedError(OSError):
    """The application has sent a message on a WebSocket that is closed."""


def begin(head: bytes, body: bytes, writer: Writer) -> Exchange:
    """Returns the exchange of a request."""
    return (Socket if head.startswith(b"ws") else Exchange)(head, body, writer)


class Exchange:
    """An HTTP request and its response.

    As under uvicorn, ``receive`` reports a disconnect, and ``send`` then drops its messages. That is version 2.3 of the
    ASGI specification. Under version 2.4 ``send`` raises instead, and Starlette then skips the background task of a
    stream.

    Any task may send, also after the application has returned. Only a wait for room comes between a call of ``send``
    and its effect, so the state that a part is checked against is the state in which it is sent.
    """

    def __init__(self, head: bytes, body: bytes, writer: Writer) -> None:
        first, method, path, query, root, version, client, server, request_id, model_id, *headers = head.split(b"\n")
        scheme, _, key = first.decode().partition(" ")
        self.scope: dict[str, Any] = {
            "type": "http",
            "asgi": {"version": "3.0", "spec_version": "2.3"},
            "http_version": version.decode(),
            "scheme": scheme,
            "method": method.decode(),
            "path": unquote(path.decode()) if _PERCENT in path else path.decode(),
            "raw_path": path,
            "query_string": query,
            "root_path": root.decode(),
            "client": _address(client),
            "server": _address(server),
            "headers": list(zip(headers[::2], headers[1::2], strict=True)),
        }
        self.key = key or client.decode()
        self.request = Request(request_id.decode("latin-1"), model_id.decode(errors="replace"))
        self.status = 0
        self._body: bytes | None = body
        self._writer = writer
        self._outbox = Outbox(writer)
        self._head = b""  # the status and headers, until they are sent
        self._missing: int | None = None  # the bytes still to send, if there is a Content-Length
        self._begun = False  # the status was sent
        self._complete = False  # the last part was sent
        self._disconnected = False  # the client has left, or the request has ended
        self._dropped = 0  # the number of parts that came too late to be sent
        self._noticed = False  # the application knows of the disconnect, or has returned
        self._may_announce = bool(key)  # the proxy understands _LISTENING, and has not got it yet
        self._streams: weakref.WeakSet[Any] | None = None
        self._changed: asyncio.Event | None = None  # exists only while something waits, because most requests never do

    async def receive(self) -> dict[str, Any]:
        """Returns the body. A later call waits until the response is complete or the client has disconnected."""
        if self._body is not None and not self._disconnected:
            body, self._body = self._body, None
            return {"type": "http.request", "body": body, "more_body": False}
        if self._may_announce and not (self.status or self._disconnected):
            self._may_announce = False
            self._writer.put(b"%c" % _LISTENING, last=False, ending=False)  # The first part always has room.
        await self.answered()
        self._notice()
        return {"type": "http.disconnect"}

    async def answered(self) -> None:
        """Returns when no further part will be sent."""
        while not (self._complete or self._disconnected):
            await self._change()

    async def deliver(self, message: bytes) -> bool:
        """Handles the proxy's message that the client has disconnected.

        It reports whether the application has noticed that in time.
        """
        self._disconnect()
        with contextlib.suppress(TimeoutError):
            while not (self._noticed or self._complete):
                # It starts again whenever a WebSocket's application receives an earlier message.
                async with asyncio.timeout(NOTICE_S):
                    await self._change()
        return self._noticed or self._complete

    def add_stream(self, stream: object) -> None:
        """Records a streamed response of a handle, for `close`."""
        if self._streams is None:
            self._streams = weakref.WeakSet()
        self._streams.add(stream)

    def close(self) -> None:
        """Is called when the request ends. To the tasks that the application has left, the client has disconnected.

        After a disconnect, it cancels the streams that the application has left open. A reference cycle may keep them
        alive.
        """
        abandoned = self._disconnected and not self._complete
        self._noticed = True
        self._disconnect()
        if abandoned:
            for stream in self._streams or ():
                stream.cancel()

    def _disconnect(self) -> None:
        self._disconnected = True
        self._outbox.close()
        self._wake()

    def _notice(self) -> None:
        """Records that the application needs no cancellation, because it knows of the disconnect or has returned."""
        self._noticed = True
        self._wake()

    async def send(self, message: Mapping[str, Any]) -> None:
        """Handles a message from the application."""
        if self._outbox.blocked:
            await self._outbox.wait()
        if self._handle(message):
            await asyncio.sleep(0)  # A producer that never waits must not starve other requests or cancellations.

    def _handle(self, message: Mapping[str, Any]) -> bool:
        """Sends a message for which there is room. Like `_write`, it reports whether other tasks should run now."""
        kind = message["type"]
        if kind == "http.response.start" and not self.status:
            self._begin(message["status"], message.get("headers", ()))
            # The first bytes of a streamed response may come much later.
            return self._missing is None and self._write(b"", last=False)
        if kind == "http.response.body" and self.status:
            body = message.get("body", b"")
            if self._missing is None:
                return self._write(body, last=not message.get("more_body"))
            # A client may disconnect once it has Content-Length bytes. That must not cancel the application's remaining
            # work.
            self._missing -= len(body)
            return self._write(body, last=not message.get("more_body") or self._missing <= 0)
        raise RuntimeError(f"the ASGI message {kind!r} is not expected here")

    async def answer(self, status: int, content_type: bytes, body: bytes) -> None:
        """Sends a complete response as the last action of the call."""
        if self._outbox.blocked:
            await self._outbox.wait()
        if not self._begun:
            self.status = status
            self._head = b"%d\nContent-Type\n%b\nContent-Length\n%d" % (status, content_type, len(body))
            self._write(body, last=True, ending=True)

    async def end(self) -> None:
        """Is called when the application has returned."""
        if self._outbox.waiting:
            await self._outbox.wait(for_room=False)
        if not (self._complete or self._disconnected):
            raise RuntimeError("the application returned before its response was complete")

    async def fail(self, status: int, text: str) -> None:
        """Responds with an error if nothing was sent yet.

        Otherwise the proxy sees an incomplete response and aborts it, after the parts that already wait to be sent.
        """
        if self._outbox.waiting:
            await self._outbox.wait(for_room=False)
        if not self._begun:
            await self.answer(status, PLAIN_TEXT, text.encode())

    async def _change(self) -> None:
        """Waits for the next call of `_wake`."""
        self._changed = self._changed or asyncio.Event()
        await self._changed.wait()

    def _wake(self) -> None:
        if self._changed is not None:
            self._changed.set()
            self._changed = None

    def _begin(self, status: int, headers: Headers) -> None:
        lines = [b"%d" % status]
        for name, value in headers:
            if _LF in name or _LF in value or _CR in name or _CR in value:
                raise ValueError(f"the header {name!r} of the response has a line break")
            if name.lower() == b"content-length":
                self._missing = int(value)
            lines += (name, value)
        self.status, self._head = status, b"\n".join(lines)

    def _write(self, body: bytes, *, last: bool, ending: bool = False) -> bool:
        """Sends a part for which there is room, and reports whether the sender should let other tasks run now."""
        if self._complete or self._disconnected:
            if last:
                self._notice()
            # A producer that never waits must not block the event loop. But a cancellation should usually arrive inside
            # the producer, whose clean-up otherwise waits for the garbage collector.
            self._dropped += 1
            return self._dropped % 64 == 0
        head = self._head
        flags = _LAST if last else 0
        crowds = self._writer.put(
            b"%c%b%b%b" % (flags | _HEAD, len(head).to_bytes(4), head, body) if head else b"%c%b" % (flags, body),
            last=last,
            ending=ending,
        )
        self._head = b""
        self._begun = True
        if last:
            self._complete = True
            self._outbox.close()
            self._wake()
        return crowds


class Socket(Exchange):
    """A WebSocket.

    As version 2.4 of the ASGI specification says, ``send`` raises an OSError after the client has disconnected.
    """

    def __init__(self, head: bytes, body: bytes, writer: Writer) -> None:
        super().__init__(head, body, writer)
        offered = b",".join(value for name, value in self.scope["headers"] if name == b"sec-websocket-protocol").decode(
            "latin-1"
        )
        self.scope.update(
            type="websocket", subprotocols=offered.replace(",", " ").split(), extensions={"websocket.http.response": {}}
        )
        self.scope["asgi"]["spec_version"] = "2.4"
        self._inbox: deque[bytes] = deque()
        self._close = b""  # the payload of the first close, by either side

    async def receive(self) -> dict[str, Any]:
        """Returns the next message from the client.

        Once the socket is closed and all messages are read, it returns the disconnect.
        """
        if self._body is not None:
            self._body = None
            return {"type": "websocket.connect"}
        while not (self._inbox or self._complete or self._disconnected):
            await self._change()
        if not self._inbox:
            self._notice()
            code = int.from_bytes(self._close[:2]) if self._close else 1006
            return {"type": "websocket.disconnect", "code": code, "reason": self._close[2:].decode(errors="replace")}
        message = self._inbox.popleft()
        self._wake()
        return {
            "type": "websocket.receive",
            **({"text": message[1:].decode()} if message[:1] == _TEXT else {"bytes": message[1:]}),
        }

    async def deliver(self, message: bytes) -> bool:
        """Queues a message from the client, and waits while the queue is full. For a close, see `Exchange.deliver`."""
        if message[:1] == _CLOSE:
            self._close = self._close or message[1:] or (1005).to_bytes(2)
            return await super().deliver(message)
        if not self._complete:
            self._inbox.append(message)
            self._wake()
        while len(self._inbox) >= _UNREAD_MAX and not (self._complete or self._noticed):
            await self._change()
        return True

    def _handle(self, message: Mapping[str, Any]) -> bool:
        kind = message["type"]
        accepted = self.status == 101
        if self._disconnected:
            self._notice()
            raise ClientDisconnectedError("the WebSocket is closed")
        if kind == "websocket.accept" and not self.status:
            chosen = (
                [(b"sec-websocket-protocol", message["subprotocol"].encode())] if message.get("subprotocol") else []
            )
            self._begin(101, [*chosen, *(message.get("headers") or ())])
            return self._write(b"", last=False)
        if kind == "websocket.send" and accepted and not self._complete:
            return self._write(
                _BINARY + message["bytes"] if message.get("text") is None else _TEXT + message["text"].encode(),
                last=False,
            )
        if kind == "websocket.close" and accepted:
            self._close = self._close or message.get("code", 1000).to_bytes(2) + (message.get("reason") or "").encode()
            return self._write(_CLOSE + self._close, last=True)
        if kind == "websocket.close" and not self.status:
            self._begin(403, ())
            return self._write(b"", last=True)
        if kind.startswith("websocket.http.") and not accepted:
            return super()._handle({**message, "type": kind.removeprefix("websocket.")})
        raise RuntimeError(f"the ASGI message {kind!r} is not expected here")

    async def end(self) -> None:
        """Closes the socket, if neither side has."""
        if not (self._complete or self._disconnected):
            await self.send({"type": "websocket.close"})
