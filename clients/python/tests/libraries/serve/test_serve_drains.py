"""The requests of a node that leaves get the time that its drain has."""

import collections
import contextlib
import json
import random
import signal
import socket
import sys
import threading
import time
import types
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

import pytest
import requests
import support.nodes
from support.eventually import eventually
from websockets.exceptions import ConnectionClosed
from websockets.sync.client import connect

import mobula
from mobula import serve
from mobula.serve import _api, _drains
from mobula.serve._controller_state import Phase, Replica, State
from mobula.serve._placement import Node
from mobula.serve._proxy import Report
from mobula.serve._proxy_set import ProxySet
from mobula.serve._specs import Settings
from mobula.serve.config import HTTPOptions

APP = """
import asyncio
from fastapi import FastAPI, WebSocket
from fastapi.responses import StreamingResponse
from mobula import serve

api = FastAPI()

@api.get("/count")
async def count(to: int):
    async def numbers():
        for number in range(to):
            yield f"{number}\\n"
            await asyncio.sleep(0.1)

    return StreamingResponse(numbers())

@api.websocket("/echo")
async def echo(client: WebSocket):
    await client.accept()
    async for text in client.iter_text():
        await client.send_text(text)

@serve.deployment(max_ongoing_requests=50)
@serve.ingress(api)
class Counter:
    pass

app = Counter.bind()
"""


def node(**more):
    return Node("b", {"CPU": 1}, {"CPU": 1}, **more)


def test_a_replica_gets_the_time_of_a_drain_unless_it_has_its_own_timeout_or_another_reason_to_stop():
    def spares(at, *, timeout_s=20, version="1", key="app/D", waited_s=30):
        state = types.SimpleNamespace(
            deployments={"app/D": types.SimpleNamespace(spec=types.SimpleNamespace(version="1"))}
        )
        return _drains.spares(state, Replica("id", key, version, 0, "b", {}, timeout_s), at, waited_s)

    leaving = node(draining=True)
    assert spares(leaving) and spares(node(draining=True, drain_left_s=11))
    assert not any(map(spares, [None, node(), node(draining=True, drain_left_s=10)]))
    for other in ({"timeout_s": 2}, {"version": "0"}, {"key": "app/Deleted"}, {"waited_s": 3600}):
        assert not spares(leaving, **other), other


@pytest.mark.parametrize("end", ["its last request", "the limit"])
def test_the_proxy_of_a_node_without_replicas_finishes_its_requests(end):
    state = State(Settings(HTTPOptions(location="EveryNode"), None, "", "a"), started=True, proxies={"b": "name"})
    proxies = ProxySet(state, {"a": Node("a", {}, {}), "b": node(removable=True)}, lambda: None)
    proxy = proxies._proxies["b"]

    def at(now):
        proxies.decide(now)
        return "stops" if proxy.stopping else "has a port" if proxy.finishing_since is None else "finishes"

    assert [at(1), at(5), at(6), at(3000)] == ["has a port", "has a port", "finishes", "finishes"]
    state.replicas["new"] = Replica("new", "app/D", "1", 0, "b", {}, 20, Phase.RUNNING)
    assert at(3001) == "finishes"
    proxy.report = Report(finishing=True, finished=end == "its last request")
    assert at(3002 if proxy.report.finished else 3606) == "stops"


@pytest.fixture
def group(binary):
    with support.nodes.nodes(binary) as nodes:
        yield nodes
        mobula.shutdown()


def start(group, count, *flags):
    """Starts nodes that each have a proxy and a replica, and room for another. This program connects to the first."""
    options = {"env": {"MOBULA_PYTHON": sys.executable}}
    nodes = [group.start("n0", "up", "--listen", "127.0.0.1", "--cpus=2", **options)]
    nodes += [group.start(f"n{i}", *nodes[0].join_arguments(), "--cpus=2", *flags, **options) for i in range(1, count)]
    (group.directory / "code").mkdir()
    (group.directory / "code" / "counter.py").write_text(APP)
    entry = {
        "import_path": "counter:app",
        "runtime_env": {"working_dir": "code"},
        "deployments": [{"name": "Counter", "num_replicas": count}],
    }
    file = {"proxy_location": "EveryNode", "http_options": {"port": 0}, "applications": [entry]}
    (group.directory / "serve.yaml").write_text(json.dumps(file))
    nodes[0].must("serve", "deploy", "serve.yaml", cwd=group.directory)
    mobula.init(str(nodes[0].directory))
    return nodes


