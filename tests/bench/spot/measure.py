"""Training on spot machines.

A parameter server, 20 workers and nested tasks run on six nodes, of which one is replaced again and again.

The head has the driver and the parameter server, and is never replaced. The same program runs on Mobula and on Ray.
"""

from __future__ import annotations

import collections
import importlib
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from sample import QUICK, main, record

from spot.training import LAST_STEP_SECONDS, Progress, Training

WORKERS = 2 if QUICK else 20
SPOT_NODES = 2 if QUICK else 5
REPLACEMENTS = 1 if QUICK else 5
PERIOD_SECONDS = 3 if QUICK else 20
# The remaining nodes have room for all work while a node is replaced.
NODE_CPUS = 8
STORE_BYTES = 200 << 20


def measure() -> None:
    """Trains for one period on stable nodes, and then with faults.

    It kills and replaces the oldest spot node at the start of each further period.
    """
    ray = importlib.import_module("ray")
    head = {"num_cpus": 0, "resources": {"head": 1}, "object_store_memory": STORE_BYTES}
    cluster = importlib.import_module("ray.cluster_utils").Cluster(initialize_head=True, head_node_args=head)
    nodes: collections.deque[Any] = collections.deque()

    def add_node(*, wait: bool) -> None:
        nodes.append(cluster.add_node(wait=wait, num_cpus=NODE_CPUS, object_store_memory=STORE_BYTES))

    def replace_nodes() -> tuple[int, int]:
        """Returns how many nodes were killed, and how many have failed to start. A slow start delays the next kill."""
        began = time.monotonic()
        killed = 0
        failed = 0
        while time.monotonic() < began + REPLACEMENTS * PERIOD_SECONDS:
            if len(nodes) == SPOT_NODES:
                cluster.remove_node(nodes.popleft(), allow_graceful=False)
                killed += 1
            try:
                add_node(wait=False)  # Ray would wait until the old node is declared dead.
                time.sleep(max(0, began + killed * PERIOD_SECONDS - time.monotonic()))
            except Exception as error:  # Ray raises this class if a node has not started within 30 seconds.
                print("a node has not started:", error, file=sys.stderr)
                failed += 1
                time.sleep(1)
        return killed, failed

    try:
        for _ in range(SPOT_NODES):
            add_node(wait=True)
        ray.init(address=cluster.address, log_to_driver=False)
        training, stable, unstable = Training(ray, WORKERS), Progress(), Progress()
        training.warm_up()
        training.run(PERIOD_SECONDS, stable)
        with ThreadPoolExecutor(1) as trainer:  # Only the main thread can start a node of Ray.
            periods = trainer.submit(training.run, REPLACEMENTS * PERIOD_SECONDS, unstable)
            killed, failed = replace_nodes()
            periods.result()
        in_time = len(unstable.seconds)
        training.run(LAST_STEP_SECONDS, unstable, submit=False)
        training.check()
    finally:
        ray.shutdown()
        cluster.shutdown()
    print("errors:", dict(stable.errors + unstable.errors), file=sys.stderr)
    record("work", "Steps on stable nodes", "/s", len(stable.seconds) / PERIOD_SECONDS)
    record("work", "Steps while nodes are replaced", "/s", in_time / (REPLACEMENTS * PERIOD_SECONDS))
    record("work", "The longest step while nodes are replaced", "s", max(unstable.seconds))
    record("errors", "Nodes that were killed", "", killed)
    record("errors", "New nodes that have failed to start", "", failed)
    record("errors", "Steps that have finished", "", len(stable.seconds) + len(unstable.seconds))
    record("errors", "Steps that have failed", "", (stable.errors + unstable.errors).total())
    record("errors", "Steps that have not ended two minutes after the run", "", len(training.running))


if __name__ == "__main__":
    main(measure)
