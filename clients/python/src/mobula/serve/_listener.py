"""The socket on which a replica takes requests from the proxy and the replicas of its own node.

These requests run as local tasks, so they do not pass through the node. `_frames` has the format.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import os
import pickle
import secrets
import socket
import sys
import threading
from collections import deque
from collections.abc import AsyncGenerator, Awaitable, Callable
from functools import partial
from typing import Any, NamedTuple

from mobula import ObjectRef
from mobula._library_api.display_names import label
from mobula._library_api.local_tasks import LocalTask, LocalTasks
from mobula._library_api.runtime import LINUX, process
from mobula._library_api.values import Packed, pack, put_packed, unpack_args
from mobula.serve import _frames, _logs
from mobula.serve._frames import BODY, CALL, CANCEL, CREDIT, END, GOODBYE, HELLO, HTTP, ITEM, Connection, Poller
from mobula.serve._outbox import Writer

_PARTS_AHEAD = 16
_PART_UNIT = 64 << 10
"""The window of an HTTP response. A part counts once, and once more for each full unit."""
_CLOSED = -1  # stands for the end of a connection among its frames
_ACCEPT_PAUSE_S = 1


class Handlers(NamedTuple):
    """The methods of the replica that run requests."""

    http: Callable[[bytes, bytes, Writer], Awaitable[object]]
    call: Callable[..., Awaitable[Any]]
    stream: Callable[..., AsyncGenerator[Any, None]]


class Listener:
    """Accepts the callers of a replica. Only the replica's event loop uses it.

    Attributes:
        endpoint: the name of the socket and the token, with a space between them.
        turn: changes between two iterations of the event loop if `note_write` was called in the first.
    """

    def __init__(self, tasks: LocalTasks, handlers: Handlers) -> None:
        name = f"mobula-serve-{secrets.token_hex(16)}"
        self._socket = socket.socket(socket.AF_UNIX)
        self._socket.bind(f"\0{name}")
        self._socket.listen(socket.SOMAXCONN)
        self._socket.setblocking(False)
        self.token = secrets.token_hex(32).encode()
        self.endpoint = f"{name} {self.token.decode()}"
        self.tasks = tasks
        self.handlers = handlers
        self.callers: set[_Caller] = set()
        self.stopping = False
        self.turn = 0
        self._turning = False
        self.poller = Poller.current = Poller(self._socket)
        self._watch()

    @classmethod
    def open(cls, key: str, handlers: Handlers) -> Listener | None:
        """Returns None if all requests must be calls of the actor. The node records a part of a traced call's spans."""
        if not LINUX or process.tracer is not None or os.environ.get("MOBULA_SERVE_SOCKETS") == "0":
            return None
        if (tasks := LocalTasks.open(label(key))) is None:
            return None
        try:
            return cls(tasks, handlers)
        except OSError as e:
            _logs.logger.warning("Requests pass through the node, because the replica cannot open a socket: %s", e)
            return None

    @property
    def idle(self) -> bool:
        """Whether the callers have got everything that their finished requests have produced."""
        return not any(caller.stored or not caller.connection.flushed for caller in self.callers)

    def take(self, key: bytes) -> list[ObjectRef[Any]]:
        """Hands over a value that did not fit into a frame."""
        return [caller.stored.pop(key) for caller in self.callers if key in caller.stored]

    def stop(self) -> None:
        """Starts no further request, and tells the callers so."""
        self.stopping = True
        for caller in self.callers:
            caller.dismiss()

    def note_write(self) -> None:
        """Makes `turn` change before the next iteration's tasks run."""
        if not self._turning:
            self._turning = True
            self.poller.loop.call_soon(self._next_turn)

    def _next_turn(self) -> None:
        self._turning = False
        self.turn += 1

    def _watch(self) -> None:
        contextvars.Context().run(self.poller.loop.add_reader, self._socket.fileno(), self._accept)

    def _accept(self) -> None:
        try:
            sock, _ = self._socket.accept()
        except BlockingIOError:
            return
        except OSError as e:  # The process has no descriptor left.
            _logs.logger.warning("A caller must wait, because the replica cannot accept its connection: %s", e)
            self.poller.loop.remove_reader(self._socket.fileno())
            self.poller.loop.call_later(_ACCEPT_PAUSE_S, self._watch)
            return
        if _frames.is_own_user(sock):
            self.callers.add(_Caller(self, sock))
        else:
            sock.close()


