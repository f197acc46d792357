"""One call of a handle, from its submission to its outcome."""

from __future__ import annotations

import contextlib
import contextvars
from collections.abc import Callable
from concurrent.futures import Future, InvalidStateError
from functools import partial
from typing import TYPE_CHECKING, Any

import mobula
from mobula import ObjectRef, ObjectRefGenerator
from mobula._library_api.calls import call_soon
from mobula._library_api.display_names import named_method
from mobula._library_api.runtime import process
from mobula._library_api.values import Packed, put_packed
from mobula.serve import _child_calls
from mobula.serve._context import Request
from mobula.serve._link import Attempt, encode_call, value_of
from mobula.serve.exceptions import RequestCancelledError

if TYPE_CHECKING:
    from mobula._library_api.runtime import Span
    from mobula.serve._peer import Peer
    from mobula.serve._router import Router

_IMMUTABLE = (type(None), bool, int, float, str, bytes)

Ended = Callable[[Any, BaseException | None], None]
"""Gets the result or the error of an attempt."""


class Call:
    """One call of a handle.

    Attributes:
        outcome: its result; of a stream, that stream, once a replica has begun it.
        sent: its latest attempt on a link, or the ref or stream of its latest call of an actor.
        affinity: calls with the same text prefer the same replica.
        prefers_near: whether it prefers the replicas on the caller's node.
        siblings: the calls of the request that has made this call.
    """

    def __init__(
        self,
        router: Router,
        method: str,
        request: Request,
        args: list[Any],
        kwargs: dict[str, Any],
        *,
        stream: bool,
        affinity: str,
        prefers_near: bool,
    ) -> None:
        self.router = router
        self.method = method
        self.request = request
        self.args = args
        self.kwargs = kwargs
        self.stream = stream
        self.affinity = affinity
        self.prefers_near = prefers_near
        self.outcome: Future[Any] = Future()
        self.outcome.set_running_or_notify_cancel()
        self.sent: Any = None
        self.cancelled = False
        self.misses = 0
        self.began = 0.0  # when the router got it, on the monotonic clock
        self._wait: Span | None = None
        # so that it is a child of the task that made it, whichever thread sends it
        self._context = contextvars.copy_context()
        self.siblings = _child_calls.adopt(self)

    def trace_wait(self) -> None:
        """Starts the span of the call's time in the router's queue."""
        if process.tracer is not None:
            self._wait = self._context.copy().run(process.tracer.wait, "wait for a replica")

    def keep_arguments(self) -> None:
        """Stores the arguments that the caller could change while the call waits."""

        def keep(value: object) -> object:
            return value if type(value) in _IMMUTABLE or isinstance(value, ObjectRef) else mobula.put(value)

        self.args = list(map(keep, self.args))
        self.kwargs = {name: keep(value) for name, value in self.kwargs.items()}

    def send(self, peer: Peer, ended: Ended, *, needs_ref: bool = False) -> None:
        """Starts an attempt, on the replica's link if possible."""
        if self._wait is not None:
            self._wait.end()
        args = (self.method, *self.request, *self.args)
        if (link := peer.link) is not None:
            payload = None
            if not needs_ref and self.method not in link.unsuited:
                payload = self._context.run(encode_call, self.method, args, self.kwargs, stream=self.stream)
            if payload is None:
                peer.through_node.add(self)
                self.outcome.add_done_callback(lambda _: peer.through_node.discard(self))
            elif not peer.through_node:
                attempt = self.sent = Attempt(link, self.method, self.finish if self.stream else None, ended)
                if link.start(attempt, payload):
                    if self.cancelled:
                        attempt.cancel()
                    return
            link.connection.flush()
        method = named_method(peer.actor, "stream" if self.stream else "call", self.method)
        sent = self.sent = self._context.run(method.remote, *args, **self.kwargs)
        if self.cancelled:
            mobula.cancel(sent)
        if self.stream:
            sent._stream.on_next(partial(call_soon, partial(self._begun, sent)))
        (sent._generator_ref if self.stream else sent).future().add_done_callback(partial(_pass_on, ended))

    def _begun(self, stream: ObjectRefGenerator[Any]) -> None:
        if stream._stream.arrived:
            self.finish(stream)

    def ref(self) -> ObjectRef[Any]:
        """Returns the ref of the result of a call that has succeeded."""
        result: Any = self.sent.result if isinstance(self.sent, Attempt) else self.sent
        if isinstance(result, Packed):
            result = self.sent.result = put_packed(result)
        return result  # type: ignore[no-any-return]

    def as_argument(self) -> object:
        """Returns the result of a call that has succeeded, as a ref or as a copy that nobody has changed."""
        if isinstance(self.sent, Attempt) and isinstance(result := self.sent.result, Packed):
            return value_of(result)
        return self.ref()

    def leave_request(self) -> None:
        """Records that the call's request need not cancel it any more."""
        if self.siblings is not None:
            self.siblings.discard(self)

    def finish(self, result: object = None, error: BaseException | None = None) -> None:
        """Gives the call its outcome, unless it has one."""
        if self._wait is not None:
            self._wait.end(error)
        if error is not None or not self.stream:
            self.leave_request()
        with contextlib.suppress(InvalidStateError):
            if error is None:
                self.outcome.set_result(result)
            else:
                self.outcome.set_exception(error)

    def cancel(self) -> None:
        """Ends the call wherever it is."""
        if self.outcome.done() and not self.stream:
            return
        self.cancelled = True
        self.finish(error=self.cancellation())
        self.router.withdraw(self)
        if isinstance(sent := self.sent, Attempt):
            sent.cancel()
        elif sent is not None and self.router.connected:
            mobula.cancel(sent)

    def cancellation(self) -> RequestCancelledError:
        """Returns the error of the call when it is cancelled."""
        return RequestCancelledError(error_message=f"Request {self.request.id} was cancelled.")


def _pass_on(ended: Ended, attempt: Future[Any]) -> None:
    error = attempt.exception()
    ended(attempt.result() if error is None else None, error)
