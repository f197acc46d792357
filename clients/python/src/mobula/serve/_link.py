"""A router's connection to a replica on its own node. `_frames` has the format, and `_listener` is the other side."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import pickle
import socket
import threading
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial
from typing import Any

import mobula
from mobula import ActorHandle, ObjectRef
from mobula._library_api.deaths import is_lost, while_running
from mobula._library_api.display_names import label
from mobula._library_api.runtime import current
from mobula._library_api.values import ERROR, Packed, pack_args, unpack
from mobula.exceptions import ActorUnavailableError, RayError
from mobula.serve import _frames
from mobula.serve._frames import CALL, CANCEL, CREDIT, END, GOODBYE, HELLO, ITEM, STORED, Connection, Poller
from mobula.serve.exceptions import ReplicaUnavailableError

DONE = object()
"""What a stream gives after its last item."""


def encode_call(method: str, args: tuple[Any, ...], kwargs: dict[str, Any], *, stream: bool) -> bytes | None:
    """Returns the payload of a call by the running task, or None if its arguments must pass through the node."""
    try:
        packed, refs, keywords = pack_args(args, kwargs)
    except Exception:  # The call of the actor fails too, with an error that names the deployment.
        return None
    if refs or not _frames.fits(packed):
        return None
    trace = None
    if (task := current.get()) is not None and (task.traceparent or task.execute.baggage):
        trace = (task.traceparent, task.tracestate, task.execute.baggage)
    return pickle.dumps((stream, label(method), trace, keywords, _frames.encode(packed)), 5)


def value_of(packed: Packed) -> Any:
    """Returns a new copy of a value, or raises it if it is an error."""
    value: Any = unpack(packed.format, packed.meta, packed.buffers, packed.refs)
    if packed.format == ERROR:
        raise value
    return value


class Link:
    """Sends calls to one replica. It is safe for concurrent use.

    Attributes:
        unsuited: the methods that have returned refs or large values. Their calls should pass through the node.
    """

    def __init__(self, actor: ActorHandle[Any], sock: socket.socket, token: bytes, poller: Poller) -> None:
        self.actor = actor
        self.unsuited: set[str] = set()
        self._poller = poller
        self._lock = threading.Lock()  # guards the fields below, and orders the calls by their numbers
        self.open = True
        self._number = 0
        self._attempts: dict[int, Attempt] = {}
        self.connection = Connection(sock, self, poller)
        self.connection.send(HELLO, 0, token)
        poller.add(self.connection)

    @classmethod
    def connect(cls, actor: ActorHandle[Any], endpoint: str) -> Link | None:
        """Returns None if this process is no replica, or if it cannot reach the socket."""
        if Poller.current is None or not endpoint:
            return None
        name, _, token = endpoint.partition(" ")
        with contextlib.suppress(OSError), contextlib.ExitStack() as failure:
            sock = failure.enter_context(socket.socket(socket.AF_UNIX))
            sock.setblocking(False)
            sock.connect(f"\0{name}")
            if _frames.is_own_user(sock):
                failure.pop_all()
                return cls(actor, sock, token.encode(), Poller.current)
        return None

    @property
    def busy(self) -> bool:
        """Whether a call is unfinished."""
        return bool(self._attempts)

    def start(self, attempt: Attempt, payload: bytes) -> bool:
        """Sends a call. Returns False if the link is closed."""
        with self._lock:
            if not self.open:
                return False
            attempt.number = self._number = self._number + 1
            self._attempts[attempt.number] = attempt
            attempt.complete_at = self.connection.send(CALL, attempt.number, payload, requests=len(self._attempts))
        self._poller.activate()
        return True

    def on_frame(self, kind: int, number: int, payload: bytes) -> None:
        """Handles a frame from the replica."""
        if kind == GOODBYE:
            self._miss(lambda attempt: attempt.number > number)
            return
        if (attempt := self._attempts.get(number)) is None:  # The call has ended. The others share the connection.
            return
        if payload and _frames.suits_the_node(payload):
            self.unsuited.add(attempt.method)
        if kind == ITEM:
            attempt.add(payload)
        elif kind == END:
            self._attempts.pop(number).settle(payload)

    def on_close(self) -> None:
        """Fails the unfinished calls. Only the node knows why the replica has died."""
        self._miss(lambda attempt: attempt.complete_at > self.connection.written)
        lost, self._attempts = list(self._attempts.values()), {}
        if lost:
            self.ask("__ray_ready__").add_done_callback(partial(self._fail, lost))

    def ask(self, method: str, *args: object) -> Future[Any]:
        """Calls the actor outside of any request."""
        try:
            ref: ObjectRef[Any] = contextvars.Context().run(getattr(self.actor, method).remote, *args)
            return ref.future()
        except RayError as e:  # The session has ended.
            failed: Future[Any] = Future()
            failed.set_exception(e)
            return failed

    def _miss(self, unstarted: Callable[[Attempt], bool]) -> None:
        with self._lock:
            self.open = False
            missed = [self._attempts.pop(number) for number, each in self._attempts.copy().items() if unstarted(each)]
        for attempt in reversed(missed):  # Each goes to the front of the router's queue.
            attempt.end(None, ReplicaUnavailableError("the replica has stopped"))

    def _fail(self, lost: list[Attempt], answer: Future[Any]) -> None:
        for attempt in lost:
            attempt.end(None, _after_start(answer.exception(), self.actor))


def _after_start(error: BaseException | None, actor: ActorHandle[Any]) -> BaseException:
    """Returns the error of a call that may have run, given that of a later question to its replica."""
    if isinstance(error, RayError) and is_lost(error):
        return while_running(error)
    return error or ActorUnavailableError("its socket was closed", actor._actor_id.hex())


class Attempt:
    """One call on a link, and the reader of its items.

    Attributes:
        complete_at: the replica cannot have the call until the connection has written this many bytes.
        result: the result as it has arrived, or its ref if it did not fit into a frame.
    """

    __slots__ = (
        "_begun", "_ended", "_error", "_finished", "_items", "_link", "_unreported", "_waiters", "complete_at",
        "method", "number", "result",
    )  # fmt: skip

    def __init__(
        self,
        link: Link,
        method: str,
        begun: Callable[[Attempt], None] | None,
        ended: Callable[[Any, BaseException | None], None],
    ) -> None:
        """``begun`` is called at the first item, and ``ended`` with the result or the error."""
        self.method = method
        self.number = self.complete_at = 0
        self.result: Packed | ObjectRef[Any] | None = None
        self._link = link
        self._begun = begun
        self._ended: Callable[[Any, BaseException | None], None] | None = ended
        self._items: deque[tuple[int, bytes | Future[Any]]] = deque()  # with their costs
        self._waiters: deque[Callable[[], object]] = deque()
        self._unreported = 0  # the cost of the items that were read
        self._error: BaseException | None = None
        self._finished = False

    def cancel(self) -> None:
        """Asks the replica to cancel the call."""
        if not self._finished:
            self._link.connection.send(CANCEL, self.number)

    def add(self, payload: bytes) -> None:
        """Takes an item."""
        item = self._link.ask("take", payload[1:]) if payload[0] == STORED else payload
        self._items.append((_frames.item_cost(payload), item))
        if self._begun is not None:
            begun, self._begun = self._begun, None
            begun(self)
        self._notify()

    def settle(self, payload: bytes) -> None:
        """Takes the outcome, which is empty for a stream that has succeeded."""
        if not payload:
            self.end(None, None)
        elif payload[0] == STORED:
            self._link.ask("take", payload[1:]).add_done_callback(self._taken)
        else:
            self.result = packed = _frames.decode(payload)
            try:
                value = value_of(packed)
            except BaseException as e:  # The method has raised it, or its result cannot be unpickled.
                self.end(None, e.with_traceback(None))
            else:
                self.end(value, None)

    def end(self, value: object, error: BaseException | None) -> None:
        """Gives the call its outcome."""
        ended, self._ended, self._begun = self._ended, None, None
        assert ended is not None
        self._error = error
        ended(value, error)
        self._finished = True
        self._notify()

    def _taken(self, answer: Future[Any]) -> None:
        try:
            self.result = ref = self._ref_of(answer)
        except Exception as e:
            self.end(None, e)
        else:
            ref.future().add_done_callback(lambda f: self.end(None if f.exception() else f.result(), f.exception()))

    def _ref_of(self, answer: Future[Any]) -> ObjectRef[Any]:
        if answer.exception() is not None or not answer.result():
            raise _after_start(answer.exception(), self._link.actor)
        ref: ObjectRef[Any] = answer.result()[0]
        return ref

    def _notify(self) -> None:
        with contextlib.suppress(IndexError):
            while self._waiters:
                self._waiters.popleft()()

    def _pop(self) -> Any:
        """Returns the next item in its encoded form, DONE, or None if the reader must wait."""
        finished = self._finished
        try:
            cost, item = self._items.popleft()
        except IndexError:
            if not finished:
                return None
            error, self._error = self._error, None
            if error is None:
                return DONE
        else:
            self._unreported += cost
            if self._unreported >= _frames.STREAM_WINDOW // 2 and not finished:
                credit, self._unreported = self._unreported, 0
                self._link.connection.send(CREDIT, self.number, credit.to_bytes(8, "little"))
            return item
        raise error

    def _on_news(self, wake: Callable[[], object]) -> None:
        self._waiters.append(wake)
        if self._items or self._finished:
            self._notify()

    def next(self) -> Any:
        """Returns the next item, or DONE."""
        while (item := self._pop()) is None:
            news = threading.Event()
            self._on_news(news.set)
            with _frames.blocked():
                news.wait()
        if isinstance(item, Future):
            return mobula.get(self._ref_of(item))
        return item if item is DONE else value_of(_frames.decode(item))

    async def next_async(self) -> Any:
        """Is `next` for an event loop."""
        while (item := self._pop()) is None:
            news: asyncio.Future[None] = asyncio.get_running_loop().create_future()
            self._on_news(partial(_frames.wake, news))
            await news
        if type(item) is bytes:
            return value_of(_frames.decode(item))
        if item is DONE:
            return DONE
        news = asyncio.get_running_loop().create_future()
        item.add_done_callback(partial(_frames.wake, news))
        await news
        return await self._ref_of(item)
