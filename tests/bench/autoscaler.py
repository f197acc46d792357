"""Measures the time from new demand to a running task on a new node, with the autoscaler's local provider.

The head has no CPU. Each round submits one task to a cluster without other nodes, and then waits until the new node has been removed.
"""

from __future__ import annotations

import argparse
import json
import os
import statistics
import subprocess
import tempfile
import time
from pathlib import Path

import mobula
from mobula._program.node import find_binary
from mobula.cluster_utils import Cluster

CONFIG = "provider: local\nidle_timeout: 1s\ngroups: [{name: bench, cpus: 1, max: 1}]\n"
GOAL_S = 2.0


@mobula.remote
def now() -> float:
    return time.time()


def measure(rounds: int, ledger: Path) -> list[float]:
    seconds = []
    for _ in range(rounds):
        submitted = time.time()
        seconds.append(mobula.get(now.remote(), timeout=60) - submitted)
        deadline = time.monotonic() + 60
        while json.loads(ledger.read_text())["instances"]:
            if time.monotonic() > deadline:
                raise TimeoutError("the idle node was not removed")
            time.sleep(0.1)
    return seconds


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=10)
    rounds = parser.parse_args().rounds
    cluster = Cluster(initialize_head=True, head_node_args={"num_cpus": 0})
    with tempfile.TemporaryDirectory() as directory:
        config = Path(directory, "autoscaler.yaml")
        config.write_text(CONFIG)
        command = [find_binary(), "autoscale", "--config", str(config), "--address", str(cluster.address)]
        autoscaler = subprocess.Popen(command, stderr=subprocess.DEVNULL)
        try:
            mobula.init(cluster.address, log_to_driver=False)
            seconds = measure(rounds, Path(f"{config}.state", "instances.json"))
        finally:
            autoscaler.terminate()
            autoscaler.wait()
            subprocess.run([*command, "--remove-nodes"], stderr=subprocess.DEVNULL, timeout=60, check=False)
            cluster.shutdown()
    print(f"From new demand to a running Python task on a new node, in {rounds} rounds, at a load average of {os.getloadavg()[0]:.1f}:")
    print(f"median {statistics.median(seconds):.2f} s, least {min(seconds):.2f} s, most {max(seconds):.2f} s; the goal is {GOAL_S:g} s")


if __name__ == "__main__":
    main()
