"""Deployments whose HTTP is that of an ASGI application, such as FastAPI's."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import copyreg
import inspect
import sys
import threading
from collections.abc import Callable, Iterator, Mapping
from types import MethodType
from typing import Any, TypeVar, cast

T = TypeVar("T", bound=type)

_APP = "__serve_asgi_app__"


def ingress(app: Callable[..., object]) -> Callable[[T], T]:
    """Lets an ASGI application answer the HTTP requests of a class. Methods of the class may be its routes.

    ``app`` may also be a function without parameters that builds the application in each replica.
    """
    if not callable(app):
        raise TypeError(f"serve.ingress takes an ASGI application, not {app!r}")

    def decorate(cls: T | None = None) -> T:
        cls = cast("T", type("ASGIIngressDeployment", (), {})) if cls is None else cls
        if not inspect.isclass(cls):
            raise TypeError(f"@serve.ingress is for a class, and stands below @serve.deployment; this is {cls!r}")
        names = {_APP: staticmethod(app), "__module__": cls.__module__, "__qualname__": cls.__qualname__, "__doc__": cls.__doc__}
        return cast("T", type(cls.__name__, (cls,), names))

    return decorate


def _route_lists(app: object) -> Iterator[list[Any]]:
    """Yields the routes of an application, and those of what it includes or mounts."""
    routes = getattr(app, "routes", None)
    if isinstance(routes, list):
        yield routes
        for route in routes:
            yield from _route_lists(getattr(route, "original_router", route))


class _NewLock:
    def __reduce__(self) -> tuple[Any, ...]:
        return threading.Lock, ()


def _with_new_locks(route: object) -> Any:
    lock = type(threading.Lock())
    return object.__new__, (type(route),), {name: _NewLock() if isinstance(value, lock) else value for name, value in vars(route).items()}


def make_picklable(served: object) -> None:
    """Teaches pickle the state of a Starlette application, and the routers that one of FastAPI includes, which guard a cache with a lock."""
    if (structures := sys.modules.get("starlette.datastructures")) is not None:
        copyreg.pickle(structures.State, lambda state: (type(state), (state._state,)))
    for routes in _route_lists(getattr(served, _APP, None)):
        for route in routes:
            if hasattr(route, "original_router"):
                copyreg.pickle(type(route), _with_new_locks)
            if hasattr(route, "dependant"):
                _evaluate_annotations(route.dependant)


def _evaluate_annotations(dependant: Any) -> None:
    """Evaluates annotations that are text, of an endpoint and its dependencies: a pickled function has only the globals that its code uses."""
    call = dependant.call
    for function in (call, inspect.getattr_static(call, "__init__" if inspect.isclass(call) else "__call__", None)):
        if inspect.isfunction(function := getattr(function, "__func__", function)):
            function = inspect.unwrap(function)
            with contextlib.suppress(NameError):  # FastAPI could not evaluate them either
                function.__annotations__.update(inspect.get_annotations(function, eval_str=True))
    for dependency in dependant.dependencies:
        _evaluate_annotations(dependency)


def _bind_routes(app: object, served: object) -> None:
    """Makes the routes anew whose endpoints are functions of the class, with the methods of its instance."""
    functions = {inspect.unwrap(f) for cls in type(served).__mro__ for f in vars(cls).values() if inspect.isfunction(f)}
    for routes in _route_lists(app):
        for i, route in enumerate(routes):
            endpoint = getattr(route, "endpoint", None)
            if inspect.isfunction(endpoint) and inspect.unwrap(endpoint) in functions:
                options = {name: getattr(route, name) for name in _parameters(type(route)) if hasattr(route, name)}
                routes[i] = type(route)(**{**options, "endpoint": MethodType(endpoint, served)})


def _parameters(cls: type) -> set[str]:
    """Returns the names that a constructor takes, with those that it passes on to its base."""
    parameters = inspect.signature(cls).parameters
    passes_on = any(p.kind is p.VAR_KEYWORD for p in parameters.values())
    return set(parameters) | (_parameters(cls.__mro__[1]) if passes_on else set())


class RunningApp:
    """An ASGI application within its lifespan."""

    def __init__(self, app: Callable[..., Any]) -> None:
        self._app = app
        self._state: dict[str, object] = {}
        self._events: asyncio.Queue[dict[str, str]] = asyncio.Queue()
        self._replies: asyncio.Queue[Mapping[str, str]] = asyncio.Queue()
        self._lifespan = asyncio.create_task(self._live(), context=contextvars.Context())

    def __call__(self, scope: dict[str, Any], receive: object, send: object) -> Any:
        scope["state"] = self._state.copy()
        return self._app(scope, receive, send)

    async def _live(self) -> Exception | None:
        try:
            await self._app({"type": "lifespan", "asgi": {"version": "3.0"}, "state": self._state}, self._events.get, self._replies.put)
        except Exception as e:  # without a reply it only means that the application knows no lifespan
            return e
        finally:
            self._replies.put_nowait({"type": "ended"})
        return None

    async def tell(self, event: str) -> None:
        """Has the application carry out "startup" or "shutdown", and raises what that raises."""
        if self._lifespan.done():
            return
        self._events.put_nowait({"type": f"lifespan.{event}"})
        reply = await self._replies.get()
        if reply["type"].endswith(".failed"):
            raise (self._lifespan.done() and self._lifespan.result()) or RuntimeError(f"the application's {event} failed: {reply.get('message')}")


async def start(served: object) -> RunningApp | None:
    """Starts the application of an instance, if its class has one."""
    app = getattr(served, _APP, None)
    if app is None:
        return None
    if inspect.isfunction(app) and not inspect.signature(app).parameters:
        app = app()
    _bind_routes(app, served)
    running = RunningApp(app)
    await running.tell("startup")
    return running
