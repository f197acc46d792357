"""Fits a line on two workers, and reads the checkpoint and the metrics."""

import os
import tempfile

import numpy as np

import mobula
from mobula import train
from mobula.util import collective


def fit() -> None:
    rank = train.get_context().get_world_rank()
    collective.init_collective_group(2, rank, backend="gloo")
    x = np.linspace(0, 1, 20)[rank::2]
    slope = np.zeros(1)
    for _ in range(8):
        gradient = np.mean((slope - 3) * x * x, keepdims=True)
        collective.allreduce(gradient)
        slope -= gradient
        with tempfile.TemporaryDirectory() as directory:
            np.save(f"{directory}/slope.npy", slope)
            train.report(
                {"slope": float(slope[0])}, checkpoint=train.Checkpoint.from_directory(directory) if rank == 0 else None
            )


mobula.init(num_cpus=2)
storage = train.RunConfig(storage_path=os.path.abspath("results"))
result = train.DataParallelTrainer(fit, scaling_config=train.ScalingConfig(num_workers=2), run_config=storage).fit()
assert len(result.metrics_dataframe) == 8
with result.checkpoint.as_directory() as saved:
    assert abs(np.load(f"{saved}/slope.npy")[0] - 3) < 0.01
