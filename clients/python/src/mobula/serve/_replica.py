"""The actor that runs a user's class or function.

By default, synchronous methods also run in its event loop, one at a time, as on Ray.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import inspect
import time
from collections import OrderedDict, deque
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterator
from typing import Any

import mobula
from mobula._library_api.runtime import process
from mobula._library_api.signatures import read_signature
from mobula._library_api.streams import StreamWriter
from mobula.serve import _asgi, _context, _ingress, _logs, _threads, _watchdog
from mobula.serve._activity import FINISHED_KEPT
from mobula.serve._batch import batch
from mobula.serve._child_calls import ChildCalls
from mobula.serve._context import ReplicaContext, ReplicaID, ReplicaRank, Request
from mobula.serve._error_reporter import ErrorReporter
from mobula.serve._listener import Handlers, Listener
from mobula.serve._near_callers import NearCallers
from mobula.serve._outbox import Writer
from mobula.serve._specs import CALLS_MAX, Batching, DeploymentSpec
from mobula.serve.exceptions import RayServeException, ReplicaUnavailableError


async def resolved(value: Any) -> Any:
    """Returns the result of a function that may be ``async``."""
    return await value if inspect.iscoroutine(value) else value


async def construct(cls: Any, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
    """Returns an instance of a class whose ``__init__`` may be ``async``."""
    if not inspect.iscoroutinefunction(cls.__init__):
        return cls(*args, **kwargs)
    instance = cls.__new__(cls)
    await instance.__init__(*args, **kwargs)
    return instance


async def destroy(instance: object) -> None:
    """Runs the ``__del__`` of a class's only instance now, and prevents it from running again.

    The destructor may be ``async``.
    """
    if (destructor := getattr(instance, "__del__", None)) is not None:
        type(instance).__del__ = lambda _: None  # type: ignore[attr-defined]
        await resolved(destructor())


class _Limiter:
    """Limits the number of concurrent requests. `requests` counts both running and waiting requests."""

    def __init__(self) -> None:
        self.requests = 0
        self.finished_at: deque[float] = deque(maxlen=FINISHED_KEPT)
        self._limit = 0
        self._running = 0
        self._waiting: OrderedDict[asyncio.Future[None], None] = OrderedDict()  # empty while a slot is free

    @property
    def limit(self) -> int:
        return self._limit

    def resize(self, limit: int) -> None:
        self._limit = limit
        self._admit()

    def try_acquire(self) -> bool:
        if self._running >= self._limit:
            return False
        self.requests += 1
        self._running += 1
        return True

    async def wait(self) -> None:
        """Acquires a slot after `try_acquire` has failed."""
        self.requests += 1
        turn: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._waiting[turn] = None
        span = process.tracer.wait("wait in the replica") if process.tracer is not None else None
        try:
            await turn
        except asyncio.CancelledError:
            if turn.cancelled():
                self._waiting.pop(turn, None)
                self.requests -= 1
            else:
                self.release()
            raise
        finally:
            if span is not None:
                span.end()

    def release(self) -> None:
        self.requests -= 1
        self._running -= 1
        self.finished_at.append(time.monotonic())
        if self._waiting:
            self._admit()

    def _admit(self) -> None:
        while self._waiting and self._running < self._limit:
            turn, _ = self._waiting.popitem(last=False)
            if not turn.cancelled():
                self._running += 1
                turn.set_result(None)


class _RequestScope:
    """Holds a slot while a request runs.

    Afterwards it passes on the request's cancellation, or reports its exception.
    """

    __slots__ = ("_calls", "_errors", "_limiter")

    def __init__(self, limiter: _Limiter, errors: ErrorReporter) -> None:
        self._limiter = limiter
        self._errors = errors
        self._calls = ChildCalls()

    async def __aenter__(self) -> None:
        if not self._limiter.try_acquire():
            await self._limiter.wait()
        self._calls.__enter__()

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        self._limiter.release()
        self._calls.__exit__(kind, error, traceback)
        if isinstance(error, Exception) and not (
            self._calls.cancelled or isinstance(error, _asgi.ClientDisconnectedError)
        ):
            self._errors.note(error)


class ServeReplica:
    """One replica.

    The controller calls `build` and the methods after it. Handles call `call` and `stream`. The proxy calls `http`,
    `deliver` and `answered`. Both call `ping`. Those on the same node send their requests to the listener instead.
    """

    def __init__(self, spec: DeploymentSpec, replica_id: str, refs: object = None) -> None:
        self._spec = spec
        self._refs = refs  # holds the objects and actors that the stored code refers to
        self._building: asyncio.Future[None] | None = None
        self._reconfigured: object = None  # identifies the arguments of the last successful call of reconfigure
        self._context = ReplicaContext.current = ReplicaContext(
            spec.app, spec.name, ReplicaID(replica_id), ReplicaRank(0), spec.initial_replicas
        )
        self._served: Any = None
        self._app: _ingress.RunningApp | None = None
        self._methods: dict[str, Callable[..., Any]] = {}
        self._threads = _threads.MethodThreads()
        self._takes_request = True
        self._access_log = False
        self._limiter = _Limiter()
        self._errors = ErrorReporter(spec.key)
        self._exchanges: dict[str, _asgi.Exchange] = {}  # by their keys
        self._ended = asyncio.Event()
        self._listener: Listener | None = None
        self._near_callers = NearCallers()

    def __repr__(self) -> str:
        return f"ServeReplica:{self._spec.app}:{self._spec.name}"

    async def call(self, method: str, request_id: str, model_id: str, /, *args: Any, **kwargs: Any) -> Any:
        """Runs a method for a handle."""
        async with self._enter(Request(request_id, model_id)):
            result = self._invoke(method, args, kwargs)
            if inspect.iscoroutine(result):
                result = await result
            if inspect.isgenerator(result) or inspect.isasyncgen(result):
                raise TypeError(f"{self._spec.name}.{method} yields: call it with handle.options(stream=True)")
            return result

    async def stream(
        self, method: str, request_id: str, model_id: str, /, *args: Any, **kwargs: Any
    ) -> AsyncGenerator[Any, None]:
        """Runs a method that yields for a handle."""
        async with self._enter(Request(request_id, model_id)):
            items = await resolved(self._invoke(method, args, kwargs))
            if isinstance(items, AsyncIterator):
                async for item in items:
                    yield item
            elif isinstance(items, Iterator):
                for item in items:
                    yield item
            else:
                raise TypeError(f"{self._spec.name}.{method} does not yield: call it without stream=True")

    async def http(self, head: bytes, body: bytes) -> tuple[()]:
        """Answers an HTTP request.

        The call is a stream to which the exchange writes directly, so it returns no items.
        """
        await self._http(head, body, StreamWriter())
        return ()

    async def _http(self, head: bytes, body: bytes, writer: Writer) -> None:
        began = time.perf_counter()
        exchange = _asgi.begin(head, body, writer)
        scope = exchange.scope
        self._exchanges[exchange.key] = exchange
        _context.on_stream.set(exchange.add_stream)
        try:
            async with self._enter(exchange.request):
                if self._app is not None:
                    await self._app(scope, exchange.receive, exchange.send)
                elif scope["type"] == "http":
                    await self._answer(exchange, body)
                await exchange.end()
        except _asgi.ClientDisconnectedError:
            pass
        except _ingress.UNAVAILABLE:
            await exchange.fail(503, "Service Unavailable")
        except Exception:
            _logs.logger.exception("%s %r failed", scope["method"], scope["path"])
            await exchange.fail(500, "Internal Server Error")
        finally:
            exchange.close()
            if self._exchanges.get(exchange.key) is exchange:
                del self._exchanges[exchange.key]
            if self._access_log:
                _logs.logger.info(
                    "%s %r %s %.1fms",
                    scope["method"],
                    scope["path"],
                    exchange.status,
                    1000 * (time.perf_counter() - began),
                )

    async def ping(self, node_id: str) -> str:
        """Shows that the event loop runs. A caller on the same node gets the listener's endpoint, if there is one."""
        near = node_id == mobula.get_runtime_context().get_node_id()
        return self._listener.endpoint if near and self._listener and not self._listener.stopping else ""

    async def ping_as(self, router_id: str, node_id: str) -> tuple[str, int]:
        """Is `ping` for a router on this node. It also returns how many such routers are using the replica."""
        return await self.ping(node_id), self._near_callers.note(router_id, time.monotonic())

    async def take(self, key: bytes) -> list[mobula.ObjectRef[Any]]:
        """Returns the ref of a result or an item that was too large for the socket, or that contains refs."""
        return self._listener.take(key) if self._listener else []

    async def deliver(self, key: str, message: bytes) -> bool:
        """Receives a WebSocket message or the disconnect of a client.

        If it returns False for a disconnect, the proxy cancels the request.
        """
        exchange = self._exchanges.get(key)
        return exchange is not None and await exchange.deliver(message)

    async def answered(self, key: str) -> None:
        """Returns when a request will send no further part."""
        if (exchange := self._exchanges.get(key)) is not None:
            await exchange.answered()

    async def _answer(self, exchange: _asgi.Exchange, body: bytes) -> None:
        from mobula.serve import _requests

        request = (_requests.BackendRequest if self._spec.backend else _requests.HTTPRequest)(
            exchange.scope, body, exchange.receive
        )
        handler = self._method("__call__")
        await _requests.respond(exchange, await resolved(handler(request) if self._takes_request else handler()))

    def _enter(self, request: Request) -> _RequestScope:
        if self._ended.is_set():
            raise ReplicaUnavailableError(f"{self!r} is stopping")
        _context.request.set(request)
        return _RequestScope(self._limiter, self._errors)

    def _invoke(self, method: str, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
        if self._spec.backend:
            from mobula.serve import _requests

            args, kwargs = (_requests.of_handle(*args, **kwargs),), {}
        return self._method(method)(*args, **kwargs)

    def _method(self, name: str) -> Callable[..., Any]:
        if name not in self._methods:
            method = (
                self._served
                if name == "__call__" and inspect.isroutine(self._served)
                else getattr(self._served, name, None)
            )
            if not callable(method):
                public = [
                    n
                    for n, _ in inspect.getmembers(type(self._served), inspect.isfunction)
                    if n == "__call__" or not n.startswith("_")
                ]
                raise RayServeException(f"deployment {self._spec.name} has no method {name!r}; it has {public}")
            call = self._threads.adapt(method)
            self._methods[name] = (
                _in_batches(call, self._spec.backend)
                if self._spec.backend and hasattr(method, "accepts_batch")
                else call
            )
        return self._methods[name]

    async def build(self, spec: DeploymentSpec, rank: ReplicaRank, world_size: int) -> tuple[str, bool]:
        """Runs the user's constructor once, however many controllers ask.

        Returns the node's id, and whether the class checks its own health.
        """
        if self._building is None:
            self._context.rank = rank
            self._context.world_size = world_size
            # In a context of its own, so that the constructor's calls are not cancelled when the controller dies.
            self._building = asyncio.create_task(self._build(spec), context=contextvars.Context())
        await asyncio.shield(self._building)
        return mobula.get_runtime_context().get_node_id(), hasattr(self._served, "check_health")

    async def _build(self, spec: DeploymentSpec) -> None:
        _logs.configure(spec.config.logging_config, self._context)
        self._listener = Listener.open(spec.key, Handlers(self._http, self.call, self.stream))
        served, args, kwargs = await spec.code.load_async()
        if inspect.isclass(served):
            served = await construct(served, args, kwargs)
        self._served = self._context.servable_object = served
        self._app = await _ingress.start(served)
        await self.configure(spec, self._context.rank, self._context.world_size)
        if hasattr(served, "check_health"):
            await resolved(self._served.check_health())

    async def configure(self, spec: DeploymentSpec, rank: ReplicaRank, world_size: int) -> None:
        """Applies the options of a spec. Calls the user's ``reconfigure`` if one of its arguments has changed."""
        self._spec = spec
        self._methods = {}
        self._context.rank = rank
        self._context.world_size = world_size
        if spec.routed and self._app is None and callable(served := self._served):
            self._takes_request = bool(read_signature(served).parameters)
        self._access_log = _logs.configure(spec.config.logging_config, self._context)
        self._limiter.resize(min(spec.config.max_ongoing_requests, CALLS_MAX))
        if spec.user_config is None:
            return
        if (reconfigure := getattr(self._served, "reconfigure", None)) is None:
            raise RayServeException(
                f"deployment {spec.name} has a user_config, but no method reconfigure(self, config) to take it"
            )
        ranked = {"rank": rank} if "rank" in read_signature(reconfigure).parameters else {}
        if (arguments := (spec.user_config.digest, repr(ranked))) != self._reconfigured:
            self._reconfigured = None
            await resolved(reconfigure(await spec.user_config.load_async(), **ranked))
            self._reconfigured = arguments

    async def autoscaling_stats(self) -> dict[str, float]:
        """Returns the user's metrics for a custom autoscaling policy."""
        if not hasattr(self._served, "record_autoscaling_stats"):
            return {}
        return {
            str(name): float(value) for name, value in (await resolved(self._served.record_autoscaling_stats())).items()
        }

    async def activity(self) -> tuple[int, tuple[float, ...], int, str]:
        """Returns the fields of an `Activity`."""
        limiter = self._limiter
        now = time.monotonic()
        answered = sum(bool(exchange.status) for exchange in self._exchanges.values())
        unanswered = max(0, min(limiter.requests, limiter.limit) - answered)
        job = mobula.get_runtime_context().get_job_id()
        return unanswered, tuple(now - at for at in limiter.finished_at), limiter.limit, job

    async def watchdog(self) -> tuple[float, float, int]:
        """Returns the settings of the watchdog, which come from the variables of this process."""
        return _watchdog.read_settings()

    async def check_health(self, after_s: float) -> None:
        """Waits, and then runs the user's health check.

        One such call is always pending, so the controller detects a death immediately.
        """
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self._ended.wait(), after_s)
        if not self._ended.is_set() and hasattr(self._served, "check_health"):
            await resolved(self._served.check_health())

    async def is_busy(self) -> bool:
        """Reports whether a request is unfinished, or a caller has not yet got its outcome."""
        return self._limiter.requests > 0 or not (self._listener is None or self._listener.idle)

    async def stop(self, grace_s: float) -> None:
        """Finishes all requests, including those that handles send before they learn of the stop.

        Then cleans up and exits the actor.
        """
        deadline = time.monotonic() + grace_s
        while (left := deadline - time.monotonic()) > 0:
            await asyncio.sleep(min(left, self._spec.config.graceful_shutdown_wait_loop_s))
            if not await self.is_busy():
                break
        self._ended.set()
        if self._listener is not None:
            self._listener.stop()
        try:
            if self._app is not None:
                await self._app.tell("shutdown")
            await destroy(self._served)
        except Exception:
            _logs.logger.exception("cleaning up failed")
        if not self._limiter.requests:  # otherwise the controller kills the actor
            mobula.exit_actor()


def _in_batches(method: Callable[..., Any], batching: Batching) -> Callable[..., Any]:
    @batch(max_batch_size=batching.size or 1, batch_wait_timeout_s=batching.wait_s)
    async def backend(requests: list[object]) -> Any:
        return await resolved(method(requests))

    return backend
