"""Handles, by which programs and deployments call a deployment, and the responses of such calls."""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Generator
from functools import partial
from types import GenericAlias
from typing import Any, NoReturn, Self, cast

import mobula
from mobula import ObjectRef
from mobula._library_api.calls import call_soon
from mobula._library_api.ray_options import ray_keywords, refuse_attributes, unsupported
from mobula.exceptions import GetTimeoutError
from mobula.serve import _context, _frames
from mobula.serve._call import Call
from mobula.serve._link import DONE, Attempt
from mobula.serve._router import router_of

__all__ = ["DeploymentHandle", "DeploymentResponse", "DeploymentResponseGenerator", "RayServeHandle"]

_RAY_METHODS = frozenset(
    {
        "broadcast",
        "choose_replica",
        "dispatch",
        "is_initialized",
        "running_replicas_populated",
        "shutdown",
        "shutdown_async",
    }
)
"""What only Ray's handles have. A deployment may have methods with the same names."""


@refuse_attributes("by_reference")
class _Response:
    def __init__(self, call: Call) -> None:
        self._call = call

    def __class_getitem__(cls, item: type) -> GenericAlias:
        return GenericAlias(cls, item)

    @property
    def request_id(self) -> str:
        """The id of the call. A call that is made while a request is handled has the id of that request."""
        return self._call.request.id

    def cancel(self) -> None:
        """Cancels the call.

        A waiting call is dropped. A running ``async`` method gets CancelledError, and so do the calls that it has made.
        """
        self._call.cancel()

    def cancelled(self) -> bool:
        """Reports whether the call was cancelled."""
        return self._call.cancelled

    def __reduce__(self) -> NoReturn:
        raise TypeError(
            "a response cannot be sent, except as a direct argument of a handle's call: await it, or take its result()"
        )

    async def _outcome(self) -> Any:
        outcome = self._call.outcome
        if not outcome.done():
            done: asyncio.Future[None] = asyncio.get_running_loop().create_future()
            outcome.add_done_callback(partial(_frames.wake, done))
            try:
                await done
            except asyncio.CancelledError:
                self.cancel()
                raise
        return outcome.result()

    def _wait(self, timeout_s: float | None) -> None:
        if not self._call.outcome.done():
            with _frames.blocked():
                self._call.outcome.exception(timeout_s)


class _Outcome:
    """The state of a response, for a `mobula.get` of a list."""

    default_timeout = None

    def __init__(self, response: _Response) -> None:
        self._response = response

    def wait(self, timeout: float) -> bool:
        try:
            self._response._wait(timeout)
        except TimeoutError:
            return False
        return True

    def has_failed(self) -> bool:
        outcome = self._response._call.outcome
        return outcome.done() and (outcome.cancelled() or outcome.exception() is not None)


class DeploymentResponse(_Response):
    """The future result of a call.

    Await it, wait for it with `result`, or pass it to another call, which then gets its value.
    """

    @ray_keywords(hints="_skip_asyncio_check")  # Mobula makes no such check.
    def result(self, *, timeout_s: float | None = None) -> Any:
        """Waits for the result and returns it, or raises the method's exception.

        In an ``async`` method, await the response instead.

        Args:
            timeout_s: how many seconds to wait. By default, there is no limit.

        Raises:
            TimeoutError: the time has passed. The call keeps running.
        """
        try:
            self._wait(timeout_s)
        except TimeoutError:
            raise TimeoutError(f"there was no response within {timeout_s} s") from None
        return self._call.outcome.result()

    def __await__(self) -> Generator[Any, None, Any]:
        return self._outcome().__await__()

    def _mobula_get(self, timeout: float | None) -> Any:
        """Lets `mobula.get` take a response: programs for early versions of Ray 2 take it for a ref."""
        try:
            self._wait(timeout)
        except TimeoutError:
            raise GetTimeoutError(f"there was no response within {timeout} s") from None
        return self.result()

    def _mobula_outcome(self) -> _Outcome:
        return _Outcome(self)

    def _to_object_ref_sync(self) -> ObjectRef[Any]:
        """Returns the ref of the result, when that is there."""
        self.result()
        return self._call.ref()

    async def _to_object_ref(self) -> ObjectRef[Any]:
        await self
        return self._to_object_ref_sync()


