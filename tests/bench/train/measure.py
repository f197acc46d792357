"""Training compared with torchrun, and the collectives compared with gloo.

Both sides have two ranks on this machine, with one thread each.
"""

from __future__ import annotations

import json
import os
import socket
import subprocess
import sys
import time
from functools import partial
from pathlib import Path
from typing import Any

from sample import QUICK, SYSTEM, main, record

RANKS = 2
FLOATS = 1000 if QUICK else 25_000_000  # 100 MB
OUT = Path("rank0.json")


def _torchrun(function: str, config: dict) -> dict[str, Any]:
    """Runs a function of this file on the ranks of a gloo group, and returns rank 0's figures."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    launcher = [
        sys.executable,
        "-m",
        "torch.distributed.run",
        f"--nproc-per-node={RANKS}",
        "--master-addr=127.0.0.1",
        f"--master-port={port}",
    ]
    env = {**os.environ, "OMP_NUM_THREADS": "1", "GLOO_SOCKET_IFNAME": "lo"}
    subprocess.run([*launcher, __file__, "torchrun_rank", function, json.dumps(config)], env=env, check=True)
    return json.loads(OUT.read_text())


def _steps(config: dict, report=lambda metrics: None) -> dict[str, float]:
    """Trains a small CNN on batches of 32 pictures of 28 by 28 pixels, and reports every 50 steps."""
    import torch
    from torch import nn

    torch.manual_seed(0)
    layers = [
        nn.Conv2d(1, 16, 3),
        nn.ReLU(),
        nn.MaxPool2d(2),
        nn.Conv2d(16, 32, 3),
        nn.ReLU(),
        nn.MaxPool2d(2),
        nn.Flatten(),
        nn.Linear(800, 10),
    ]
    model = nn.parallel.DistributedDataParallel(nn.Sequential(*layers))
    optimizer = torch.optim.SGD(model.parameters(), lr=0.001)
    pictures = torch.randn(32, 1, 28, 28)
    labels = torch.randint(10, (32,))
    ends = []
    for step in range(config["steps"] + 1):
        optimizer.zero_grad()
        loss = nn.functional.cross_entropy(model(pictures), labels)
        loss.backward()
        optimizer.step()
        if step % 50 == 0:
            report({"loss": loss.item()})
            ends.append(time.time())
    return {
        "launch": ends[0] - config["launched"],
        "rate": config["steps"] / (ends[-1] - ends[0]),
    }


def two_workers() -> None:
    """The time to the first step includes the start of the node or the launcher, and the imports of the workers."""
    config = {"launched": time.time(), "steps": 50 if QUICK else 250}
    if SYSTEM != "Mobula":
        figures = _torchrun("_steps", config)
    else:
        from ray import train

        scaling = train.ScalingConfig(RANKS)
        run = train.RunConfig(storage_path=".")
        figures = (
            train.torch.TorchTrainer(lambda: _steps(config, train.report), scaling_config=scaling, run_config=run)
            .fit()
            .return_value
        )
    record("training", "From the launch to the first step", "s", figures["launch"])
    record("training", "A CNN on two workers", "steps/s", figures["rate"])


def _timed(zeros, barrier, allreduce, broadcast, allgather, reducescatter, rounds: int) -> dict[str, list[float]]:
    """Returns the milliseconds of each round of each collective, until all ranks have its result."""
    whole, small, part, *parts = (zeros(length) + 1 for length in (FLOATS, 256, *[FLOATS // RANKS] * (RANKS + 1)))
    calls = {
        "allreduce of 100 MB": lambda: allreduce(whole),
        "broadcast of 100 MB": lambda: broadcast(whole, 0),
        "allgather of 100 MB": lambda: allgather(parts, part),
        "reducescatter of 100 MB": lambda: reducescatter(part, parts),
        "allreduce of 1 kB and a barrier": lambda: allreduce(small),
    }
    figures = {}
    barrier()
    for name, call in calls.items():
        seconds = []
        for _ in range(rounds):
            start = time.perf_counter()
            call()
            barrier()
            seconds.append(time.perf_counter() - start)
        figures[name] = [1000 * each for each in seconds]
    assert whole[-1] == RANKS**rounds
    return figures


def _on_gloo(config: dict) -> dict[str, list[float]]:
    import torch
    from torch import distributed as d

    return _timed(torch.zeros, d.barrier, d.all_reduce, d.broadcast, d.all_gather, d.reduce_scatter, config["rounds"])


def _on_mobula(rank: int, name: str, rounds: int) -> dict[str, list[float]]:
    import numpy

    from mobula.util import collective as c

    c.init_collective_group(RANKS, rank, group_name=name)
    calls = [
        partial(call, group_name=name) for call in (c.barrier, c.allreduce, c.broadcast, c.allgather, c.reducescatter)
    ]
    return _timed(partial(numpy.zeros, dtype="float32"), *calls, rounds)


def collectives() -> None:
    """Ranks of one node share memory.

    Between two nodes, allreduce and broadcast use plain TCP as gloo does. Gloo is the same in both rows.
    """
    rounds = 2 if QUICK else 9
    places = {"one node": "aa", "two nodes": "ab"}
    if SYSTEM != "Mobula":
        figures = dict.fromkeys(places, _torchrun("_on_gloo", {"rounds": rounds}))
    else:
        import mobula
        from mobula.cluster_utils import Cluster

        cluster = Cluster(
            initialize_head=True, head_node_args={"num_cpus": 2, "resources": {"a": 2}, "object_store_memory": 1 << 30}
        )
        cluster.add_node(num_cpus=1, resources={"b": 1}, object_store_memory=1 << 30)
        cluster.connect()
        task = mobula.remote(_on_mobula)
        figures = {
            place: mobula.get(
                [task.options(resources={node: 1}).remote(rank, place, rounds) for rank, node in enumerate(nodes)]
            )[0]
            for place, nodes in places.items()
        }
        cluster.shutdown()
    for place, cases in figures.items():
        for name, milliseconds in cases.items():
            record("collectives", f"{name}, {place}", "ms", *milliseconds)


def torchrun_rank(function: str, config: str) -> None:
    from torch import distributed

    distributed.init_process_group("gloo")
    measured = globals()[function](json.loads(config))
    if distributed.get_rank() == 0:
        OUT.write_text(json.dumps(measured))
    distributed.destroy_process_group()


if __name__ == "__main__":
    main(two_workers, collectives, torchrun_rank)
