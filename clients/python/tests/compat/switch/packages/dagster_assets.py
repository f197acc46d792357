"""Dagster: assets with LocalRay, whose values pass through RayIOManager."""
# requires: dagster-ray==0.4.8 ray[data,default]

import dagster
import ray
from dagster_ray import LocalRay, RayIOManager, RayResource


@dagster.asset
def squares(cluster: RayResource) -> list[int]:
    square = ray.remote(lambda x: x * x)
    return ray.get([square.remote(x) for x in range(10)])


@dagster.asset
def total(squares: list[int]) -> int:
    return sum(squares)


cluster = LocalRay(ray_init_options={"num_cpus": 2, "ignore_reinit_error": True})
result = dagster.materialize([squares, total], resources={"cluster": cluster, "io_manager": RayIOManager()})
assert result.output_for_node("total") == 285
print("OK")
