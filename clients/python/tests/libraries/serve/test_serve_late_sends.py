"""A send that comes after the end of its request concerns only its sender, on both of Serve's paths."""

import asyncio
import contextlib
from concurrent.futures import ThreadPoolExecutor

import pytest
import requests
from fastapi import FastAPI, WebSocket
from serving import PATHS
from websockets.exceptions import ConnectionClosed
from websockets.sync.client import connect

from mobula import serve


def build():
    api = FastAPI()
    members = []
    began, released = asyncio.Event(), asyncio.Event()

    @api.get("/bystander")
    async def bystander():
        began.set()
        await released.wait()
        return "unharmed"

    @api.get("/began")
    async def has_begun():
        await began.wait()

    @api.get("/release")
    async def release():
        released.set()

    @api.websocket("/room")
    async def room(client: WebSocket):
        await client.accept()
        members.append(client)
        while True:
            message = await client.receive_json()
            for member in members.copy():
                try:
                    await member.send_json(message)
                except Exception:
                    members.remove(member)
            await client.send_json(len(members))

    @api.websocket("/tokens")
    async def tokens(client: WebSocket):
        async def produce():
            with contextlib.suppress(Exception):
                while True:
                    await client.send_text("token")

        await client.accept()
        producers = [asyncio.create_task(produce()) for _ in range(3)]
        await client.receive_text()
        await client.close(4000)
        await asyncio.gather(*producers)

    return api


@pytest.fixture(params=PATHS)
def sockets(url, request):
    """Gives the address for WebSockets. Another request is running from before the test until after it."""
    app = serve.ingress(build)(type("App", (), {}))
    serve.run(serve.deployment(app, max_ongoing_requests=100, ray_actor_options=PATHS[request.param]).bind())
    with ThreadPoolExecutor(1) as thread:
        bystander = thread.submit(requests.get, f"{url}/bystander", timeout=120)
        requests.get(f"{url}/began", timeout=120)
        try:
            yield url.replace("http", "ws")
        finally:
            requests.get(f"{url}/release", timeout=120)
    assert bystander.result().text == '"unharmed"'


def test_a_broadcast_to_a_socket_whose_handler_has_failed_raises_in_the_sender(sockets):
    with connect(f"{sockets}/room", proxy=None) as clumsy, connect(f"{sockets}/room", proxy=None) as other:
        clumsy.send("this is no JSON")
        with pytest.raises(ConnectionClosed):
            clumsy.recv(60)
        other.send('"hello"')
        assert [other.recv(60), other.recv(60)] == ['"hello"', "1"]


def test_a_socket_can_be_closed_while_other_tasks_send(sockets):
    for _ in range(10):
        with connect(f"{sockets}/tokens", proxy=None) as client:
            assert client.recv(60) == "token"
            client.send("stop")
            with pytest.raises(ConnectionClosed) as closed:
                while True:
                    assert client.recv(60) == "token"
        assert closed.value.rcvd.code == 4000
