"""Stores a key, detached actors, a placement group and an application with `create HOST:PORT`. `check` uses them."""

import sys
from pathlib import Path

from stock import Stock

import mobula
from mobula import serve
from mobula.ray.experimental.internal_kv import _internal_kv_get, _internal_kv_put
from mobula.util import get_placement_group, placement_group
from mobula.util.scheduling_strategies import PlacementGroupSchedulingStrategy

DETACHED = {"lifetime": "detached", "max_restarts": -1, "max_task_retries": -1, "num_cpus": 0}
CATALOGUE = bytes(200_000)


@mobula.remote(**DETACHED)
class Supplier:
    def __init__(self, town):
        self.town = town

    def describe(self):
        return self.town, mobula.__file__


@serve.deployment(user_config={"word": "Hello"}, ray_actor_options={"num_cpus": 0})
class Greeter:
    def __init__(self, mark):
        self.mark = mark

    def reconfigure(self, config):
        self.word = config["word"]

    def greet(self, name):
        return f"{self.word}, {name}{self.mark}"


def create(host, port):
    _internal_kv_put("model", "version 1")
    supplier = Supplier.options(name="supplier").remote("Leeds")
    assert mobula.get(supplier.describe.remote()) == ("Leeds", mobula.__file__)
    closed = Supplier.options(name="closed").remote("York")
    mobula.get(closed.describe.remote())
    mobula.kill(closed)

    shelves = placement_group([{"member": 0.5}], name="shelves", lifetime="detached")
    options = {"scheduling_strategy": PlacementGroupSchedulingStrategy(shelves), "resources": {"member": 0.5}}
    stock = mobula.remote(Stock).options(name="stock", durable=True, **DETACHED, **options).remote(CATALOGUE)
    mobula.get(stock.add.remote(supplier))
    cache = mobula.remote(Stock).options(name="cache", **DETACHED).remote(b"")
    mobula.get(cache.add.remote())

    serve.start(http_options={"host": host, "port": int(port)})
    greeter = serve.run(Greeter.bind("!"), name="greeter", route_prefix="/greet")
    assert greeter.greet.remote("Ann").result() == "Hello, Ann!"


def check():
    assert _internal_kv_get("model") == b"version 1"
    count, size, supplier = mobula.get(mobula.get_actor("stock").add.remote())
    assert (count, size) == (2, len(CATALOGUE))
    assert mobula.get(supplier.describe.remote()) == ("Leeds", mobula.__file__)
    assert mobula.get(mobula.get_actor("cache").add.remote()) == (2, 0, None)
    assert get_placement_group("shelves").bundle_specs == [{"member": 0.5}]
    assert "closed" not in mobula.util.list_named_actors()
    assert serve.get_app_handle("greeter").greet.remote("Bob").result() == "Hello, Bob!"


if sys.argv[1] == "create":
    mobula.init(namespace="kept", runtime_env={"working_dir": str(Path(__file__).parent)})
    create(*sys.argv[2].split(":"))
else:
    mobula.init(namespace="kept")
    check()