def is_listening(url):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", urlsplit(url).port)) == 0


def counted(to):
    return "".join(f"{number}\n" for number in range(to))


@pytest.mark.long
def test_a_stream_and_a_websocket_outlast_the_port_and_the_default_timeout_of_their_replica(group):
    first, leaving = start(group, 2)
    url = _api.call("proxy_urls")[leaving.id]
    with ThreadPoolExecutor(1) as thread:
        with connect(f"{url.replace('http', 'ws')}/echo", proxy=None) as client:
            stream = requests.get(f"{url}/count?to=300", stream=True, timeout=120)
            drain = thread.submit(first.must, "drain", leaving.id, "--timeout", "10m")
            eventually(lambda: not is_listening(url))
            assert serve.status().proxies[leaving.id] == "DRAINING"
            eventually(lambda: serve.status().applications["default"].deployments["Counter"].status == "HEALTHY")
            (group.directory / "serve.yaml").write_text(
                (group.directory / "serve.yaml").read_text().replace('"num_replicas": 2', '"num_replicas": 1')
            )
            first.must("serve", "deploy", "serve.yaml", cwd=group.directory)  # It does not wait for the drain.
            assert stream.text == counted(300)
            client.send("still there")
            assert client.recv(60) == "still there"
        assert "has left the cluster" in drain.result()


@pytest.mark.long
@pytest.mark.parametrize("how", ["the command", "a signal"])
def test_a_drain_ends_within_its_limit_although_a_websocket_stays_open(group, how):
    first, leaving = start(group, 2, "--drain-timeout=40s")
    url = _api.call("proxy_urls")[leaving.id]
    with connect(f"{url.replace('http', 'ws')}/echo", proxy=None) as client, ThreadPoolExecutor(1) as thread:
        began = time.monotonic()
        if how == "a signal":
            drain = thread.submit(leaving.stop, signal.SIGTERM)
        else:
            drain = thread.submit(first.must, "drain", leaving.id, "--timeout", "40s")
        with pytest.raises(ConnectionClosed):
            client.recv(120)
        assert time.monotonic() - began > 28
        drain.result()
    assert "the drain is complete" in leaving.log()


def is_healthy(url):
    with contextlib.suppress(requests.RequestException):
        return requests.get(f"{url}/-/healthz", timeout=10).ok
    return False


class Balancer:
    """Sends requests to the proxies that have passed their latest health checks, and keeps its connections."""

    def __init__(self):
        self.urls = self.healthy = list(_api.call("proxy_urls").values())
        self.outcomes = collections.Counter()
        self.done = threading.Event()

    def check(self):
        while not self.done.wait(0.5):
            self.healthy = list(filter(is_healthy, self.urls))

    def load(self, seed):
        rng = random.Random(seed)
        with requests.Session() as session:
            while not self.done.wait(0.01):
                to = rng.choice([0, 0, 1, 5, 130 if seed == 0 else 0])
                try:
                    response = session.get(f"{rng.choice(self.healthy)}/count?to={to}", timeout=120)
                    self.outcomes["right" if response.text == counted(to) else response.text] += 1
                except requests.RequestException as e:
                    self.outcomes[repr(e)] += 1


@pytest.mark.long
def test_restarting_every_node_in_turn_fails_no_request(group):
    nodes = start(group, 3, "--control")
    balancer = Balancer()

    def is_whole():
        status = serve.status()
        replicas = status.applications["default"].deployments["Counter"].replica_states
        return replicas == {"RUNNING": 3} and list(status.proxies.values()) == ["HEALTHY"] * 3

    with ThreadPoolExecutor(7) as threads:
        loops = [threads.submit(balancer.check), *(threads.submit(balancer.load, seed) for seed in range(6))]
        try:
            for leaving, other in zip(nodes, [*nodes[1:], nodes[0]], strict=True):
                mobula.shutdown()
                mobula.init(str(other.directory))
                eventually(lambda: other.run("drain", leaving.id, "--timeout", "2m").returncode == 0)  # noqa: B023
                leaving.process.wait(60)
                leaving.start()
                eventually(is_whole)
                balancer.urls = list(_api.call("proxy_urls").values())
                eventually(lambda: len(balancer.healthy) == 3)
        finally:
            balancer.done.set()
    for loop in loops:
        loop.result()
    assert list(balancer.outcomes) == ["right"], balancer.outcomes
    assert balancer.outcomes["right"] > 100
