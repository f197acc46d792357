"""Ray's Train: two workers in a process group, each with its part of a dataset."""

import json
import subprocess
import sys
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
result = TorchTrainer(
    train, scaling_config=ray.train.ScalingConfig(num_workers=2), datasets={"train": ray.data.range(100)}
).fit()
assert TorchTrainer.__module__.startswith("ray.train")
assert result.metrics["total"] == 4950

listing = [
    sys.executable,
    "-m",
    "mobula",
    "list",
    "libraries",
    "--json",
    "--address",
    ray.init(ignore_reinit_error=True)["session_dir"],
]


def document():
    return next(
        row["status"] for row in json.loads(subprocess.check_output(listing))["libraries"] if row["library"] == "train"
    )


assert (document()["state"], document()["curves"], len(document()["actors"])) == (
    "FINISHED",
    {"total": [[1, 4950]]},
    2,
), document()
assert [actor.class_name for actor in ray.util.state.list_actors()].count("train") == 2
