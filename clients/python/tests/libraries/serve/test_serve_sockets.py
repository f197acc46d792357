"""Within a node, requests take a replica's socket. They must behave like those that pass through the node."""

import asyncio
import contextlib
import itertools
import os
import socket
import struct
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

import numpy as np
import pytest
import requests
from serving import THROUGH_THE_NODE, asking, connect, new_events
from support.eventually import eventually

import mobula
from mobula import serve
from mobula._library_api import runtime
from mobula.exceptions import ActorDiedError, OutOfMemoryError, TaskCancelledError
from mobula.serve import _actors, _frames
from mobula.serve.exceptions import RequestCancelledError

pytestmark = pytest.mark.usefixtures("url")


def caller_of(app):
    """Runs an application behind a deployment. Returns a function that runs a function of the handle in its loop."""

    @serve.deployment(ray_actor_options={"num_cpus": 0})
    class Caller:
        def __init__(self, handle):
            self.handle = handle

        async def __call__(self, function):
            result = function(self.handle)
            return await result if asyncio.iscoroutine(result) else result

    caller = serve.run(Caller.bind(app))
    return lambda function: caller.remote(function).result()


@pytest.mark.parametrize(("options", "kind"), [({}, "LocalTask"), (THROUGH_THE_NODE, "Task")])
def test_both_paths_pass_on_a_trace_and_stream_large_bodies(url, options, kind):
    traceparent = f"00-{'ab' * 16}-{'cd' * 8}-01"

    @mobula.remote(num_cpus=0)
    def leaf():
        return runtime.current.get().traceparent, runtime.current.get().execute.baggage

    @serve.deployment(ray_actor_options=options)
    class Back:
        async def __call__(self):
            return type(runtime.current.get()).__name__, *await leaf.remote()

    @serve.deployment(ray_actor_options=options)
    class Front:
        def __init__(self, back):
            self.back = back

        async def __call__(self, request):
            if body := await request.body():
                return (body[start : start + 700_000] for start in range(0, len(body), 700_000))
            return type(runtime.current.get()).__name__, *await self.back.remote()

    serve.run(Front.bind(Back.bind()))
    answer = requests.get(url, headers={"traceparent": traceparent, "baggage": "tenant=a"})
    assert answer.json() == [kind, kind, traceparent, "tenant=a"]
    bodies = [os.urandom(size) for size in (1, 65_537, 3_000_000, 3_000_001, 5_000_000)]
    with ThreadPoolExecutor(len(bodies)) as threads:
        assert list(threads.map(lambda body: requests.post(url, data=body).content == body, bodies)) == [True] * 5


def test_values_and_errors_of_every_size_pass_between_deployments():
    @serve.deployment
    class Echo:
        def __call__(self, value, *, fails=0):
            if fails:
                raise KeyError(value * fails)
            return value

        def make(self):
            return {"ref": mobula.put("inside")}

        def items(self):
            yield from (1, np.arange(100_000), self.make(), None)
            raise KeyError("end")

    async def check(echo):
        for value in (None, "text", {"a": [1.5]}, b"x" * 5000, b"x" * 500_000):
            assert await echo.remote(value=value) == value
        small = await echo.remote(np.arange(2000))
        assert small.sum() == 1_999_000 and not small.flags.writeable
        assert await (await echo.make.remote())["ref"] == "inside"
        assert await echo.remote(mobula.put(3)) == 3
        first = echo.remote([1])
        (await first).append("changed by the caller")
        assert await echo.remote(first) == await (await first._to_object_ref()) == [1]
        assert await (await echo.remote(echo.make.remote()))["ref"] == "inside"
        for length in (1, 150_000, 800_000):
            with pytest.raises(KeyError) as caught:
                await echo.remote("x", fails=length)
            assert caught.value.cause.args == ("x" * length,) and "Echo.__call__" in str(caught.value)
        with pytest.raises(TypeError, match="lock"):
            await echo.remote(threading.Lock())
        items = echo.items.options(stream=True).remote()
        one, array, made, nothing = [await anext(items) for _ in range(4)]
        assert (one, len(array), await made["ref"], nothing) == (1, 100_000, "inside", None)
        with pytest.raises(KeyError, match="end"):
            await anext(items)
        assert await anext(items, "finished") == "finished"

    caller_of(Echo.bind())(check)


def test_an_unread_stream_does_not_keep_the_only_place_of_its_replica():
    @serve.deployment(max_ongoing_requests=1)
    class One:
        async def items(self):
            for _ in range(20):
                yield bytes(500_000)

        def length(self, item):
            return len(item)

    async def check(one):
        return [await one.length.remote(item[:9]) async for item in one.items.options(stream=True).remote()]

    assert caller_of(One.bind())(check) == [9] * 20


