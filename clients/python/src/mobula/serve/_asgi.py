"""A call from the proxy as an ASGI connection. serve/message.go describes the bytes."""

from __future__ import annotations

import asyncio
import functools
from collections.abc import Iterable, Mapping
from typing import Any
from urllib.parse import unquote

from mobula._worker.run import Outlet
from mobula.serve._context import Request

_HEAD, _LAST = 1, 2
_TEXT, _BINARY, _CLOSE = b"\x01", b"\x02", b"\x08"
_UNREAD_MAX = 16
"""Messages of a WebSocket that may wait for the application."""

PLAIN_TEXT = b"text/plain; charset=utf-8"

Headers = Iterable[tuple[bytes, bytes]]


@functools.lru_cache(maxsize=1024)
def _address(text: bytes) -> tuple[str, int]:
    host, _, port = text.decode().rpartition(":")
    return host.strip("[]"), int(port)


def begin(head: bytes, body: bytes) -> Exchange:
    """Returns the exchange of the call that is running."""
    return (Socket if head.startswith(b"ws") else Exchange)(head, body)


class Exchange:
    """An HTTP request and its answer."""

    def __init__(self, head: bytes, body: bytes) -> None:
        scheme, method, path, query, root, version, client, server, request_id, model_id, *headers = head.split(b"\n")
        self.scope: dict[str, Any] = {
            "type": "http",
            "asgi": {"version": "3.0", "spec_version": "2.4"},
            "http_version": version.decode(),
            "scheme": scheme.decode(),
            "method": method.decode(),
            "path": unquote(path.decode()),
            "raw_path": path,
            "query_string": query,
            "root_path": root.decode(),
            "client": _address(client),
            "server": _address(server),
            "headers": list(zip(headers[::2], headers[1::2], strict=True)),
        }
        self.client = client.decode()
        self.request = Request(request_id.decode("latin-1"), model_id.decode(errors="replace"))
        self.status = 0
        self._body: bytes | None = body
        self._outlet = Outlet()
        self._head = b""  # that is not sent yet
        self._missing: int | None = None  # bytes, where the length was announced
        self._answered = asyncio.Event()

    async def receive(self) -> dict[str, Any]:
        """Gives the body, and then nothing until the answer is whole: when the client leaves before, the call is cancelled."""
        if self._body is not None:
            body, self._body = self._body, None
            return {"type": "http.request", "body": body, "more_body": False}
        await self._answered.wait()
        return {"type": "http.disconnect"}

    async def send(self, message: Mapping[str, Any]) -> None:
        """Takes a message of the application."""
        if message["type"] == "http.response.start" and not self.status:
            self._begin(message["status"], message.get("headers", ()))
            if self._missing is None:  # a stream, whose first bytes may take a while
                await self._write(b"", last=False)
        elif message["type"] == "http.response.body" and self.status:
            body = message.get("body", b"")
            if self._missing is not None:
                self._missing -= len(body)
            # A client that has all announced bytes may leave, and that must not cancel what the application does next.
            await self._write(body, last=not message.get("more_body") or self._missing == 0)
        else:
            raise RuntimeError(f"the ASGI message {message['type']!r} is not expected here")

    async def answer(self, status: int, content_type: bytes, body: bytes) -> None:
        """Sends a whole answer, as the last thing that the call does."""
        self.status = status
        self._head = b"%d\nContent-Type\n%b\nContent-Length\n%d" % (status, content_type, len(body))
        await self._write(body, last=True, ending=True)

    async def end(self) -> None:
        """Is called when the application has returned."""
        if not self._answered.is_set():
            raise RuntimeError("the application returned before its answer was whole")

    async def fail(self, status: int, text: str) -> None:
        """Answers with an error if nothing was sent yet. Else the proxy finds the answer unfinished, and cuts it off."""
        if not self._outlet.items:
            await self.answer(status, PLAIN_TEXT, text.encode())

    def _begin(self, status: int, headers: Headers) -> None:
        lines = [b"%d" % status]
        for name, value in headers:
            if b"\n" in name + value or b"\r" in name + value:
                raise ValueError(f"the header {name!r} of the answer has a line break")
            if name.lower() == b"content-length":
                self._missing = int(value)
            lines += (name, value)
        self.status, self._head = status, b"\n".join(lines)

    async def _write(self, body: bytes, *, last: bool, ending: bool = False) -> None:
        if self._answered.is_set():
            return
        head, self._head = self._head, b""
        flags = _LAST if last else 0
        await self._outlet.give(b"%c%b%b%b" % (flags | _HEAD, len(head).to_bytes(4), head, body) if head else b"%c%b" % (flags, body), ending=ending)
        if last:
            self._answered.set()


class Socket(Exchange):
    """A WebSocket."""

    def __init__(self, head: bytes, body: bytes) -> None:
        super().__init__(head, body)
        offered = b",".join(value for name, value in self.scope["headers"] if name == b"sec-websocket-protocol").decode("latin-1")
        self.scope.update(type="websocket", subprotocols=offered.replace(",", " ").split())
        self.inbox: asyncio.Queue[bytes] = asyncio.Queue(_UNREAD_MAX)

    async def receive(self) -> dict[str, Any]:
        """Gives the next message of the client."""
        if self._body is not None:
            self._body = None
            return {"type": "websocket.connect"}
        message = await self.inbox.get()
        opcode, payload = message[:1], message[1:]
        if opcode == _CLOSE:
            return {"type": "websocket.disconnect", "code": int.from_bytes(payload[:2]) or 1005, "reason": payload[2:].decode(errors="replace")}
        return {"type": "websocket.receive", **({"text": payload.decode()} if opcode == _TEXT else {"bytes": payload})}

    async def send(self, message: Mapping[str, Any]) -> None:
        """Takes a message of the application."""
        if message["type"] == "websocket.accept" and not self.status:
            chosen = [(b"sec-websocket-protocol", message["subprotocol"].encode())] if message.get("subprotocol") else []
            self._begin(101, [*chosen, *(message.get("headers") or ())])
            await self._write(b"", last=False)
        elif message["type"] == "websocket.send" and self.status:
            await self._write(_BINARY + message["bytes"] if message.get("text") is None else _TEXT + message["text"].encode(), last=False)
        elif message["type"] != "websocket.close":
            raise RuntimeError(f"the ASGI message {message['type']!r} is not expected here")
        elif self.status:
            await self._write(_CLOSE + message.get("code", 1000).to_bytes(2) + (message.get("reason") or "").encode()[:123], last=True)
        else:
            self._begin(403, ())
            await self._write(b"", last=True)

    async def end(self) -> None:
        """Closes the socket, if the application has not."""
        await self.send({"type": "websocket.close"})

    def discard(self) -> None:
        """Drops what the application has not read, which frees a message that waits for room."""
        while not self.inbox.empty():
            self.inbox.get_nowait()
