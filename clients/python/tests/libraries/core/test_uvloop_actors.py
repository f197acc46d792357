"""Async actors on uvloop, which the libraries bring with them."""

import asyncio
import os

import mobula
from mobula._session.process import session


def test_an_actor_on_uvloop_can_send_more_than_its_socket_takes(node):
    @mobula.remote
    class Sender:
        async def send(self):
            refs = [mobula.put(bytes(90_000)) for _ in range(200)]
            return type(asyncio.get_running_loop()).__module__, len(await refs[-1]), os.get_blocking(session().fileno())

    assert mobula.get(Sender.remote().send.remote(), timeout=60) == ("uvloop", 90_000, True)
