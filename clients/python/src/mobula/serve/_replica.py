"""The actor around a user's class or function. Plain methods run in its event loop too, one at a time, as they do on Ray."""

from __future__ import annotations

import asyncio
import contextlib
import importlib
import inspect
import time
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any

import mobula
from mobula.serve import _asgi, _context, _ingress, _logs
from mobula.serve._batch import batch
from mobula.serve._context import ReplicaContext, ReplicaID, ReplicaRank, Request
from mobula.serve._specs import CALLS_MAX, Batching, DeploymentSpec
from mobula.serve.exceptions import BackPressureError, DeploymentUnavailableError, RayServeException, ReplicaUnavailableError


async def resolved(value: Any) -> Any:
    """Returns the result of a function that may be ``async``."""
    return await value if inspect.iscoroutine(value) else value


async def destroy(instance: object) -> None:
    """Runs the ``__del__`` of the only instance of a class, which may be ``async``, now and not again."""
    if (destructor := getattr(instance, "__del__", None)) is not None:
        type(instance).__del__ = lambda _: None  # type: ignore[attr-defined]
        await resolved(destructor())


class _Gate:
    """Lets in so many requests at a time, and counts them with those that wait."""

    def __init__(self) -> None:
        self.requests = 0
        self._limit = 0
        self._surplus = 0  # places to take away as they become free
        self._places = asyncio.Semaphore(0)

    async def resize(self, limit: int) -> None:
        self._surplus += self._limit - limit
        self._limit = limit
        while self._surplus < 0:
            self._surplus += 1
            self._places.release()
        while self._surplus > 0 and not self._places.locked():
            self._surplus -= 1
            await self._places.acquire()

    async def __aenter__(self) -> None:
        self.requests += 1
        try:
            await self._places.acquire()
        except asyncio.CancelledError:
            self.requests -= 1
            raise

    async def __aexit__(self, *_: object) -> None:
        self.requests -= 1
        if self._surplus:
            self._surplus -= 1
        else:
            self._places.release()


