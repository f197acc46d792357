"""Serve accepts the ways in which Python lets a program write its classes and its arguments."""

import asyncio
import collections
import dataclasses
import functools
import random
import threading
import types

import pydantic
import pytest
import requests
from fastapi import FastAPI, Response

from mobula import serve
from mobula.serve._manifest import ApplicationEntry
from mobula.serve._substitute import substitute

FREE = {"num_cpus": 0}


def test_a_batched_method_is_recognized_whatever_its_first_parameter_is_called():
    def hidden(method):
        return lambda *args: method(*args)

    class Base:
        factor = 2

        @serve.batch
        async def plain(this, numbers):
            return [this.factor * n for n in numbers]

        @hidden
        @serve.batch
        async def decorated(this, numbers):
            return [this.factor * n for n in numbers]

        @classmethod
        @serve.batch
        async def of_class(klass, numbers):
            return [klass.factor * n for n in numbers]

        @staticmethod
        @serve.batch
        async def static(instances):
            return [each.factor for each in instances]

    @serve.batch
    async def label(cls):
        return [name.upper() for name in cls]

    async def ask(model):
        return await asyncio.gather(
            model.plain(1), model.plain(2), model.decorated(3), model.of_class(4), model.static(model), label("cat")
        )

    assert asyncio.run(ask(type("Model", (Base,), {})())) == [2, 4, 6, 8, 2, "CAT"]


@dataclasses.dataclass(frozen=True, slots=True)
class Slots:
    inner: object
    other: object


class Model(pydantic.BaseModel):
    inner: object
    other: object


Pair = collections.namedtuple("Pair", "inner other")
CONTAINERS = [
    *((kind, lambda c: (c.inner, c.other)) for kind in (Slots, Model, Pair, types.SimpleNamespace)),
    *((kind, lambda c: (c["inner"], c["other"])) for kind in (dict, collections.OrderedDict, collections.UserDict)),
    (lambda inner, other: collections.deque([inner, other]), tuple),
    (lambda inner, other: functools.partial(print, inner, other), lambda c: c.args),
]


def test_an_application_is_replaced_in_random_containers_and_nothing_else_is_copied():
    bound = serve.deployment(dict).bind()
    lock = threading.Lock()
    for seed in range(200):
        layers = random.Random(seed).choices(CONTAINERS, k=seed % 5)
        value = bound
        for create, _ in layers:
            value = create(inner=value, other=lock)
        for found, expected in ((substitute(value, lambda _: "handle"), "handle"), (value, bound)):
            for _, read in reversed(layers):
                found, other = read(found)
                assert other is lock, seed
            assert found == expected, seed


@pytest.mark.parametrize("mode", ["cluster", "file", "local"])
def test_an_application_inside_an_object_becomes_a_handle(url, mode):
    @serve.deployment(ray_actor_options=FREE)
    class Search:
        def __init__(self, parts):
            self.parts = parts

        async def dispatch(self):  # Ray's handles have a method of this name.
            return await self.parts.ranker.remote(["b", "a"])

    parts = types.SimpleNamespace(
        ranker=serve.deployment(lambda words: sorted(words), name="rank", ray_actor_options=FREE).bind()
    )
    app = parts.whole = Search.bind(parts)
    if mode == "file":
        app = ApplicationEntry("shop:app", deployments=[{"name": "rank", "max_ongoing_requests": 9}])._override(app)
        assert app.args[0].ranker.deployment.max_ongoing_requests == 9 and app.args[0].whole is app
    assert serve.run(app, _local_testing_mode=mode != "cluster").dispatch.remote().result() == ["a", "b"]


def test_classes_that_share_a_fastapi_object_have_only_their_own_routes(url):
    api = FastAPI()
    api.get("/shared")(lambda: Response("shared", headers={"x-request-id": "own"}))

    class Base:
        @api.get("/inherited")
        def word(this):
            return this.greeting()

        @api.post("/inherited")
        def word(this): ...  # noqa: F811

    def create(word):
        @serve.ingress(api)
        class Greeter(Base):
            @api.get("/greeting")
            @api.get(f"/{word}")
            def greeting(self):
                return word

        return serve.RunTarget(serve.deployment(Greeter, ray_actor_options=FREE).bind(), word, f"/{word}")

    serve.run_many([create("hello"), create("salut")])
    for word in ("hello", "salut"):
        assert [requests.get(f"{url}/{word}/{path}").json() for path in ("greeting", "inherited")] == [word, word]
        assert set(requests.get(f"{url}/{word}/openapi.json").json()["paths"]) == {
            "/shared",
            "/inherited",
            "/greeting",
            f"/{word}",
        }
        assert requests.get(f"{url}/{word}/shared").headers["x-request-id"] == "own"


@pytest.mark.parametrize("local", [False, True])
def test_plain_methods_run_in_threads_if_the_variable_is_set(url, local, monkeypatch):
    monkeypatch.setenv("RAY_SERVE_RUN_SYNC_IN_THREADPOOL", "1")

    @serve.deployment(ray_actor_options={"runtime_env": {"env_vars": {"RAY_SERVE_RUN_SYNC_IN_THREADPOOL": "1"}}})
    class Meeting:
        def __init__(self):
            self.both = threading.Barrier(2)

        def __call__(self):
            self.both.wait(60)
            return serve.get_multiplexed_model_id()

        def items(self):
            yield self()

        def exhausted(self):
            raise StopIteration

    handle = serve.run(Meeting.bind(), _local_testing_mode=local).options(multiplexed_model_id="m")
    items = handle.items.options(stream=True).remote()
    assert [handle.remote().result(), *items] == ["m", "m"]
    with pytest.raises(RuntimeError, match="StopIteration"):
        handle.exhausted.remote().result()
    if not local:
        waiting = handle.remote()
        assert requests.get(url).ok and waiting.result() == "m"
