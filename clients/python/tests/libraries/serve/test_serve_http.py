"""What a plain callable gets and gives over HTTP."""

import asyncio
import contextlib
import dataclasses
import datetime
import gc
import os
import socket
import types
from concurrent.futures import ThreadPoolExecutor

import pytest
import requests
from serving import connect, held, metric, new_events
from starlette.background import BackgroundTask
from starlette.responses import Response, StreamingResponse
from support.eventually import eventually

import mobula
from mobula import serve
from mobula.serve import _asgi

HTTP_OPTIONS = {"max_body_bytes": 4 << 20}


def test_what_is_returned_becomes_the_answer(url):
    import numpy as np

    point = dataclasses.make_dataclass("Point", ["x", "day"])
    text = "text/plain; charset=utf-8"
    failed = (500, "text/plain; charset=utf-8", b"Internal Server Error")
    cases = [
        (lambda: {"a": [1, None]}, (200, "application/json", b'{"a":[1,null]}')),
        (lambda: [np.arange(2), np.float32(0.5)], (200, "application/json", b"[[0,1],0.5]")),
        (lambda: point({1}, datetime.date(2020, 1, 2)), (200, "application/json", b'{"x":[1],"day":"2020-01-02"}')),
        (
            lambda: [{np.int64(1): types.SimpleNamespace(day={datetime.date(2020, 1, 2): 3})}],
            (200, "application/json", b'[{"1":{"day":{"2020-01-02":3}}}]'),
        ),
        (lambda: [lambda: 1], failed),
        (lambda: "<b>é", (200, text, "<b>é".encode())),
        (lambda: b"\xff", (200, "text/plain", b"\xff")),
        (lambda: None, (200, "text/plain", b"")),
        (lambda: (c for c in "ab"), (200, text, b"ab")),
        (lambda: Response("<html>", 418), (418, None, b"<html>")),
        (lambda: Response("dropped", 204), (204, None, b"")),
        (lambda: Response(headers={"a": "b\nSet-Cookie\nc"}), failed),
        (lambda: 1 / 0, failed),
        (object, failed),
    ]
    serve.run(serve.deployment(lambda request: cases[int(request.query_params["i"])][0]()).bind())
    for i, (_, expected) in enumerate(cases):
        answer = requests.get(url, params={"i": i})
        assert (answer.status_code, answer.headers.get("content-type"), answer.content) == expected


def test_the_request_is_whole_also_when_it_is_passed_on(url):
    @serve.deployment
    async def inner(request):
        return [
            request.method,
            request.url.path,
            request.scope["root_path"],
            dict(request.query_params),
            request.headers["x-a"],
            await request.json(),
        ]

    @serve.deployment
    class Outer:
        def __init__(self, inner):
            self.inner = inner

        async def __call__(self, request):
            return await self.inner.remote(request)

    serve.run(Outer.bind(inner.bind()), route_prefix="/app")
    answer = requests.put(f"{url}/app/é?q=a%0Ab", json=[1], headers={"X-A": "b", "X-Request-Id": "mine"})
    assert answer.json() == ["PUT", "/app/é", "/app", {"q": "a\nb"}, "b", [1]]
    assert answer.headers["x-request-id"] == "mine"
    assert requests.get(f"{url}/apple").status_code == 404


def test_bodies_of_all_sizes_pass_up_to_the_limit(url):
    @serve.deployment
    async def echo(request):
        return await request.body()

    serve.run(echo.bind())
    for size in (0, 1, 5000, 100 << 10, (100 << 10) + 1, 4 << 20):
        body = os.urandom(size)
        assert requests.post(url, data=body).content == body
    assert requests.post(url, data=iter([b"in ", b"chunks"])).content == b"in chunks"
    with connect(url) as client:
        client.sendall(b"POST / HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n" % ((4 << 20) + 1))
        assert client.recv(12, socket.MSG_WAITALL) == b"HTTP/1.1 413"


def test_a_long_stream_arrives_in_order_and_one_that_fails_is_cut_off(url):
    @serve.deployment
    def numbers(request):
        async def lines():
            for i in range(2000):
                yield f"{i}\n"
            assert "fail" not in request.query_params

        return StreamingResponse(lines())

    serve.run(numbers.bind())
    assert requests.get(url).text.split() == [str(i) for i in range(2000)]
    with pytest.raises(requests.exceptions.ChunkedEncodingError):
        requests.get(url, params={"fail": 1})


def test_an_endless_stream_ends_with_its_client(url):
    @serve.deployment(max_ongoing_requests=1)
    async def endless():
        while True:
            yield b"x" * 10_000

    serve.run(endless.bind())
    for _ in range(3):  # each needs the place of the one before
        with requests.get(url, stream=True) as answer:
            assert answer.raw.read(1) == b"x"


