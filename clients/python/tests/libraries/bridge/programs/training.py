"""Ray's Train: two workers in a process group, each with its part of a dataset."""

import tempfile

import ray
import torch
from ray.train.torch import TorchTrainer


def train():
    total = sum(batch["id"].sum() for batch in ray.train.get_dataset_shard("train").iter_torch_batches())
    torch.distributed.all_reduce(total)
    with tempfile.TemporaryDirectory() as directory:
        ray.train.report({"total": total.item()}, checkpoint=ray.train.Checkpoint.from_directory(directory))


ray.init(num_cpus=4)
result = TorchTrainer(train, scaling_config=ray.train.ScalingConfig(num_workers=2), datasets={"train": ray.data.range(100)}).fit()
assert TorchTrainer.__module__.startswith("ray.train")
assert result.metrics["total"] == 4950
