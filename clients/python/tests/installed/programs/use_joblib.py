"""Runs joblib's loops in workers."""

import os

import joblib

import mobula
from mobula.util.joblib import register_ray

mobula.init(num_cpus=2)
register_ray()
with joblib.parallel_config("ray"):
    assert joblib.Parallel(n_jobs=2)(joblib.delayed(pow)(i, 2) for i in range(20)) == [i * i for i in range(20)]
    assert os.getpid() not in list(
        joblib.Parallel(n_jobs=2, return_as="generator")(joblib.delayed(os.getpid)() for _ in range(4))
    )
