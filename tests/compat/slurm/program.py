"""The program of the tests' jobs. It runs a task on each node, and writes what the tasks saw to ~/report-JOB.json."""

import argparse
import json
import os
import socket
import sys
import time
from pathlib import Path

import ray

parser = argparse.ArgumentParser()
parser.add_argument("--address")
parser.add_argument("--redis-password")
parser.add_argument("--nodes", type=int, default=2, help="the number of nodes to wait for")
parser.add_argument("--gpus", type=int, default=0, help="the GPUs of each task")
parser.add_argument(
    "--hold", action="store_true", help="keep the nodes busy until ~/release-JOB exists, and then look again"
)
parser.add_argument("--status", type=int, default=0, help="the exit status")
options = parser.parse_args()
job = os.environ["SLURM_JOB_ID"]


@ray.remote(num_cpus=0, num_gpus=options.gpus)
def look() -> dict[str, str | None]:
    names = ["SLURM_JOB_ID", "SLURM_STEP_ID", "SLURMD_NODENAME", "CUDA_VISIBLE_DEVICES", "HF_TOKEN"]
    return {"host": socket.gethostname(), "ip": ray.util.get_node_ip_address()} | {
        name: os.environ.get(name) for name in names
    }


@ray.remote(num_cpus=0, max_retries=0)
def hold() -> None:
    while not (Path.home() / f"release-{job}").exists():
        time.sleep(0.1)


def report() -> None:
    nodes = sorted(ray.nodes(), key=lambda node: node["NodeName"])
    seen = ray.get([look.options(resources={f"node:{node['NodeManagerAddress']}": 0.001}).remote() for node in nodes])
    draft = Path.home() / f"draft-{job}"
    draft.write_text(
        json.dumps([task | {"resources": node["Resources"]} for node, task in zip(nodes, seen, strict=True)])
    )
    draft.rename(Path.home() / f"report-{job}.json")


ray.init(address=options.address, **({"_redis_password": options.redis_password} if options.redis_password else {}))
while len(ray.nodes()) < options.nodes:
    time.sleep(0.1)
held = [
    hold.options(resources={f"node:{node['NodeManagerAddress']}": 0.001}).remote()
    for node in ray.nodes()
    if options.hold
]
report()
if held:
    ray.get(held)
    report()
sys.exit(options.status)
