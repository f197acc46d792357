"""One worker of two exits while the other waits for it in a collective. The group starts again from the checkpoint."""

import os
import tempfile
from pathlib import Path

import ray
from ray import train
from ray.train.torch import TorchTrainer


def train_func():
    import torch

    start = 0
    if checkpoint := train.get_checkpoint():
        with checkpoint.as_directory() as directory:
            start = int(Path(directory, "epoch").read_text()) + 1
    for epoch in range(start, 5):
        if epoch == 3 and not checkpoint:
            train.get_all_reported_checkpoints()  # Ray's report returns before its checkpoint is recorded
            if train.get_context().get_world_rank() == 1:
                os._exit(1)
        workers = torch.ones(1)
        torch.distributed.all_reduce(workers)
        with tempfile.TemporaryDirectory() as directory:
            Path(directory, "epoch").write_text(str(epoch))
            train.report(
                {"epoch": epoch, "start": start, "workers": workers.item()},
                checkpoint=train.Checkpoint.from_directory(directory),
            )


ray.init(num_cpus=2)
run = train.RunConfig(failure_config=train.FailureConfig(max_failures=1))
result = TorchTrainer(train_func, scaling_config=train.ScalingConfig(num_workers=2), run_config=run).fit()
assert result.error is None
assert result.metrics == {"epoch": 4, "start": 3, "workers": 2}, result.metrics
