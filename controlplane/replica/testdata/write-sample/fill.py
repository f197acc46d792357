"""Creates the detached actors, the placement group and the key of a sample. write.sh runs it."""

import os
import signal

from stock import Stock

import mobula
from mobula.ray.experimental.internal_kv import _internal_kv_put
from mobula.util.placement_group import placement_group
from mobula.util.scheduling_strategies import PlacementGroupSchedulingStrategy


class Orders:
    """Lists orders. It is stored as bytecode, like every class of a main module, so it needs the same minor version of Python."""

    def __init__(self, first: str) -> None:
        self.orders = [first]

    def add(self, order: str) -> list[str]:
        """Returns all orders."""
        self.orders.append(order)
        return self.orders

    def pid(self) -> int:
        """Returns the id of the actor's process."""
        return os.getpid()


mobula.init(namespace="shop", runtime_env={"working_dir": "."})
_internal_kv_put("model", "version 2")

orders = mobula.remote(Orders).options(name="orders", lifetime="detached", max_restarts=3, max_task_retries=1).remote("tea")
os.kill(mobula.get(orders.pid.remote()), signal.SIGKILL)
assert mobula.get(orders.add.remote("milk")) == ["tea", "milk"]

shelves = placement_group([{"CPU": 1}, {"disk": 1}], name="shelves", lifetime="detached")
mobula.get(shelves.ready())
stock = (
    mobula.remote(Stock)
    .options(
        name="stock",
        lifetime="detached",
        max_restarts=-1,
        num_cpus=1,
        scheduling_strategy=PlacementGroupSchedulingStrategy(shelves, placement_group_bundle_index=0),
        runtime_env={"py_executable": "python3"},
    )
    .remote(40)
)
assert mobula.get(stock.add.remote(1)) == 41