class _Caller:
    """The connection of one proxy or router.

    Attributes:
        stored: the values that did not fit into a frame, until the caller takes them by their keys.
        overdrawn: the bytes by which the unfinished streams of its handles have exceeded their own windows.
    """

    def __init__(self, listener: Listener, sock: socket.socket) -> None:
        self.listener = listener
        self.requests: dict[int, _Request] = {}  # by number
        self.stored: dict[bytes, ObjectRef[Any]] = {}
        self.overdrawn = 0
        self._inbox: deque[tuple[int, int, bytes]] = deque()  # the frames that the poller's thread has read
        self._body = b""  # of the next HTTP request
        self._last = 0  # the number of the latest request that was started
        self._admitted = self._dismissed = False
        self.connection = Connection(sock, self, listener.poller)
        self.connection.payload_max = len(listener.token)
        listener.poller.add(self.connection)

    @property
    def busy(self) -> bool:
        return bool(self.requests)

    def on_frame(self, kind: int, number: int, payload: bytes) -> None:
        poller = self.listener.poller
        if not self._admitted and kind != _CLOSED:
            self._admit(kind, payload)
        elif not self._inbox and threading.get_ident() == poller.thread:
            self._handle(kind, number, payload)
        else:
            if kind == CANCEL:  # The request may be what blocks the loop.
                self._handle(kind, number, payload)
            self._inbox.append((kind, number, payload))
            poller.loop.call_soon_threadsafe(self._drain)

    def on_close(self) -> None:
        self.on_frame(_CLOSED, 0, b"")

    def dismiss(self) -> None:
        """Tells the caller which of its requests will never start."""
        if not self._dismissed:
            self._dismissed = True
            self.connection.send(GOODBYE, self._last)

    def _admit(self, kind: int, token: bytes) -> None:
        if kind == HELLO and self.connection.payload_max and secrets.compare_digest(token, self.listener.token):
            self._admitted = True
            self.connection.payload_max = 1 << 32
        else:
            self.connection.payload_max = 0
            self.connection.shut()

    def _drain(self) -> None:
        while self._inbox:
            self._handle(*self._inbox.popleft())

    def _handle(self, kind: int, number: int, payload: bytes) -> None:
        listener = self.listener
        if kind in (HTTP, CALL):
            body, self._body = self._body, b""
            if listener.stopping or listener.tasks.closed:
                self.dismiss()
                return
            self._last = number
            request = self.requests[number] = _Request(self, number)
            if kind == HTTP:
                request.start_http(payload, body)
            else:
                request.start_call(payload)
            listener.poller.activate()
        elif kind == BODY:
            self._body = payload
        elif kind == _CLOSED:
            listener.callers.discard(self)
            self.stored.clear()
            for request in self.requests.values():
                request.grant(sys.maxsize)
                if request.needs_reader:
                    listener.tasks.cancel(request.task)
        elif (running := self.requests.get(number)) is None or running.task is None:
            return
        elif kind == CREDIT:
            running.grant(int.from_bytes(payload, "little"))
        elif kind == CANCEL:
            listener.tasks.cancel(running.task)