@refuse_attributes("result")
class DeploymentResponseGenerator(_Response):
    """The items that a method yields, for ``for`` and ``async for``.

    Dropping the generator before its end cancels the call.
    """

    _ended = False
    _source: Any = None  # an Attempt or an ObjectRefGenerator, once the stream has begun

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Any:
        if self._source is None:
            self._wait(None)
            self._source = self._call.outcome.result()
        items = self._source
        try:
            item: Any = items.next() if isinstance(items, Attempt) else next(items, DONE)
        except Exception:
            self._check()
            raise
        self._check()
        if item is DONE:
            self._ended = True
            raise StopIteration
        return item if isinstance(items, Attempt) else mobula.get(item)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Any:
        if self._source is None:
            self._source = await self._outcome()
        items = self._source
        try:
            item: Any = await (items.next_async() if isinstance(items, Attempt) else anext(items, DONE))
        except Exception:
            self._check()
            raise
        self._check()
        if item is DONE:
            self._ended = True
            raise StopAsyncIteration
        return item if isinstance(items, Attempt) else await item

    def _check(self) -> None:
        if self._call.cancelled:
            raise self._call.cancellation() from None

    def __del__(self) -> None:
        if not self._ended and self._call.router.connected:
            call_soon(self._call.cancel)  # a finaliser may run while the router's lock is held


class _AmbiguousMethod:
    """Stands for a method of the deployment in ``handle.broadcast.remote()``.

    It refuses Ray's method in ``handle.broadcast()``.
    """

    def __init__(self, handle: _Handle) -> None:
        self._handle = handle

    def __getattr__(self, name: str) -> object:
        return getattr(object.__getattribute__(self, "_handle"), name)

    def __call__(self, *args: object, **kwargs: object) -> NoReturn:
        raise unsupported(
            f"DeploymentHandle.{self._handle._method}",
            "add .remote to call a method of the deployment",
            error=TypeError,
        )


@refuse_attributes(" ".join(_RAY_METHODS))
class _Handle:
    # A handle that an earlier version has pickled lacks these.
    _session_id = ""
    _prefers_near = True

    def __init__(self, deployment_name: str, app_name: str) -> None:
        self.deployment_name = deployment_name
        self.app_name = app_name
        self._method = "__call__"
        self._stream = False
        self._model_id = ""

    def __class_getitem__(cls, item: type) -> GenericAlias:
        return GenericAlias(cls, item)

    def __getattr__(self, name: str) -> Self:
        if name.startswith("_") and name != "__call__":
            raise AttributeError(name)
        handle = self.options(method_name=name)
        return cast(Self, _AmbiguousMethod(handle)) if name in _RAY_METHODS else handle

    def __repr__(self) -> str:
        return f"{type(self).__name__}(deployment={self.deployment_name!r})"

    # The hints choose how Ray transports a call.
    @ray_keywords(
        hints="request_serialization response_serialization _by_reference",
        refused={"use_new_handle_api": True},
    )
    def options(
        self,
        method_name: str | None = None,
        *,
        stream: bool | None = None,
        multiplexed_model_id: str | None = None,
        session_id: str | None = None,
        _prefer_local_routing: bool | None = None,
    ) -> Self:
        """Returns a handle with other options. An option that is left out keeps its value.

        Args:
            method_name: the method to call. A new handle calls ``__call__``.
            stream: whether the method yields, so that a call returns a `DeploymentResponseGenerator`. It is False in a
                new handle.
            multiplexed_model_id: the id that `get_multiplexed_model_id` returns in the replica. A new handle has none.
            session_id: calls with the same id go to the same replica while it has room. A new handle has none.
            _prefer_local_routing: whether calls go to a replica on the caller's node while it has room. It is True in a
                new handle.

        Examples:
            >>> from mobula import serve
            >>> @serve.deployment
            ... def words(text):
            ...     yield from text.split()
            >>> handle = serve.run(words.bind(), _local_testing_mode=True)
            >>> list(handle.options(stream=True).remote("so it goes"))
            ['so', 'it', 'goes']
        """
        if not isinstance(multiplexed_model_id, str | None):
            raise TypeError(f"multiplexed_model_id must be text, not {multiplexed_model_id!r}")
        other = object.__new__(type(self))
        vars(other).update(vars(self))
        other._session_id = self._session_id if session_id is None else str(session_id)
        other._prefers_near = self._prefers_near if _prefer_local_routing is None else bool(_prefer_local_routing)
        other._method = method_name or self._method
        other._stream = self._stream if stream is None else stream
        other._model_id = self._model_id if multiplexed_model_id is None else multiplexed_model_id
        return other

    def _new_call(self, args: tuple[object, ...], kwargs: dict[str, object]) -> Call:
        request = _context.Request(_context.request.get().id or secrets.token_hex(12), self._model_id)
        return Call(
            router_of(self.app_name, self.deployment_name),
            self._method,
            request,
            list(args),
            kwargs,
            stream=self._stream,
            affinity=self._model_id or self._session_id,
            prefers_near=self._prefers_near,
        )