class ServeReplica:
    """One replica. The controller calls `build` and what follows it, handles `call` and `stream`, the proxy `http` and `deliver`."""

    def __init__(self, spec: DeploymentSpec, replica_id: str, rank: int) -> None:
        self._spec = spec
        self._context = ReplicaContext.current = ReplicaContext(spec.app, spec.name, ReplicaID(replica_id), ReplicaRank(rank), spec.initial_replicas)
        self._served: Any = None
        self._app: _ingress.RunningApp | None = None
        self._methods: dict[str, Callable[..., Any]] = {}
        self._takes_request = True
        self._access_log = False
        self._gate = _Gate()
        self._sockets: dict[str, _asgi.Socket] = {}  # by the address of the client
        self._ended = asyncio.Event()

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

    async def stream(self, method: str, request_id: str, model_id: str, /, *args: Any, **kwargs: Any) -> AsyncIterator[Any]:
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
        """Answers an HTTP request. The call is a stream, to which the exchange gives items itself, so none are left to return."""
        began = time.perf_counter()
        exchange = _asgi.begin(head, body)
        scope = exchange.scope
        if isinstance(exchange, _asgi.Socket):
            self._sockets[exchange.client] = exchange
        try:
            async with self._enter(exchange.request):
                if self._app is not None:
                    await self._app(scope, exchange.receive, exchange.send)
                elif scope["type"] == "http":
                    await self._answer(exchange, body)
                await exchange.end()
        except (BackPressureError, DeploymentUnavailableError):  # of a deployment that this one calls
            await exchange.fail(503, "Service Unavailable")
        except Exception:
            _logs.logger.exception("%s %r failed", scope["method"], scope["path"])
            await exchange.fail(500, "Internal Server Error")
        finally:
            if self._sockets.get(exchange.client) is exchange:
                self._sockets.pop(exchange.client).discard()
            if self._access_log:
                _logs.logger.info("%s %r %s %.1fms", scope["method"], scope["path"], exchange.status, 1000 * (time.perf_counter() - began))
        return ()

    async def deliver(self, client: str, message: bytes) -> None:
        """Takes a message from the client of a WebSocket."""
        if (socket := self._sockets.get(client)) is not None:
            await socket.inbox.put(message)

    async def _answer(self, exchange: _asgi.Exchange, body: bytes) -> None:
        from mobula.serve import _requests

        request = (_requests.BackendRequest if self._spec.backend else _requests.HTTPRequest)(exchange.scope, body)
        handler = self._method("__call__")
        await _requests.respond(exchange, await resolved(handler(request) if self._takes_request else handler()))

    def _enter(self, request: Request) -> _Gate:
        if self._ended.is_set():
            raise ReplicaUnavailableError(f"{self!r} is stopping")
        _context.request.set(request)
        return self._gate

    def _invoke(self, method: str, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
        if self._spec.backend:
            from mobula.serve import _requests

            args, kwargs = (_requests.of_handle(*args, **kwargs),), {}
        return self._method(method)(*args, **kwargs)

    def _method(self, name: str) -> Callable[..., Any]:
        if name not in self._methods:
            method = self._served if name == "__call__" and inspect.isroutine(self._served) else getattr(self._served, name, None)
            if not callable(method):
                public = [n for n, _ in inspect.getmembers(type(self._served), inspect.isfunction) if n == "__call__" or not n.startswith("_")]
                raise RayServeException(f"deployment {self._spec.name} has no method {name!r}; it has {public}")
            self._methods[name] = _in_batches(method, self._spec.backend) if self._spec.backend and hasattr(method, "accepts_batch") else method
        return self._methods[name]

    async def build(self, spec: DeploymentSpec) -> bool:
        """Runs the user's constructor, and reports whether the class checks its own health."""
        _logs.configure(spec.config.logging_config, self._context)
        served, args, kwargs = await spec.code
        if inspect.isclass(served):
            cls: Any = served
            if inspect.iscoroutinefunction(cls.__init__):
                served = cls.__new__(cls)
                await served.__init__(*args, **kwargs)
            else:
                served = cls(*args, **kwargs)
        self._served = self._context.servable_object = served
        self._app = await _ingress.start(served)
        if spec.routed and self._app is None and callable(served):
            self._takes_request = bool(inspect.signature(served).parameters)
            with contextlib.suppress(ImportError):  # a program that only uses handles needs no Starlette; a request will say that it is missing
                importlib.import_module("mobula.serve._requests")
        await self.configure(spec)
        if checks := hasattr(served, "check_health"):
            await resolved(self._served.check_health())
        return checks

    async def configure(self, spec: DeploymentSpec) -> None:
        """Takes on the options of a spec."""
        self._spec, self._methods, self._context.world_size = spec, {}, spec.initial_replicas
        self._access_log = _logs.configure(spec.config.logging_config, self._context)
        await self._gate.resize(min(spec.config.max_ongoing_requests, CALLS_MAX))
        if spec.user_config is not None:
            if not hasattr(self._served, "reconfigure"):
                raise RayServeException(f"deployment {spec.name} has a user_config, but no method reconfigure(self, config) to take it")
            await resolved(self._served.reconfigure(await spec.user_config))

    async def check_health(self, after_s: float) -> None:
        """Waits, and raises what the user's check raises. One such call is always open, so the controller hears of a death at once."""
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self._ended.wait(), after_s)
        if not self._ended.is_set() and hasattr(self._served, "check_health"):
            await resolved(self._served.check_health())

    async def stop(self, grace_s: float) -> None:
        """Finishes the requests, those too that handles send before they hear of this, cleans up, and ends the actor."""
        deadline = time.monotonic() + grace_s
        while (left := deadline - time.monotonic()) > 0:
            await asyncio.sleep(min(left, self._spec.config.graceful_shutdown_wait_loop_s))
            if not self._gate.requests:
                break
        self._ended.set()
        try:
            if self._app is not None:
                await self._app.tell("shutdown")
            await destroy(self._served)
        except Exception:
            _logs.logger.exception("cleaning up failed")
        if not self._gate.requests:  # else the controller kills it
            mobula.exit_actor()


def _in_batches(method: Callable[..., Any], batching: Batching) -> Callable[..., Any]:
    @batch(max_batch_size=batching.size or 1, batch_wait_timeout_s=batching.wait_s)
    async def backend(requests: list[object]) -> Any:
        return await resolved(method(requests))

    return backend
