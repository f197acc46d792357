"""The APIs of Ray 1."""

import asyncio
import os

import pytest
import requests

import mobula
from mobula.ray import serve


def test_backends_and_endpoints(url):
    client = serve.connect()
    client.create_backend("a", lambda request: {"by": "a", "json": request.json, "q": request.args.get("q")})
    serve.create_backend("b", lambda _: {"by": "b"})
    client.create_endpoint("e", backend="a", route="/e", methods=["post"])
    handle = client.get_handle("e")
    expected = {"by": "a", "json": [1], "q": "x"}
    assert requests.post(f"{url}/e?q=x", json=[1]).json() == mobula.get(handle.remote([1], q="x")) == expected
    assert (requests.get(f"{url}/e").status_code, requests.post(f"{url}/e/below").status_code) == (405, 404)
    for mistake, text in [
        (lambda: client.create_backend("a", print), "already"),
        (lambda: client.create_endpoint("f", backend="a", route="/e"), "endpoint 'e' has it"),
        (lambda: client.set_traffic("e", {"a": 0.5}), "add up to 1"),
        (lambda: client.set_traffic("e", {"c": 1}), "no backend 'c'"),
        (lambda: client.delete_backend("a"), "endpoint 'e' uses it"),
        (lambda: client.update_backend_config("a", {"max_batch_size": 2}), "accept_batch"),
    ]:
        with pytest.raises(ValueError, match=text):
            mistake()
    client.set_traffic("e", {"a": 0.5, "b": 0.5})
    chosen = [requests.post(f"{url}/e", headers={"X-SERVE-SHARD-KEY": key}).json()["by"] for key in "abcdefgh"]
    assert set(chosen) == {"a", "b"}
    assert [mobula.get(handle.options(shard_key=key).remote())["by"] for key in "abcdefgh"] == chosen
    client.set_traffic("e", {"b": 1})
    client.delete_backend("a")
    assert list(client.list_backends()) == ["b"]
    assert client.list_endpoints() == {"e": {"route": "/e", "methods": ["POST"], "traffic": {"b": 1}}}


def test_a_backend_takes_batches_and_keeps_its_replicas_when_its_options_change(url):
    class Model:
        @serve.accept_batch
        def __call__(self, batch):
            return [(os.getpid(), len(batch))] * len(batch)

    client = serve.connect()
    client.create_backend("m", Model, config=serve.BackendConfig(max_batch_size=6, batch_wait_timeout=100))
    client.create_endpoint("m", backend="m", route="/m")
    ((pid, size),) = set(mobula.get([client.get_handle("m").remote() for _ in range(12)]))
    assert size == 6
    client.update_backend_config("m", {"num_replicas": 2, "max_batch_size": 1})
    assert {requests.get(f"{url}/m").json()[0] for _ in range(20)} > {pid}
    assert client.get_backend_config("m")["num_replicas"] == 2


def test_a_deployment_deploys_itself(url):
    @serve.deployment(max_concurrent_queries=2)
    def hello(_=None):
        return "hello"

    hello.deploy()
    assert requests.get(f"{url}/hello").text == mobula.get(hello.get_handle().remote()) == "hello"
    hello.delete()
    assert requests.get(f"{url}/hello").status_code == 404


@pytest.mark.usefixtures("url")
def test_get_takes_responses_as_it_takes_refs():
    @serve.deployment
    async def inverse(x):
        return await asyncio.Event().wait() if x is None else 1 / x

    handle = serve.run(inverse.bind())
    assert mobula.get(handle.remote(2)) == 0.5
    assert mobula.get([handle.remote(1), handle.remote(4)]) == [1, 0.25]
    with pytest.raises(ZeroDivisionError):
        mobula.get(handle.remote(0))
    endless = handle.remote(None)
    with pytest.raises(mobula.exceptions.GetTimeoutError):
        mobula.get(endless, timeout=0)
    endless.cancel()
