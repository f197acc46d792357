"""How many bytes a real member receives from the control plane, in a cluster with a placement group on each node.

The driver has a node of its own, so a member's connections to the head carry only the control plane's messages.
"""

from __future__ import annotations

import importlib
import re
import statistics
import subprocess
import time
from collections import Counter

from measure import cluster_of, node_seconds
from sample import QUICK, main, record

IDLE_SECONDS = 10


class Member:
    """The actor in a group."""

    def node(self) -> str:
        """Returns the id of the actor's node."""
        return str(importlib.import_module("ray").get_runtime_context().get_node_id())


def received_from(address: str) -> Counter[int]:
    """Returns the bytes that each process has received on its open TCP connections to the port of an address."""
    port = address.rsplit(":", 1)[1]
    sockets = subprocess.run(
        ["ss", "--tcp", "--info", "--processes", "--oneline", "dport", f":{port}"],
        check=True,
        capture_output=True,
        text=True,
    ).stdout
    received: Counter[int] = Counter()
    for pid, count in re.findall(r"pid=(\d+).* bytes_received:(\d+)", sockets):
        received[int(pid)] += int(count)
    return received


def members(size: str) -> None:
    """Records the median over the members, which leaves out what their heartbeats have caused."""
    count = 2 if QUICK else int(size)
    ray = importlib.import_module("ray")
    strategies = importlib.import_module("ray.util.scheduling_strategies")
    with cluster_of([0, 0] + [1] * count) as (head, owner, *nodes):
        ray.init(address=owner.directory)
        groups = [ray.util.placement_group([{"CPU": 1}]) for _ in nodes]
        member = ray.remote(num_cpus=1)(Member)
        actors = []
        for group in groups:
            strategy = strategies.PlacementGroupSchedulingStrategy(group)
            actors.append(member.options(scheduling_strategy=strategy).remote())
            # If all interpreters started at once on one machine, the head would get too little CPU time for the leases.
            ray.get(actors[-1].node.remote())
        if len(set(ray.get([actor.node.remote() for actor in actors]))) != count:
            raise RuntimeError("some node has no actor")
        pids = [node.all_processes["raylet"][0].process.pid for node in nodes]
        ages = map(int, subprocess.check_output(["ps", "-o", "etimes=", "--sort=pid", *map(str, pids)]).split())
        before, cpu = received_from(head.gcs_address), node_seconds(nodes)
        time.sleep(IDLE_SECONDS)
        after, cpu = received_from(head.gcs_address), node_seconds(nodes) - cpu
        ray.shutdown()
    if not all(before[pid] for pid in pids):
        raise RuntimeError("some member has no connection to the head")
    idle = statistics.median(after[pid] - before[pid] for pid in pids) / IDLE_SECONDS
    started = [before[pid] - idle * age for pid, age in zip(sorted(pids), ages, strict=True)]
    case = f"{count} nodes"
    record("real", case, "", statistics.median(started), column="Bytes per member")
    record("real", case, "/s", idle, column="Bytes for heartbeats")
    record("real", case, "µs", cpu * 1e6 / IDLE_SECONDS / count, column="CPU time per idle second")


if __name__ == "__main__":
    main(members)