def test_a_large_item_arrives_while_its_method_blocks_and_later_calls_use_the_node(tmp_path):
    @serve.deployment
    class Camera:
        def frames(self):
            yield type(runtime.current.get()).__name__, bytes(500_000)
            eventually((tmp_path / "seen").exists, "the arrival of the first frame")

    async def check(camera):
        kinds = []
        for _ in range(2):
            async for kind, _ in camera.frames.options(stream=True).remote():
                (tmp_path / "seen").touch()
                kinds.append(kind)
        return kinds

    assert caller_of(Camera.bind())(check) == ["LocalTask", "Task"]


def test_a_small_call_does_not_overtake_a_large_one():
    @serve.deployment
    class Store:
        size = 0

        def __call__(self, value=None):
            self.size = self.size if value is None else len(value)
            return self.size

    async def check(store):
        await store.remote()
        for size in range(1_000_000, 1_000_010):
            written, read = store.remote(bytes(size)), store.remote()
            assert (await read, await written) == (size, size)

    caller_of(Store.bind())(check)


def test_calls_go_on_while_their_caller_blocks_its_event_loop(tmp_path):
    @serve.deployment(max_ongoing_requests=2)
    class Worker:
        def __call__(self, n):
            (tmp_path / str(n)).touch()
            return n

        def count(self, n):
            yield from range(n)

    def block(worker):
        assert worker.remote(worker.remote(1)).result() == 1
        assert sum(worker.count.options(stream=True).remote(1000)) == 499_500
        with ThreadPoolExecutor(2) as threads:
            assert list(threads.map(lambda r: r.result(), [worker.remote(n) for n in range(8)])) == list(range(8))
        queued = [worker.remote(n) for n in range(8, 16)]
        deadline = time.monotonic() + 60
        while not (tmp_path / "15").exists():
            assert time.monotonic() < deadline, "the queued calls have not run"
            time.sleep(0.01)
        return [response.result() for response in queued]

    assert caller_of(Worker.bind())(block) == list(range(8, 16))


@pytest.mark.parametrize(
    ("how", "error"), [("die", ActorDiedError), ("leave", ActorDiedError), ("leak", OutOfMemoryError)]
)
def test_only_the_call_inside_a_dying_replica_fails_and_it_runs_once(tmp_path, how, error):
    log = tmp_path / "log"

    @serve.deployment(max_ongoing_requests=1, health_check_period_s=0.5, ray_actor_options={"memory_limit": 300 << 20})
    class Fragile:
        def __call__(self, what):
            with log.open("a") as file:
                print(what, file=file)
            kept = []
            while what == "leak":
                kept.append(b"x" * (10 << 20))
                time.sleep(0.02)
            if what == "die":
                os._exit(1)
            return mobula.exit_actor() if what == "leave" else what

    async def check(fragile):
        fatal, *behind = [fragile.remote(what) for what in (how, 1, 2)]
        with pytest.raises(error) as caught:
            await fatal
        assert caught.value.execution != "not executed"
        return [await response for response in behind]

    assert caller_of(Fragile.bind())(check) == [1, 2]
    assert sorted(log.read_text().split()) == ["1", "2", how]


def test_a_cancellation_reaches_tasks_streams_and_a_method_that_blocks():
    events = new_events()

    @mobula.remote(num_cpus=0)
    def sleep():
        try:
            events.set.remote("task began")
            while True:
                time.sleep(0.01)
        except KeyboardInterrupt:
            threading.Thread(target=events.set.remote, args=["task cancelled"]).start()
            raise

    @serve.deployment(max_ongoing_requests=1)
    class Slow:
        last_cancelled = None

        def wait_for_task(self):
            try:
                mobula.get(sleep.remote())
            except TaskCancelledError:
                self.last_cancelled = "task"

        def poll(self):
            mobula.get(events.set.remote("poll began"))
            while not runtime.current.get().cancelled:  # A replica is an async actor, in which is_canceled() raises.
                time.sleep(0.01)
            self.last_cancelled = "poll"

        def count(self):
            yield from itertools.count()

        def __call__(self):
            return self.last_cancelled

    async def check(slow):
        for method, name in ((slow.wait_for_task, "task"), (slow.poll, "poll")):
            response = method.remote()
            await events.wait.remote(f"{name} began")
            response.cancel()
            with pytest.raises(RequestCancelledError):
                await response
            assert await slow.remote() == name
        await events.wait.remote("task cancelled")
        items = slow.count.options(stream=True).remote()
        assert await anext(items) == 0
        items.cancel()
        with pytest.raises(RequestCancelledError):
            await anext(items)
        return await slow.remote()

    assert caller_of(Slow.bind())(check) == "poll"


