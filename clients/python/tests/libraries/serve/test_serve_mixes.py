"""Random mixes of concurrent requests, streams and WebSockets. Each client must see what it sees under uvicorn.

A client's plan says what its handler does, and how the client behaves. A message is a line with its sender, its number
and padding. The order between senders is not defined, so a client records the messages of each sender separately.
MOBULA_TEST_SEED is the first seed, and MOBULA_TEST_SEEDS is the number of seeds.
"""

import asyncio
import collections
import contextlib
import hashlib
import json
import os
import random
import socket
import types
from urllib.parse import quote, unquote, urlsplit

import h11
import pytest
import requests
from serving import PATHS, under_uvicorn
from websockets.asyncio.client import connect
from websockets.exceptions import ConnectionClosed, InvalidStatus

from mobula import serve

FIRST_SEED = int(os.environ.get("MOBULA_TEST_SEED", "1"))
SEEDS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get("MOBULA_TEST_SEEDS", "150")))
CLIENTS = 12
WAIT_S = 120
RACER = 9
"""The sender that goes on until after the end of its response."""


def random_plan(rng):
    kind = rng.choice(["request", "stream", "stream", "socket", "socket"])
    size = rng.choice([0, 10, 10, 3000, 70_000, 1_200_000])
    senders = [rng.randint(1, 2 if size > 100_000 else 10 if size > 10_000 else 40) for _ in range(rng.randint(1, 3))]
    endings = ["finishes"] * 4 + ["raises", "returns", "is cancelled", "raises at once"]
    plan = {
        "kind": kind,
        "size": size,
        "senders": [1] if kind == "request" else senders,
        "pause_s": rng.choice([None, None, 0, 0.001]),
        "burst": rng.random() < 0.2,  # each message has a task of its own
        "races": kind != "request" and rng.random() < 0.3,
        "late": rng.choice([None, None, "in the handler", "after the handler"]),
        "broadcasts": rng.random() < 0.3,
        "ending": rng.choice(endings + ["refuses"] * (kind == "socket")),
        "client": rng.choice(["reads"] * 3 + ["reads slowly", "leaves", "leaves at once"]),
        "upload": rng.choices([0, 100, 300_000, 4_300_000], [40, 30, 10, 1])[0],
    }
    if kind == "request" or (kind == "stream" and not plan["races"] and rng.random() < 0.4):
        plan["length_error"] = rng.choice([0, 0, 0, 0, -1, 1])
    return plan


def line(sender, number, size):
    return b"%d %d %b\n" % (sender, number, b"x" * size)


def build():
    tasks = set()  # of all handlers, and those that they have started
    ended = collections.deque(maxlen=8)  # the functions that send on connections whose handlers have ended

    def start(work):
        async def quietly():
            with contextlib.suppress(OSError, RuntimeError, h11.LocalProtocolError):
                await work

        return track(asyncio.create_task(quietly()))

    def track(task):
        tasks.add(task)
        task.add_done_callback(tasks.discard)
        return task

    async def produce(plan, emit, sender):
        for number in range(plan.senders[sender]):
            await emit(line(sender, number, plan.size))
            if plan.pause_s is not None:
                await asyncio.sleep(plan.pause_s)

    async def race(emit, over):
        number = after = 0
        while after < 40 and number < 2000:
            await emit(line(RACER, number, 10))
            number += 1
            after += over.is_set()
            await asyncio.sleep(0)

    async def send_late(emit, delay_s):
        await asyncio.sleep(delay_s)
        await emit(b"too late\n")

    async def converse(plan, emit, finish):
        over = asyncio.Event()
        try:
            if plan.broadcasts:
                await asyncio.gather(*(start(other(b"broadcast\n")) for other in ended))
            if plan.races:
                start(race(emit, over))
            if plan.burst:
                work = [emit(line(s, n, plan.size)) for s, count in enumerate(plan.senders) for n in range(count)]
            else:
                work = [produce(plan, emit, sender) for sender in range(len(plan.senders))]
            await asyncio.wait([start(each) for each in work])
            if plan.ending == "raises":
                raise KeyError("on purpose")
            if plan.ending == "is cancelled":
                raise asyncio.CancelledError
            if plan.ending == "finishes":
                await finish()
                if plan.late == "in the handler":
                    await start(send_late(emit, 0))
        finally:
            over.set()
            start(retire(plan, emit))

    async def retire(plan, emit):
        await asyncio.sleep(0.05)  # Until the server has ended the request, a send is not late.
        while plan.handler in tasks:
            await asyncio.sleep(0.01)
        ended.append(emit)
        if plan.late == "after the handler":
            await send_late(emit, 0)

    async def respond(plan, receive, send):
        digest, more = hashlib.sha1(), True
        while more:
            message = await receive()
            digest.update(message.get("body", b""))
            more = message.get("more_body")
        headers = [(b"x-upload", digest.hexdigest().encode())]
        if hasattr(plan, "length_error"):
            length = sum(len(line(s, n, plan.size)) for s, count in enumerate(plan.senders) for n in range(count))
            headers.append((b"content-length", b"%d" % (length + plan.length_error)))
        await send({"type": "http.response.start", "status": 200, "headers": headers})
        await converse(
            plan,
            lambda data: send({"type": "http.response.body", "body": data, "more_body": True}),
            lambda: send({"type": "http.response.body"}),
        )

    async def talk(plan, receive, send):
        await receive()
        if plan.ending == "refuses":
            await send({"type": "websocket.close"})
            return
        await send({"type": "websocket.accept"})
        if (greeting := await receive())["type"] == "websocket.receive":
            await send({"type": "websocket.send", "text": hashlib.sha1(greeting["bytes"]).hexdigest()})
            await converse(
                plan,
                lambda data: send({"type": "websocket.send", "bytes": data}),
                lambda: send({"type": "websocket.close", "code": 4000, "reason": "done"}),
            )

    async def app(scope, receive, send):
        if scope["type"] == "lifespan":
            return
        if not scope["query_string"]:  # It answers when no handler and no sender is left.
            while tasks:
                await asyncio.wait(tasks)
            await send({"type": "http.response.start", "status": 200})
            await send({"type": "http.response.body"})
            return
        plan = types.SimpleNamespace(**json.loads(unquote(scope["query_string"])))
        plan.handler = track(asyncio.current_task())
        if plan.ending == "raises at once":
            raise KeyError("on purpose")
        await (respond if scope["type"] == "http" else talk)(plan, receive, send)

    return app


