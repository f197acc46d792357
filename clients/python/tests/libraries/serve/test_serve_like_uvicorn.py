"""One FastAPI application must behave the same under uvicorn and under Serve."""

import asyncio
import collections
import contextlib
import hashlib
import http.client
import os
import random
from typing import Annotated
from urllib.parse import urlsplit

import pytest
import requests
from fastapi import Body, Depends, FastAPI, Form, HTTPException, Request, Response, WebSocket, WebSocketDisconnect
from fastapi.middleware.cors import CORSMiddleware
from fastapi.responses import StreamingResponse
from serving import under_uvicorn
from starlette.background import BackgroundTask
from websockets.exceptions import ConnectionClosed, InvalidStatus
from websockets.sync.client import connect as connect_socket

from mobula import serve

SEED = int(os.environ.get("MOBULA_TEST_SEED", "1"))
REQUESTS = int(os.environ.get("MOBULA_TEST_REQUESTS", "200"))
METHODS = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"]


def build():
    api = FastAPI()
    api.add_middleware(CORSMiddleware, allow_origins=["https://a.example"], allow_methods=["*"])
    notes = collections.defaultdict(asyncio.Queue)

    @api.get("/note/{name}")
    async def note(name: str):
        return await notes[name].get()

    @api.api_route("/echo/{rest:path}", methods=METHODS)
    async def echo(request: Request, rest: str):
        scope = {
            name: repr(request.scope[name])
            for name in ("asgi", "http_version", "scheme", "method", "path", "raw_path", "query_string", "root_path")
        }
        headers = {name: request.headers.getlist(name) for name in sorted(request.headers)}
        host, port = request.client
        return [
            scope,
            headers,
            rest,
            str(request.url),
            request.cookies,
            host,
            port < 1024 and port,
            hashlib.sha1(await request.body()).hexdigest(),
        ]

    @api.post("/items/{n}/")
    def items(n: int, item: Annotated[dict[str, int], Body()], q: float = 0):
        return [n, item, q]

    @api.post("/form")
    def form(a: Annotated[str, Form()]):
        return a

    @api.api_route("/status/{status}", methods=METHODS)
    def status(status: int):
        response = Response(b"" if status in (204, 304) else b"<html>", status, {"x-latin": "é", "x-empty": ""})
        response.set_cookie("a", "1")
        response.set_cookie("b", "two words")
        return response

    @api.api_route("/stream/{parts}", methods=METHODS)
    def stream(parts: int):
        return StreamingResponse(b"%d" % i * (i % 3 * 9000) for i in range(parts))

    @api.api_route("/fail", methods=METHODS)
    def fail(late: bool = False):
        assert late
        return StreamingResponse(b"%d" % (1 // i) for i in (1, 0))

    @api.get("/endless")
    async def endless():
        async def words():
            while True:
                yield "word"
                await asyncio.sleep(0.01)

        return StreamingResponse(words(), background=BackgroundTask(notes["background"].put, "ran"))

    def refuse():
        raise HTTPException(401, "sign in first", {"www-authenticate": "Bearer"})

    @api.websocket("/refused", dependencies=[Depends(refuse)])
    async def refused(client: WebSocket):
        await client.accept()

    @api.websocket("/burst")
    async def burst(client: WebSocket):
        await client.accept()
        for i in range(100):
            await client.send_bytes(bytes([i]) * 32_000)
        await client.close(4000, "that is all")

    @api.websocket("/ticker")
    async def ticker(client: WebSocket):
        await client.accept()
        try:
            while True:
                await client.send_text(client.url.scheme)
                await asyncio.sleep(0.01)
        except WebSocketDisconnect:
            await notes["ticker"].put("left")

    @api.websocket("/collect")
    async def collect(client: WebSocket):
        await client.accept()
        seen = []
        while (message := await client.receive())["type"] != "websocket.disconnect":
            seen.append(message["text"])
        await notes["collect"].put([seen, message["code"], message["reason"]])

    return api


@pytest.fixture(scope="module")
def servers(serve_node):
    serve.run(serve.deployment(serve.ingress(build)(type("App", (), {}))).bind())
    with under_uvicorn(build()) as url:
        yield {"uvicorn": url, "serve": serve_node}


@pytest.fixture(params=["uvicorn", "serve"])
def server(request, servers):
    return servers[request.param]


def random_request(rng):
    def text(pieces):
        return "".join(rng.choices(pieces, k=rng.randrange(6)))

    pieces = [
        "a",
        "B",
        "/",
        "//",
        "..",
        "%2F",
        "%2f",
        "%20",
        "%C3%A9",
        "%FF",
        "%25",
        "%0A",
        "+",
        ";",
        "=",
        "&",
        ":",
        "@",
        "|",
        "[",
        "{",
        "~",
        '"',
    ]
    method = rng.choice(METHODS)
    body = None
    headers = [("Host", rng.choice(["site.example", "site.example:81"])), ("X-Request-Id", "same")]
    path = rng.choice(
        [
            *[f"/echo/{text(pieces)}?{text([*pieces, '?', '%'])}"] * 6,
            f"/items/{rng.choice(['1', 'x'])}{rng.choice(['', '/'])}?q={rng.choice(['1.5', 'y'])}",
            "/form",
            f"/status/{rng.choice([200, 201, 204, 301, 304, 404, 418, 503])}",
            f"/stream/{rng.randrange(30)}",
            f"/fail?late={rng.random() < 0.5}",
            f"/{text(pieces)}",
        ]
    )
    if path.startswith(("/items", "/form")):
        method = "POST"
        body = rng.choice([b'{"a": 1}', b'{"a": "b"}', b"{", b"a=%C3%A9+b"])
        headers.append(("Content-Type", rng.choice(["application/json", "application/x-www-form-urlencoded"])))
    elif path.startswith("/echo") and rng.random() < 0.5:
        body = rng.randbytes(rng.choice([0, 1, 1000, 200_000]))
    choices = {
        "X-Forwarded-For": [
            "1.2.3.4",
            "1.2.3.4:80, 127.0.0.1",
            "6.6.6.6,5.5.5.5",
            "[2001:db8::1]:443",
            "2001:db8::1",
            "unknown",
            "a:b",
            "",
        ],
        "X-Forwarded-Proto": ["https", "http", "HTTPS", "https, http", ""],
        "X-Forwarded-Host": ["other.example"],
        "Cookie": ["a=1; b=2", "c"],
        "x_Odd": ["", "é", "a,  b", '"'],
        "Origin": ["https://a.example", "https://b.example"],
        "Access-Control-Request-Method": ["PUT"],
        # uvicorn resets a connection that it closes with a body unread.
        "Connection": ["keep-alive" if body is not None else "close"],
    }
    headers += [(name, rng.choice(choices[name])) for name in rng.choices(list(choices), k=rng.randrange(5))]
    if body is not None:
        headers.append(rng.choice([("Content-Length", str(len(body))), ("Transfer-Encoding", "chunked")]))
    return method, path, headers, body


def answer(url, method, path, headers, body):
    """Returns a response without the headers that belong to the server or to the connection."""
    with contextlib.closing(http.client.HTTPConnection(urlsplit(url).netloc, timeout=120)) as connection:
        connection.putrequest(method, path, skip_host=True, skip_accept_encoding=True)
        for name, value in headers:
            connection.putheader(name, value)
        connection.endheaders(body, encode_chunked=("Transfer-Encoding", "chunked") in headers)
        with connection.getresponse() as response:
            names = {name.lower() for name in response.headers} - {
                "date",
                "server",
                "x-request-id",
                "connection",
                "transfer-encoding",
            }
            try:
                content = response.read()
            except http.client.IncompleteRead:
                content = "cut off"
            return response.status, {name: response.headers.get_all(name) for name in names}, content


def test_random_requests_get_the_same_answers(servers):
    rng = random.Random(SEED)
    statuses = set()
    for _ in range(REQUESTS):
        request = random_request(rng)
        expected = answer(servers["uvicorn"], *request)
        assert answer(servers["serve"], *request) == expected, request[:3]
        statuses.add(expected[0])
    assert statuses >= {200, 307, 404, 422, 500}


def note(server, name):
    return requests.get(f"{server}/note/{name}", timeout=120).json()


def open_socket(server, path, **options):
    return connect_socket(
        server.replace("http", "ws") + path, proxy=None, open_timeout=None, compression=None, **options
    )


def test_a_stream_is_cleaned_up_after_its_client_leaves(server):
    with requests.get(f"{server}/endless", stream=True) as response:
        assert response.raw.read(4) == b"word"
    assert note(server, "background") == "ran"


def test_a_websocket_is_refused_with_a_response(server):
    with pytest.raises(InvalidStatus) as refusal, open_socket(server, "/refused"):
        pass
    response = refusal.value.response
    assert (response.status_code, response.headers["www-authenticate"], response.body) == (
        401,
        "Bearer",
        b'{"detail":"sign in first"}',
    )


def test_a_client_that_acknowledges_gets_every_message_before_the_close(servers):
    with open_socket(servers["serve"], "/burst", max_queue=1) as client:
        for i in range(100):
            assert client.recv() == bytes([i]) * 32_000
            if i < 50:  # Later the client may already have read the close, and then it waits in send.
                client.send("ack")
        with pytest.raises(ConnectionClosed) as closed:
            client.recv()
    assert (closed.value.rcvd.code, closed.value.rcvd.reason) == (4000, "that is all")


def test_a_handler_that_only_sends_sees_its_client_leave(server):
    with open_socket(server, "/ticker", additional_headers={"X-Forwarded-Proto": "https"}, max_queue=None) as client:
        assert client.recv() == "wss"
    assert note(server, "ticker") == "left"


def test_a_handler_gets_every_message_before_the_close(server):
    sent = [str(i) for i in range(50)]
    with open_socket(server, "/collect") as client:
        for text in sent:
            client.send(text)
        client.close(4001, "done")
    assert note(server, "collect") == [sent, 4001, "done"]