def test_a_producer_waits_for_its_reader(url):
    @serve.deployment
    class Producer:
        def __init__(self):
            self.made = 0

        async def __call__(self):
            async for item in self.items(2000):
                yield item

        async def items(self, count):
            self.made = 0
            while self.made < count:
                self.made += 1
                yield b"x" * 50_000

        async def settled(self):
            """A producer that is not held back makes an item in each iteration of the loop."""
            before = -1
            while before != self.made or not before:
                before = self.made
                for _ in range(100):
                    await asyncio.sleep(0)
            return self.made

    async def check(producer):
        items = producer.items.options(stream=True).remote(6000)
        assert await producer.settled.remote() <= (_frames.STREAM_WINDOW + _frames.SHARED_WINDOW) // 50_000 + 1
        return sum([len(item) async for item in items])

    assert caller_of(Producer.bind())(check) == 300_000_000
    producer = serve.run(Producer.bind())
    with requests.get(url, stream=True) as answer:
        assert producer.settled.remote().result() < 1000  # The buffers of TCP hold some megabytes.
        assert sum(map(len, answer.iter_content(1 << 20))) == 100_000_000


def test_an_update_of_both_deployments_loses_and_repeats_no_request(url, tmp_path):
    def app(version):
        @serve.deployment(ray_actor_options={"num_cpus": 0}, graceful_shutdown_wait_loop_s=0.001)
        class Back:
            def __call__(self, name):
                (tmp_path / name).touch(exist_ok=False)
                return version

        @serve.deployment(ray_actor_options={"num_cpus": 0})
        class Front:
            def __init__(self, back):
                self.back = back

            async def __call__(self):
                return await self.back.remote(uuid.uuid4().hex)

        return Front.bind(Back.bind())

    serve.run(app("first"))
    with asking(*[lambda: requests.get(url).text] * 4) as answers:
        serve.run(app("second"))
    assert answers == {"first", "second"}


def test_the_socket_runs_nothing_without_the_token(url, tmp_path, monkeypatch):
    @serve.deployment
    def touch(request):
        (tmp_path / request.query_params["name"]).touch()
        return serve.get_replica_context().replica_tag

    serve.run(touch.bind())
    replica = _actors.find(_actors.REPLICA + requests.get(f"{url}?name=first").text)
    assert mobula.get(replica.ping.remote("another node")) == ""
    name, token = mobula.get(replica.ping.remote(mobula.get_runtime_context().get_node_id())).split()

    def frame(kind, payload):
        return struct.pack("<BQQ", kind, 1, len(payload)) + payload

    def answers(hello, file):
        head = b"\0http key\nGET\n/\nname=%b\n\n1.1\nclient:1\nserver:1\nid\n" % file
        with socket.socket(socket.AF_UNIX) as client, contextlib.suppress(ConnectionError):
            client.connect(f"\0{name}")
            client.sendall(hello + frame(_frames.HTTP, head))
            return bool(client.recv(1))
        return False

    right, wrong = frame(_frames.HELLO, token.encode()), frame(_frames.HELLO, b"0" * len(token))
    assert not any(answers(hello, b"refused") for hello in (b"", frame(_frames.HELLO, b""), wrong, wrong + right))
    assert answers(right, b"admitted")
    assert sorted(path.name for path in tmp_path.iterdir()) == ["admitted", "first"]

    with socket.socket(socket.AF_UNIX) as client, monkeypatch.context() as patch:
        client.connect(f"\0{name}")
        assert _frames.is_own_user(client)
        patch.setattr(os, "geteuid", lambda: os.getuid() + 1)
        assert not _frames.is_own_user(client)


def test_a_client_that_leaves_cancels_the_task_of_its_request(url, tmp_path):
    @mobula.remote(num_cpus=0)
    def sleep():
        try:
            (tmp_path / "began").touch()
            while True:
                time.sleep(0.01)
        except KeyboardInterrupt:
            (tmp_path / "cancelled").touch()

    @serve.deployment
    async def waits():
        ref = sleep.remote()
        await asyncio.sleep(3600)
        return await ref

    serve.run(waits.bind())
    with connect(url) as client:
        client.sendall(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
        eventually((tmp_path / "began").exists)
    eventually((tmp_path / "cancelled").exists)
