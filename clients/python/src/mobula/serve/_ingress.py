"""Deployments whose HTTP is that of an ASGI application, such as FastAPI's."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import copyreg
import inspect
import sys
from collections.abc import Callable, Generator, Iterator, Mapping
from types import MethodType
from typing import Any, TypeVar, cast

from mobula._library_api.signatures import read_signature
from mobula.serve import _renewal, _route_owners
from mobula.serve._route_copy import register_convertors, with_endpoint
from mobula.serve.exceptions import BackPressureError, DeploymentUnavailableError

T = TypeVar("T", bound=type)

_APP = "__serve_asgi_app__"

UNAVAILABLE = (BackPressureError, DeploymentUnavailableError)
"""The errors of a handle for which the client gets the status 503."""

_new_lock = _renewal.new_lock  # The stored pickles of earlier versions have this name.


def ingress(app: Callable[..., object]) -> Callable[[T], T]:
    """Lets an ASGI application, such as FastAPI's, answer the HTTP requests of a class.

    Put it below ``@serve.deployment``. Methods of the class may be the application's routes.

    Args:
        app: the application, which is pickled with the class. It may also be a function without parameters that builds
            the application in each replica.

    Returns:
        A decorator for the class.

    Raises:
        TypeError: ``app`` is not callable, or the decorated object is not a class.

    Examples:
        >>> import requests
        >>> from fastapi import FastAPI
        >>> from mobula import serve
        >>> api = FastAPI()
        >>> @serve.deployment
        ... @serve.ingress(api)
        ... class Squares:
        ...     @api.get("/square/{number}")
        ...     def square(self, number: int):
        ...         return {"square": number * number}
        >>> url = serve.start(http_options={"port": 0}).root_url
        >>> handle = serve.run(Squares.bind())
        >>> requests.get(f"{url}/square/7").json()
        {'square': 49}
        >>> serve.shutdown()
    """
    if not callable(app):
        raise TypeError(f"serve.ingress takes an ASGI application, not {app!r}")

    def decorate(cls: T | None = None) -> T:
        cls = cast("T", type("ASGIIngressDeployment", (), {})) if cls is None else cls
        if not inspect.isclass(cls):
            raise TypeError(f"@serve.ingress is for a class, and must be below @serve.deployment; this is {cls!r}")
        names = {
            _APP: staticmethod(app),
            "__module__": cls.__module__,
            "__qualname__": cls.__qualname__,
            "__doc__": cls.__doc__,
        }
        subclass = type(cls.__name__, (cls,), names)
        _route_owners.claim(
            subclass, [getattr(route, "endpoint", None) for routes in _route_lists(app) for route in routes]
        )
        return cast("T", subclass)

    return decorate


def _layers(app: object, seen: set[int]) -> Iterator[Any]:
    """Yields an application and everything inside it.

    That is what its middleware wraps, its routes, and what it includes or mounts.
    """
    if app is None or id(app) in seen:
        return
    seen.add(id(app))
    yield app
    routes = getattr(app, "routes", None)
    for inner in (
        getattr(app, "app", None),
        getattr(app, "original_router", None),
        *(routes if isinstance(routes, list) else ()),
    ):
        yield from _layers(inner, seen)


def _route_lists(app: object) -> list[list[Any]]:
    """Returns the routes of an application, and the routes of everything inside it."""
    return [routes for layer in _layers(app, set()) if isinstance(routes := getattr(layer, "routes", None), list)]


@contextlib.contextmanager
def picklable(served: object) -> Generator[None]:
    """Lets the block pickle a class with an ASGI application.

    Each replica gets its own locks, context variables, thread pools and caches.
    """
    app = getattr(served, _APP, None)
    if (structures := sys.modules.get("starlette.datastructures")) is not None:
        copyreg.pickle(structures.State, lambda state: (type(state), (state._state,)))
    for layer in _layers(app, set()):
        if hasattr(layer, "dependant"):
            _evaluate_annotations(layer.dependant)
    with contextlib.nullcontext() if app is None else _renewal.renewing():
        yield


def _evaluate_annotations(dependant: Any) -> None:
    """Evaluates annotations that are text, of an endpoint and its dependencies.

    A pickled function has only the globals that its code uses.
    """
    call = dependant.call
    for function in (call, inspect.getattr_static(call, "__init__" if inspect.isclass(call) else "__call__", None)):
        if inspect.isfunction(function := getattr(function, "__func__", function)):
            _evaluate_each_annotation(inspect.unwrap(function))
    for dependency in dependant.dependencies:
        _evaluate_annotations(dependency)


def _evaluate_each_annotation(function: Any) -> None:
    """Evaluates one annotation at a time, so that a name for type checkers does not cost the route its models."""
    try:
        annotations = inspect.get_annotations(function)
    except NameError:  # From Python 3.14 on, annotations are evaluated when they are read. The pickler handles those.
        return
    parameters = {parameter.__name__: parameter for parameter in getattr(function, "__type_params__", ())}
    for name, annotation in annotations.items():
        if isinstance(annotation, str):
            with contextlib.suppress(Exception):  # FastAPI has not evaluated it either.
                function.__annotations__[name] = eval(annotation, getattr(function, "__globals__", {}), parameters)


def _bind_routes(app: object, served: object) -> None:
    """Binds the routes that are methods of the class to its instance, and removes the routes of other classes."""
    for layer in _layers(app, set()):
        register_convertors(layer)
    for routes in _route_lists(app):
        for i, route in reversed(list(enumerate(routes))):
            if not inspect.isfunction(endpoint := getattr(route, "endpoint", None)):
                continue
            role = _route_owners.role(type(served), endpoint)
            if role == "foreign":
                del routes[i]
            elif role == "method":
                routes[i] = with_endpoint(route, MethodType(endpoint, served))
    for layer in _layers(app, set()):
        if hasattr(layer, "_effective_candidates_version"):
            # FastAPI keeps copies of an included router's routes once they have been used, as by `url_path_for`.
            layer._effective_candidates_version = None


async def _service_unavailable(_request: object, _error: Exception) -> object:
    from starlette.responses import PlainTextResponse

    return PlainTextResponse("Service Unavailable", 503)


def _handle_overload(app: object) -> None:
    """Makes the Starlette applications answer with 503 instead of 500 for `UNAVAILABLE`.

    An application that has its own handler for the error keeps it.
    """
    for layer in _layers(app, set()):
        if hasattr(layer, "add_exception_handler") and hasattr(layer, "middleware_stack"):
            for error in UNAVAILABLE:
                if not any(cls in layer.exception_handlers for cls in error.__mro__ if cls is not Exception):
                    layer.add_exception_handler(error, _service_unavailable)
                    layer.middleware_stack = None  # Starlette builds it again, with the new handler.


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
            await self._app(
                {"type": "lifespan", "asgi": {"version": "3.0"}, "state": self._state},
                self._events.get,
                self._replies.put,
            )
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
            raise (self._lifespan.done() and self._lifespan.result()) or RuntimeError(
                f"the application's {event} failed: {reply.get('message')}"
            )


async def start(served: object, *, routed: bool = True) -> RunningApp | None:
    """Starts the application of an instance, if its class has one.

    Without ``routed``, only its lifespan runs and it stays unchanged.
    """
    app = getattr(served, _APP, None)
    if app is None:
        return None
    if inspect.isfunction(app) and not read_signature(app).parameters:
        app = app()
    if routed:
        _bind_routes(app, served)
        _handle_overload(app)
    running = RunningApp(app)
    await running.tell("startup")
    return running
