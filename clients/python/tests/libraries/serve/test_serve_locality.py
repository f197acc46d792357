"""Proxies and handles prefer the replicas of their own node while those have room."""

import asyncio
import collections
import types
from concurrent.futures import ThreadPoolExecutor

import pytest
import requests
from serving import new_events
from support.eventually import eventually

import mobula
from mobula import serve
from mobula.cluster_utils import Cluster
from mobula.serve import _choice
from mobula.serve._near_callers import NearCallers
from mobula.serve._proxy import Report
from mobula.serve._specs import Table


@pytest.fixture(scope="module")
def service(binary):
    """Runs a replica with two slots on each of two nodes. It says whether it is on the node of the callers."""
    cluster = Cluster(initialize_head=True, head_node_args={"num_cpus": 1, "include_dashboard": False})
    try:
        cluster.add_node(num_cpus=1)
        mobula.init(cluster.address)
        home = mobula.get_runtime_context().get_node_id()
        events = new_events()

        @serve.deployment(num_replicas=2, max_ongoing_requests=2)
        class Where:
            async def __call__(self, request):
                return await self.hold(request.query_params.get("hold"))

            async def hold(self, name=None):
                place = "near" if mobula.get_runtime_context().get_node_id() == home else "far"
                if name:
                    await events.set.remote(f"{name} is {place}")
                    await asyncio.wait_for(events.wait.remote(name[:-1]), 120)
                return place

        url = serve.start(http_options={"port": 0}).root_url
        yield types.SimpleNamespace(address=cluster.address, url=url, handle=serve.run(Where.bind()), events=events)
    finally:
        mobula.shutdown()
        cluster.shutdown()


@pytest.fixture(params=["proxy", "handle"])
def ask(service, request):
    if request.param == "handle":
        return lambda name=None: service.handle.hold.remote(name).result()
    return lambda name=None: requests.get(service.url, params={"hold": name}, timeout=120).text


def test_requests_stay_on_their_node_but_every_replica_answers_in_the_end(ask):
    def stay():
        return collections.Counter(ask() for _ in range(128)) == {"near": 127, "far": 1}

    eventually(stay)  # On a busy machine, the near replica may seem silent for a moment.


def test_a_request_goes_to_another_node_when_the_near_replica_is_full(service, ask, request):
    name = request.node.name
    with ThreadPoolExecutor(3) as threads:
        held = [threads.submit(ask, f"{name}{i}") for i in range(3)]
        for i in range(3):
            mobula.wait([service.events.wait.remote(f"{name}{i} is {place}") for place in ("near", "far")])
        service.events.set.remote(name)
    assert {future.result() for future in held} == {"near", "far"}


def test_a_handle_can_give_up_its_preference(service):
    handle = service.handle.options(_prefer_local_routing=False).hold
    eventually(lambda: collections.Counter(handle.remote().result() for _ in range(10)) == {"near": 5, "far": 5})


@pytest.mark.parametrize(("callers", "near_calls"), [(1, 6), (2, 3), (3, 3), (7, 3)])
def test_the_routers_of_a_node_share_the_room_of_a_near_replica(callers, near_calls):
    near, far = (types.SimpleNamespace(near=each, near_callers=callers, ongoing=0) for each in (True, False))
    for turn in range(6):
        _choice.choose([near, far], 6, turn, "", prefers_near=True).ongoing += 1
    assert near.ongoing == near_calls


def test_a_router_counts_until_it_stops_pinging():
    callers = NearCallers()
    assert [callers.note(*ping) for ping in [("a", 0), ("b", 1), ("a", 1.5), ("c", 3.2), ("c", 9)]] == [1, 2, 2, 2, 1]


def test_the_table_and_the_report_of_another_version_are_understood():
    table, report = object.__new__(Table), object.__new__(Report)
    table.__setstate__([("a",), 5, -1, ""])
    report.__setstate__(["url", "", 1, [], {}])
    assert (table, table.nodes, report) == (Table(("a",), 5, -1, "", ("node",)), (), Report("url", serial=1))
    table.__setstate__([*table.__getstate__(), "a later field"])
    report.__setstate__([*report.__getstate__(), "a later field"])
    assert (table.replicas, report.url) == (("a",), "url")


def test_no_node_is_preferred_while_an_update_tries_its_replicas(service):
    events = service.events

    @serve.deployment(num_replicas=2, ray_actor_options={"num_cpus": 0})
    class Model:
        async def __init__(self, *, waits):
            if waits:
                await events.wait.remote("the update may go on")

        def __call__(self):
            return mobula.get_runtime_context().get_node_id()

    def answering_nodes():
        by_proxy = {requests.get(f"{service.url}/model", timeout=120).text for _ in range(4)}
        return len(by_proxy), len({handle.remote().result() for _ in range(4)})

    handle = serve.run(Model.bind(waits=False), name="model", route_prefix="/model")
    with ThreadPoolExecutor(1) as thread:
        update = thread.submit(serve.run, Model.bind(waits=True), name="model", route_prefix="/model")
        try:
            eventually(lambda: [answering_nodes(), answering_nodes()] == [(2, 2)] * 2)
        finally:
            events.set.remote("the update may go on")
    update.result()
    eventually(lambda: answering_nodes() == (1, 1))


@pytest.mark.long
def test_the_program_that_starts_serve_can_turn_the_preference_off(service):
    serve.shutdown()  # This is the last test of the module.
    mobula.shutdown()
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("RAY_SERVE_PROXY_PREFER_LOCAL_NODE_ROUTING", "0")
        mobula.init(service.address)
        url = serve.start(http_options={"port": 0}).root_url
    where = serve.deployment(lambda: mobula.get_runtime_context().get_node_id(), name="where", num_replicas=2)
    serve.run(where.bind())
    eventually(lambda: sorted(collections.Counter(requests.get(url).text for _ in range(10)).values()) == [5, 5])