def test_a_request_is_cancelled_when_its_client_leaves_and_so_is_what_it_calls(url):
    events = new_events()

    @serve.deployment
    class Outer:
        def __init__(self, inner):
            self.inner = inner

        async def __call__(self):
            await self.inner.remote()

    serve.run(Outer.bind(held(events)))
    with connect(url) as client:
        client.sendall(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
        mobula.get(events.wait.remote("began"))
    mobula.get(events.wait.remote("cancelled"))
    events.set.remote("go")
    assert requests.get(url).ok


def test_a_background_task_outlives_the_client(url):
    events = new_events()

    async def later():
        await events.wait.remote("left")
        await events.set.remote("done")

    serve.run(serve.deployment(lambda: Response("soon", background=BackgroundTask(later))).bind())
    assert requests.get(url).text == "soon"
    events.set.remote("left")
    mobula.get(events.wait.remote("done"))


def test_each_of_many_concurrent_requests_gets_its_own_answer(url):
    @serve.deployment(max_ongoing_requests=32)
    class Together:
        def __init__(self):
            self.everyone = asyncio.Barrier(32)

        async def __call__(self, request):
            await self.everyone.wait()  # So a call that the proxy holds back for ever blocks all of them.
            return request.query_params["n"]

    serve.run(Together.bind())
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(connect(url)) for _ in range(32)]
        for n, client in enumerate(clients):
            client.sendall(b"GET /?n=%d HTTP/1.0\r\n\r\n" % n)
        answers = [stack.enter_context(client.makefile("rb")).read() for client in clients]
    assert [int(answer.rpartition(b"\n")[2]) for answer in answers] == list(range(32))


def test_a_full_queue_answers_503(url):
    events = new_events()
    serve.run(held(events, max_ongoing_requests=1, max_queued_requests=2))
    with ThreadPoolExecutor(3) as clients:
        admitted = [clients.submit(requests.get, url) for _ in range(3)]
        try:
            eventually(lambda: metric(url, "queued_requests") == 2)
            assert requests.get(url).status_code == 503
        finally:
            events.set.remote("go")
        assert [answer.result().text for answer in admitted] == ["done"] * 3


def test_a_model_is_loaded_by_one_replica_which_keeps_the_last_few(url):
    @serve.deployment(num_replicas=2)
    class Models:
        @serve.multiplexed(max_num_models_per_replica=2)
        async def load(self, model_id):
            return f"{model_id} {os.urandom(8).hex()}"

        async def __call__(self):
            return await self.load(serve.get_multiplexed_model_id())

    def ask(model):
        return requests.get(url, headers={"serve_multiplexed_model_id": model}).text

    handle = serve.run(Models.bind())

    def ask_for_each_model():
        by_handle = {model: handle.options(multiplexed_model_id=model) for model in map(str, range(20))}
        return {model: {ask(model), ask(model), h.remote().result()} for model, h in by_handle.items()}

    # A replica counts as silent if a busy machine stalls it, so one round may differ.
    found = eventually(lambda: max(map(len, (each := ask_for_each_model()).values())) == 1 and each)
    assert all(answer.startswith(f"{model} ") for model, (answer,) in found.items())
    kept = [model for model, (answer,) in found.items() if ask(model) == answer]
    assert len(kept) <= 2 * 2


def test_a_callable_that_waits_for_the_disconnect_is_told_and_can_still_make_calls(url):
    events = new_events()

    @serve.deployment
    async def waits(request):
        await request.body()
        await request.receive()  # the body once more, because `body` did not need to read it
        assert not await request.is_disconnected()
        # That has told the proxy that this request listens. Repeating it beyond the backpressure waits until the proxy
        # has read it.
        exchange = request.receive.__self__
        assert not exchange._may_announce
        for _ in range(40):
            await exchange._outbox.wait()
            exchange._writer.put(b"%c" % _asgi._LISTENING, last=False, ending=False)
        await events.set.remote("began")
        await events.set.remote((await request.receive())["type"])

    serve.run(waits.bind())
    with connect(url) as client:
        client.sendall(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
        mobula.get(events.wait.remote("began"))
    mobula.get(events.wait.remote("http.disconnect"))


def test_a_stream_from_another_deployment_stops_when_the_client_leaves(url):
    @serve.deployment(max_ongoing_requests=1)
    async def words():
        while True:
            yield "word"
            await asyncio.sleep(0.01)

    @serve.deployment
    class Front:
        def __init__(self, words):
            gc.disable()
            self.words = words.options(stream=True)

        async def __call__(self):
            async for word in self.words.remote():
                yield word

    serve.run(Front.bind(words.bind()))
    for _ in range(3):  # Each request needs the slot of the previous one.
        with requests.get(url, stream=True, timeout=120) as answer:
            assert answer.raw.read(4) == b"word"
