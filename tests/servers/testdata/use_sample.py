"""Uses what controlplane/replica/testdata/write-sample/fill.py has created, and prints the results."""

import sys

import mobula
from mobula.ray.experimental.internal_kv import _internal_kv_get
from mobula.util.placement_group import get_placement_group
from mobula.util.scheduling_strategies import PlacementGroupSchedulingStrategy

WAIT_S = 50


@mobula.remote(num_cpus=0, resources={"disk": 1})
def double(x: int) -> int:
    """Needs the resource of the group's second bundle."""
    return 2 * x


mobula.init(namespace="shop")
print("key:", _internal_kv_get("model"))

shelves = get_placement_group("shelves")
in_bundle = PlacementGroupSchedulingStrategy(shelves, placement_group_bundle_index=1)
print("bundles:", [sorted(bundle) for bundle in shelves.bundle_specs])
print("task:", mobula.get(double.options(scheduling_strategy=in_bundle).remote(4), timeout=WAIT_S))

print("stock:", mobula.get(mobula.get_actor("stock").add.remote(2), timeout=WAIT_S))

if sys.version_info[:2] == (3, 11):  # The class of this actor is stored as bytecode of that version.
    orders = mobula.get(mobula.get_actor("orders").add.remote("sugar"), timeout=WAIT_S)
    assert orders == ["tea", "sugar"], orders