class DeploymentHandle(_Handle):
    """A handle of a deployment, which can be sent to any process.

    ``handle.remote(…)`` calls the deployment's ``__call__``, and ``handle.method.remote(…)`` calls another method. Each
    call goes to one of the replicas.

    You do not construct a handle. `run`, `get_app_handle` and `get_deployment_handle` return one, and a constructor
    gets one for each application among its arguments.

    Examples:
        >>> from mobula import serve
        >>> @serve.deployment
        ... class Calculator:
        ...     def __call__(self, number):
        ...         return 2 * number
        ...
        ...     def add(self, a, b):
        ...         return a + b
        >>> client = serve.start(proxy_location="Disabled")
        >>> handle = serve.run(Calculator.bind())
        >>> handle.remote(4).result()
        8

        If an argument is the response of another call, the method gets its value:

        >>> handle.add.remote(handle.remote(4), b=1).result()
        9
        >>> serve.shutdown()
    """

    def remote(self, /, *args: object, **kwargs: object) -> Any:
        """Submits a call, and returns immediately.

        Args:
            *args: the method's arguments. If one is a `DeploymentResponse`, the call waits for it, and gets its value.
            **kwargs: the method's keyword arguments, with the same rule.

        Returns:
            A `DeploymentResponse`, or a `DeploymentResponseGenerator` if the handle has the option ``stream``.
        """
        call = self._new_call(args, kwargs)
        _submit_after_arguments(call)
        if not self._stream:
            return DeploymentResponse(call)
        stream = DeploymentResponseGenerator(call)
        if (on_stream := _context.on_stream.get()) is not None:
            on_stream(stream)
        return stream


class RayServeHandle(_Handle):
    """A handle with the API of Ray 1."""

    def remote(self, /, *args: object, **kwargs: object) -> ObjectRef[Any]:
        """Makes a call and returns its ref. The call is bound to one replica, and fails if that replica is dead."""
        call = self._new_call(args, kwargs)
        ref: ObjectRef[Any] = call.router.send_now(call)
        return ref


def _submit_after_arguments(call: Call) -> None:
    """Submits a call when the responses among its arguments are there, with their results in their place.

    Their error is its error.
    """
    for arguments, places in ((call.args, range(len(call.args))), (call.kwargs, list(call.kwargs))):
        container: Any = arguments
        for place in places:
            if not isinstance(response := container[place], DeploymentResponse):
                continue
            before = response._call
            if not before.outcome.done():
                before.outcome.add_done_callback(lambda _: call_soon(lambda: _submit_after_arguments(call)))
                return
            if (error := before.outcome.exception()) is not None:
                call.finish(error=error)
                return
            container[place] = before.as_argument()
    if not call.cancelled:
        call.router.submit(call)
