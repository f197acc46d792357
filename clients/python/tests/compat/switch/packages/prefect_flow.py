"""Prefect: a flow that maps a task, of which one call fails."""
# requires: prefect-ray==0.6.0

import os

os.environ["PREFECT_SERVER_EPHEMERAL_STARTUP_TIMEOUT_SECONDS"] = "300"  # The default is too short for a busy machine.

from prefect import flow, task
from prefect_ray import RayTaskRunner


@task
def divide(x):
    return 12 // x


@flow(task_runner=RayTaskRunner(init_kwargs={"num_cpus": 1}))
def quotients():
    *good, bad = divide.map([2, 3, 0])
    assert isinstance(bad.result(raise_on_failure=False), ZeroDivisionError)
    return [future.result() for future in good]


assert quotients() == [6, 4]
print("OK")
