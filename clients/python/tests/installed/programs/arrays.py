"""Passes arrays between a task, an actor and joblib. The driver first imports NumPy when it receives an array."""

from typing import Any

import mobula
from mobula.util.joblib import register_ray


@mobula.remote
def ones() -> Any:
    import numpy

    return numpy.ones((4, 100_000))


@mobula.remote
class Scaler:
    def scale(self, array: Any) -> Any:
        return array * 2


def sum_rows(array: Any) -> list[float]:
    import joblib

    register_ray()
    with joblib.parallel_config("ray"):
        return joblib.Parallel(n_jobs=2)(joblib.delayed(lambda row: row.sum())(row) for row in array)


mobula.init(num_cpus=2)
received = mobula.get(ones.remote())
assert sum_rows(mobula.get(Scaler.remote().scale.remote(received))) == [200_000] * 4