class _Request:
    """One request, and the writer of its items.

    Attributes:
        needs_reader: it has more to send, so the loss of its caller cancels it.
    """

    __slots__ = ("_caller", "_credit", "_http", "_number", "_on_grant", "_turn", "needs_reader", "task")

    def __init__(self, caller: _Caller, number: int) -> None:
        self._caller = caller
        self._number = number
        self._credit = 0
        self._on_grant: Callable[[], object] | None = None
        self._turn = -1
        self._http = self.needs_reader = False
        self.task: LocalTask = None  # type: ignore[assignment]  # until it is started

    def start_http(self, payload: bytes, body: bytes) -> None:
        context, _, head = payload.partition(b"\0")
        trace: Any = context.decode().split("\n") if context else None
        listener = self._caller.listener
        work = partial(listener.handlers.http, head, body, self)
        self._credit = _PARTS_AHEAD
        self._http = self.needs_reader = True
        self.task = listener.tasks.start("http", "", trace, work, self._done)

    def start_call(self, payload: bytes) -> None:
        streams, name, trace, keywords, arguments = pickle.loads(payload)
        self._credit = _frames.STREAM_WINDOW
        self.needs_reader = streams
        work = partial(self._stream if streams else self._call, keywords, arguments)
        self.task = self._caller.listener.tasks.start("stream" if streams else "call", name, trace, work, self._done)

    def _add_credit(self, credit: int) -> None:
        before = self._credit
        self._credit += credit
        if not self._http and (before < 0 or self._credit < 0):
            self._caller.overdrawn += min(before, 0) - min(self._credit, 0)

    def has_room(self) -> bool:
        """Reports whether the caller can take another item."""
        return self._credit > 0 or (not self._http and self._caller.overdrawn < _frames.SHARED_WINDOW)

    def on_room(self, callback: Callable[[], object]) -> None:
        """Calls back once, at the caller's next grant."""
        self._on_grant = callback

    def grant(self, credit: int) -> None:
        self._add_credit(credit)
        if (callback := self._on_grant) is not None:
            self._on_grant = None
            callback()

    def put(self, item: bytes, *, last: bool, ending: bool) -> bool:
        """Sends a part of an HTTP response."""
        return self._send(item, 1 + len(item) // _PART_UNIT, last=last)

    async def _call(self, keywords: list[str], arguments: bytes) -> bytes:
        return self._encode(pack(await _invoke(self._caller.listener.handlers.call, keywords, arguments)))

    async def _stream(self, keywords: list[str], arguments: bytes) -> bytes:
        listener = self._caller.listener
        async with contextlib.aclosing(_invoke(listener.handlers.stream, keywords, arguments)) as items:
            async for item in items:
                payload = self._encode(pack(item))
                del item
                crowds = self._send(payload, _frames.item_cost(payload), last=False)
                if self.task.cancelled:  # The method may have caught the cancellation.
                    await asyncio.sleep(0)
                    raise asyncio.CancelledError
                if crowds or not self.has_room():
                    await self._wait_for_room()
        return b""

    async def _wait_for_room(self) -> None:
        await asyncio.sleep(0)  # A producer that never waits must not starve other requests, and must be cancellable.
        while not self.has_room():
            granted = asyncio.Event()
            self.on_room(granted.set)
            await granted.wait()

    def _send(self, payload: bytes, cost: int, *, last: bool) -> bool:
        """Reports whether the request has now sent twice in this iteration of the event loop, and has more to send."""
        self._add_credit(-cost)
        self._caller.connection.send(ITEM, self._number, payload, requests=len(self._caller.requests))
        if last:
            self.needs_reader = False
            return False
        listener = self._caller.listener
        crowds = self._turn == listener.turn
        self._turn = listener.turn
        listener.note_write()
        return crowds

    def _encode(self, packed: Packed) -> bytes:
        if _frames.fits_as_result(packed):
            return _frames.encode(packed)
        key = secrets.token_bytes(16)
        self._caller.stored[key] = put_packed(packed)
        return b"%c%b" % (_frames.STORED, key)

    def _done(self, result: Any, error: Packed | None) -> None:
        caller = self._caller
        del caller.requests[self._number]
        if not self._http:
            self._add_credit(max(0, -self._credit))
            outcome = result if error is None else self._encode_error(error)
            caller.connection.send(END, self._number, outcome, requests=len(caller.requests))
        elif self.needs_reader:
            caller.connection.send(END, self._number)

    def _encode_error(self, error: Packed) -> bytes:
        if error.refs:  # A large exception is an object of its own.
            with contextlib.suppress(Exception):  # Without room in the store, the caller gets its shortened form.
                return self._encode(error)
        return _frames.encode(error)


def _invoke(handler: Callable[..., Any], keywords: list[str], arguments: bytes) -> Any:
    args = unpack_args(*_frames.decode(arguments)[:4])
    count = len(args) - len(keywords)
    return handler(*args[:count], **dict(zip(keywords, args[count:], strict=True)))
