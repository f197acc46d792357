"""Flyte: a local workflow with a Ray task, which Flyte's own command runs."""
# requires: flytekitplugins-ray==1.16.31

import subprocess

import ray
from flytekit import task, workflow
from flytekitplugins.ray import RayJobConfig, WorkerNodeConfig


@task(task_config=RayJobConfig(worker_node_config=[WorkerNodeConfig(group_name="workers", replicas=1)]))
def sum_of_squares(n: int) -> int:
    square = ray.remote(lambda x: x * x)
    return sum(ray.get([square.remote(x) for x in range(n)]))


@workflow
def squares(n: int) -> int:
    return sum_of_squares(n=n)


if __name__ == "__main__":
    assert "285" in subprocess.check_output(["pyflyte", "run", __file__, "squares", "--n=10"], text=True).split()
    print("OK")