def by_sender(lines, plan):
    """Returns how many messages each sender has got through, or the first message that is wrong."""
    counts = collections.Counter()
    for text in lines:
        sender = int(text[:1]) if text[:1].isdigit() else -1
        if text != line(sender, counts[sender], 10 if sender == RACER else plan["size"]):
            return text[:40]
        counts[sender] += 1
    del counts[RACER]
    return sum(counts.values()) if plan.get("length_error") == -1 else dict(counts)


async def dial(url, plan):
    sock = socket.socket()
    if plan["client"] == "reads slowly":
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 100_000)
    sock.setblocking(False)
    await asyncio.get_running_loop().sock_connect(sock, ("127.0.0.1", urlsplit(url).port))
    return sock


async def see_response(url, plan):
    reader, writer = await asyncio.open_connection(sock=await dial(url, plan))
    client = h11.Connection(h11.CLIENT)
    # uvicorn resets a connection that it closes with a body unread.
    upload = b"" if plan["ending"] == "raises at once" else b"u" * plan["upload"]
    headers = [("Host", "x"), ("Content-Length", str(len(upload)))]
    request = h11.Request(method="POST", target=f"{urlsplit(url).path}/?{quote(json.dumps(plan))}", headers=headers)
    writer.writelines(client.send(event) for event in (request, h11.Data(upload), h11.EndOfMessage()))
    head, body, complete = None, [], False
    with contextlib.closing(writer), contextlib.suppress(h11.RemoteProtocolError):
        if plan["client"] == "reads slowly":
            await asyncio.sleep(0.03)
        while not complete and plan["client"] != "leaves at once":
            if (event := client.next_event()) is h11.NEED_DATA:
                client.receive_data(await reader.read(1 << 20))
                await asyncio.sleep(0.001 * (plan["client"] == "reads slowly"))
            elif isinstance(event, h11.Response):
                head = event.status_code, dict(event.headers).get(b"x-upload")
                if plan["client"] == "leaves":
                    break
            elif isinstance(event, h11.Data):
                body.append(event.data)
            else:
                complete = True
    lines = b"".join(body).splitlines(keepends=True)
    return head, by_sender([text for text in lines if complete or text.endswith(b"\n")], plan), complete


async def see_socket(url, plan):
    address = f"{url.replace('http', 'ws')}/?{quote(json.dumps(plan))}"
    options = {"compression": None, "max_size": None, "max_queue": 2, "open_timeout": None}
    try:
        client = await connect(address, sock=await dial(url, plan), **options)
    except InvalidStatus as refusal:
        return refusal.response.status_code
    try:
        if plan["client"] == "leaves at once":
            return "accepted"
        await client.send(b"u" * plan["upload"])
        greeting, lines = await client.recv(), []
        if plan["client"] == "leaves":
            return greeting
        try:
            while True:
                lines.append(await client.recv())
                if plan["client"] == "reads slowly" and len(lines) < 20:
                    await asyncio.sleep(0.002)
        except ConnectionClosed as closed:
            # If the application has not closed the socket, uvicorn sends no close, and Serve sends 1000 or 1011.
            close = closed.rcvd and closed.rcvd.code >= 4000 and (closed.rcvd.code, closed.rcvd.reason)
            return greeting, by_sender(lines, plan), close or None
    finally:
        client.transport.abort()


async def see_all(url, plans):
    async with asyncio.timeout(WAIT_S):
        return await asyncio.gather(*((see_socket if p["kind"] == "socket" else see_response)(url, p) for p in plans))


@pytest.fixture(scope="module")
def servers(serve_node):
    for path, options in PATHS.items():
        app = serve.deployment(
            serve.ingress(build)(type("App", (), {})),
            max_ongoing_requests=100,
            ray_actor_options=options,
            logging_config={"log_level": "CRITICAL"},
        )
        serve.run(app.bind(), name=path, route_prefix=f"/{path}")
    with under_uvicorn(build()) as url:
        yield {"uvicorn": url} | {path: f"{serve_node}/{path}" for path in PATHS}


@pytest.mark.quick_cases(str(FIRST_SEED))
@pytest.mark.parametrize("seeds", [SEEDS[at : at + 10] for at in range(0, len(SEEDS), 10)], ids=lambda each: each[0])
def test_each_client_of_a_random_mix_sees_what_it_sees_under_uvicorn(servers, seeds):
    for seed in seeds:
        rng = random.Random(seed)
        plans = [random_plan(rng) for _ in range(CLIENTS)]
        seen = {name: asyncio.run(see_all(url, plans)) for name, url in servers.items()}
        for path in PATHS:
            for plan, got, expected in zip(plans, seen[path], seen["uvicorn"], strict=True):
                assert got == expected, f"seed {seed}, through the {path}: {plan}"
    for path in PATHS:
        assert requests.get(f"{servers[path]}/", timeout=WAIT_S).ok, "a handler or a sender still waits"
