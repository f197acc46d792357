"""FastAPI and other ASGI applications."""

from __future__ import annotations

import contextlib
import threading
from typing import Annotated

import pytest
import requests
from fastapi import APIRouter, Depends, FastAPI, Request, WebSocket, WebSocketDisconnect
from fastapi.middleware.gzip import GZipMiddleware
from serving import new_events
from websockets.exceptions import ConnectionClosed, InvalidStatus
from websockets.sync.client import connect

import mobula
from mobula import serve
from mobula.serve import _asgi


def test_routers_dependencies_middleware_inheritance_and_lifespan(url, tmp_path):
    @contextlib.asynccontextmanager
    async def lifespan(_):
        yield {"unit": "kg"}
        (tmp_path / "ended").touch()

    api = FastAPI(lifespan=lifespan)
    router = APIRouter(prefix="/v1")

    @api.middleware("http")
    async def stamp(request, call_next):
        response = await call_next(request)
        response.headers["x-stamp"] = "yes"
        return response

    @api.get("/")
    def root():
        return "root"

    class Base:
        @router.get("/weigh/{n}")
        def weigh(self, n: int, request: Request, tare: Annotated[int, Depends(lambda: 1)]) -> str:
            return f"{self.factor * n - tare} {request.state.unit}"

    api.include_router(router)

    @serve.deployment
    @serve.ingress(api)
    class Scale(Base):
        def __init__(self):
            super().__init__()
            self.factor = 10

    serve.run(Scale.bind(), route_prefix="/scale")
    answer = requests.get(f"{url}/scale/v1/weigh/3")
    assert (answer.json(), answer.headers["x-stamp"]) == ("29 kg", "yes")
    assert requests.get(f"{url}/scale").json() == "root"
    assert "/scale/openapi.json" in requests.get(f"{url}/scale/docs").text
    assert not (tmp_path / "ended").exists()
    serve.delete("default")
    assert (tmp_path / "ended").exists()


def test_a_bare_application_is_built_in_the_replica(url):
    def build():
        async def app(scope, receive, send):
            assert scope["type"] == "http"
            if scope["path"] != "/silent":
                await send({"type": "http.response.start", "status": 202})
                await send({"type": "http.response.body", "body": (await receive())["body"]})

        return app

    serve.run(serve.deployment(serve.ingress(build)(type("Bare", (), {}))).bind())
    assert [requests.post(url, data=body).text for body in ("x", "")] == ["x", ""]
    assert requests.get(f"{url}/silent").status_code == 500


def test_a_startup_that_fails_is_the_error_of_run(url):
    @contextlib.asynccontextmanager
    async def lifespan(_):
        yield {}["database"]

    with pytest.raises(RuntimeError, match="KeyError: 'database'"):
        serve.run(
            serve.deployment(
                serve.ingress(FastAPI(lifespan=lifespan))(type("App", (), {})), max_constructor_retry_count=1
            ).bind()
        )


def test_websockets(url):
    api = FastAPI()
    events = new_events()

    @serve.deployment
    @serve.ingress(api)
    class Chat:
        @api.websocket("/chat")
        async def chat(self, socket: WebSocket):
            await socket.accept(subprotocol=next(iter(socket.scope["subprotocols"]), None))
            try:
                while (text := await socket.receive_text()) != "bye":
                    assert text != "fail"
                    await socket.send_text(text.upper())
                    await socket.send_bytes(text.encode())
                await socket.close(4000, "asked to")
            except WebSocketDisconnect as e:
                await events.set.remote(e.code)

    serve.run(Chat.bind())
    address = url.replace("http", "ws")
    with connect(f"{address}/chat", subprotocols=["one"], proxy=None, open_timeout=None) as client:
        assert client.subprotocol == "one"
        for parts in ([""], ["é" * 100], ["a" * 200_000], ["in ", "parts"]):
            client.send(parts)
            assert (client.recv(), client.recv()) == ("".join(parts).upper(), "".join(parts).encode())
        assert client.ping().wait(60)
        client.close(4001)
    mobula.get(events.wait.remote(4001))
    for text, code in (("bye", 4000), ("fail", 1011)):
        with (
            connect(f"{address}/chat", proxy=None, open_timeout=None) as client,
            pytest.raises(ConnectionClosed) as closed,
        ):
            client.send(text)
            client.recv()
        assert closed.value.rcvd.code == code
    with pytest.raises(InvalidStatus, match="403"), connect(f"{address}/other", proxy=None, open_timeout=None):
        pass


def test_locks_shared_method_names_and_overload_in_a_wrapped_and_mounted_application(url):
    class Limiter:
        def __init__(self):
            self.lock = threading.Lock()
            self.turn = threading.Condition()

        def __call__(self):
            with self.lock, self.turn, self.turn:
                pass

    api = FastAPI(dependencies=[Depends(Limiter())])
    inner = FastAPI()
    api.mount("/inner", inner)

    @serve.deployment
    @serve.ingress(GZipMiddleware(api))
    class Items:
        @api.get("/")
        def items(self):
            return "listed"

        @api.post("/")
        def items(self):  # noqa: F811
            return "added"

        @inner.get("/busy")
        async def busy(self):
            raise serve.exceptions.BackPressureError

    serve.run(Items.bind())
    assert [requests.request(method, url).json() for method in ("GET", "POST")] == ["listed", "added"]
    assert requests.get(f"{url}/inner/busy").status_code == 503
    with pytest.raises(TypeError, match="lock"):
        mobula.put(threading.Lock())


def test_a_stream_that_ignores_the_disconnect_is_cancelled(url):
    def build():
        _asgi.NOTICE_S = 0.01

        async def app(scope, receive, send):
            assert scope["type"] == "http"
            await send({"type": "http.response.start", "status": 200})
            while True:
                await send({"type": "http.response.body", "body": b"x" * 1000, "more_body": True})

        return app

    serve.run(serve.deployment(serve.ingress(build)(type("Bare", (), {})), max_ongoing_requests=1).bind())
    for _ in range(2):  # The second request needs the slot of the first.
        with requests.get(url, stream=True, timeout=120) as answer:
            assert answer.raw.read(1) == b"x"
