"""A route that is a method of a deployment answers as the same route does in plain FastAPI, where it is a function."""

from __future__ import annotations

import asyncio
import functools
import inspect
from collections.abc import AsyncIterable, Iterable
from typing import TYPE_CHECKING

import httpx
import pytest
from fastapi import APIRouter, Depends, FastAPI, Request
from fastapi.responses import EventSourceResponse, PlainTextResponse
from pydantic import BaseModel
from starlette.middleware import Middleware
from starlette.routing import NoMatchFound, Route

from mobula import serve

if TYPE_CHECKING:
    from decimal import Decimal


class User(BaseModel):
    name: str
    city: str | None = None


class StoredUser(User):
    password_hash: str


STORED = StoredUser(name="first", password_hash="private")


class NeedsToken:
    def __init__(self, app):
        self.app = app

    async def __call__(self, scope, receive, send):
        app = self.app if scope["query_string"] == b"token=1" else PlainTextResponse("no token", 401)
        await app(scope, receive, send)


def as_closure(inner):
    async def middleware(scope, receive, send):
        await NeedsToken(inner)(scope, receive, send)

    return middleware


def as_function(method):
    """Returns a method without its parameter `self`."""
    function = functools.update_wrapper(functools.partial(method, None), method)
    signature = inspect.signature(method)
    function.__signature__ = signature.replace(parameters=list(signature.parameters.values())[1:])
    return function


def declare(endpoint):
    """Returns an application and the class of its routes. ``endpoint`` turns each method into the route's endpoint."""

    class Users:
        async def stream(self) -> AsyncIterable[User]:
            yield STORED

        def blocking_stream(self) -> Iterable[User]:
            yield STORED

        async def stream_with_unknown_type(self, rate: Decimal = Depends(lambda: 1)) -> AsyncIterable[User]:  # noqa: B008
            yield STORED

        async def one(self) -> User:
            return STORED

        async def role(self, request: Request) -> str:
            return getattr(request.scope["route"], "required_role", "none")

        async def page(self, request):
            return PlainTextResponse("page")

    app = FastAPI()
    included = APIRouter()
    for router in app.router, included:
        router.get("/lines")(endpoint(Users.stream))
        router.get("/blocking")(endpoint(Users.blocking_stream))
        router.get("/events", response_class=EventSourceResponse)(endpoint(Users.stream))
        router.get("/without-none", response_model_exclude_none=True)(endpoint(Users.stream))
        router.get("/unfiltered", response_model=None)(endpoint(Users.stream))
        router.get("/unknown-type")(endpoint(Users.stream_with_unknown_type))
        router.get("/one")(endpoint(Users.one))
    app.include_router(included, prefix="/included")
    app.get("/role")(endpoint(Users.role))
    app.routes[-1].required_role = "admin"
    app.get("/wrapped")(endpoint(Users.one))
    app.routes[-1].app = NeedsToken(app.routes[-1].app)
    app.routes.append(Route("/page", endpoint(Users.page), middleware=[Middleware(NeedsToken)]))
    app.routes.append(Route("/closure", endpoint(Users.page), middleware=[Middleware(as_closure)], max_body_size=10))
    return app, Users


def plain_answer(path):
    async def get():
        transport = httpx.ASGITransport(declare(as_function)[0])
        async with httpx.AsyncClient(transport=transport, base_url="http://plain") as client:
            return await client.get(path)

    return asyncio.run(get())


@pytest.fixture(scope="module")
def served(serve_node):
    app, cls = declare(lambda method: method)
    with pytest.raises(NoMatchFound):
        app.url_path_for("missing")  # FastAPI now has copies of the included routes.
    serve.run(serve.deployment(serve.ingress(app)(cls)).bind())
    with httpx.Client(base_url=serve_node, timeout=60) as client:
        yield client


ROUTES = ["/lines", "/blocking", "/events", "/without-none", "/unfiltered", "/unknown-type", "/one"]


@pytest.mark.parametrize("path", [*ROUTES, *(f"/included{path}" for path in ROUTES)])
def test_a_model_filters_what_a_method_sends(served, path):
    answer = served.get(path)
    assert (answer.status_code, answer.text) == (200, plain_answer(path).text)
    assert ("private" in answer.text) == path.endswith("/unfiltered")


@pytest.mark.parametrize("path", ["/page", "/wrapped", "/closure"])
def test_a_route_keeps_its_middleware(served, path):
    assert served.get(path).status_code == plain_answer(path).status_code == 401
    assert served.get(f"{path}?token=1").text == plain_answer(f"{path}?token=1").text != "no token"


def test_a_route_keeps_its_attributes(served):
    assert served.get("/role").json() == plain_answer("/role").json() == "admin"


def test_the_schema_has_the_models_of_the_items(served):
    assert served.get("/openapi.json").json() == plain_answer("/openapi.json").json()
