"""Measures the time from new demand to a running task on a new node, with the autoscaler's local provider.

The head has no CPU. Each round submits one task to a cluster without other nodes, and then waits until the new node has
been removed.
"""

from __future__ import annotations

import json
import re
import subprocess
import tempfile
import time
from pathlib import Path

from sample import BUILT, QUICK, main, record

import mobula
from mobula._program.node import find_binary
from mobula.cluster_utils import Cluster

CONFIG = "provider: local\nidle_timeout: 1s\ngroups: [{name: bench, cpus: 1, max: 1}]\n"
ROUNDS = 1 if QUICK else 5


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


def new_node() -> None:
    cluster = Cluster(initialize_head=True, head_node_args={"num_cpus": 0})
    with tempfile.TemporaryDirectory() as directory:
        config = Path(directory, "autoscaler.yaml")
        config.write_text(CONFIG)
        command = [find_binary(), "autoscale", "--config", str(config), "--address", str(cluster.address)]
        autoscaler = subprocess.Popen(command, stderr=subprocess.DEVNULL)
        try:
            mobula.init(cluster.address, log_to_driver=False)
            seconds = measure(ROUNDS, Path(f"{config}.state", "instances.json"))
        finally:
            autoscaler.terminate()
            autoscaler.wait()
            subprocess.run([*command, "--remove-nodes"], stderr=subprocess.DEVNULL, timeout=60, check=False)
            cluster.shutdown()
    record("times", "From new demand to a running Python task on a new local node", "s", *seconds)


def decisions() -> None:
    """Runs BenchmarkDecide of services/autoscaler/decision."""
    command = [
        str(BUILT / "decision.test"),
        "-test.run=^$",
        "-test.bench=Decide",
        "-test.benchtime=5x",
        f"-test.count={ROUNDS}",
    ]
    for shapes, nanoseconds in re.findall(r"shapes=(\d+).*?(\d+) ns/op", subprocess.check_output(command, text=True)):
        record("times", f"A decision with {int(shapes):,} different demands", "ms", int(nanoseconds) / 1e6)


if __name__ == "__main__":
    main(new_node, decisions)
