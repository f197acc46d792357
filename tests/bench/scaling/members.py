"""How many bytes a real member receives from the control plane, in a cluster with a placement group on each node.

The driver has a node of its own, so a member's connections to the head carry only the control plane's messages.
The members run `mobula join`, because `Cluster.add_node` would list all nodes through each of them.
"""

from __future__ import annotations

import re
import statistics
import subprocess
import time
from collections import Counter

from measure import process_seconds
from sample import QUICK, ROOT, main, record
from support.nodes import Node, Nodes, environment, nodes

import mobula
from mobula.util import placement_group
from mobula.util.scheduling_strategies import PlacementGroupSchedulingStrategy

IDLE_SECONDS = 10


@mobula.remote(num_cpus=1)
class Member:
    """The actor in a group."""

    def node(self) -> str:
        """Returns the id of the actor's node."""
        return mobula.get_runtime_context().get_node_id()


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


def start_member(cluster: Nodes, name: str, join: list[str]) -> int:
    """Starts a member, and returns its process id. `Nodes.start` would add a dashboard, which reads records."""
    node = Node(cluster.binary, cluster.directory / name, *join, "--cpus=1", "--store-bytes=32MiB", env=environment())
    cluster.started.append(node)
    return node.process.pid


def members(size: str) -> None:
    """Records the median over the members, which leaves out what their heartbeats have caused."""
    count = 2 if QUICK else int(size)
    with nodes(str(ROOT / "bin/mobula")) as cluster:
        head = cluster.start("head", "up", "--listen=127.0.0.1", "--cpus=0")
        join = head.join_arguments()
        mobula.init(address=str(cluster.start("owner", *join, "--cpus=0").directory))
        joined = {start_member(cluster, f"member{i}", join): time.monotonic() for i in range(count)}
        groups = [placement_group([{"CPU": 1}]) for _ in joined]
        actors = []
        for group in groups:
            actors.append(Member.options(scheduling_strategy=PlacementGroupSchedulingStrategy(group)).remote())
            # If all interpreters started at once on one machine, the head would get too little CPU time for the leases.
            mobula.get(actors[-1].node.remote())
        if len(set(mobula.get([actor.node.remote() for actor in actors]))) != count:
            raise RuntimeError("some node has no actor")
        answered, before, cpu = time.monotonic(), received_from(join[1]), sum(map(process_seconds, joined))
        time.sleep(IDLE_SECONDS)
        after, cpu = received_from(join[1]), sum(map(process_seconds, joined)) - cpu
        mobula.shutdown()
    if not all(before[pid] for pid in joined):
        raise RuntimeError("some member has no connection to the head")
    idle = statistics.median(after[pid] - before[pid] for pid in joined) / IDLE_SECONDS
    started = [before[pid] - idle * (answered - at) for pid, at in joined.items()]
    case = f"{count} nodes"
    record("real", case, "", statistics.median(started), column="Bytes per member")
    record("real", case, "/s", idle, column="Bytes for heartbeats")
    record("real", case, "µs", cpu * 1e6 / IDLE_SECONDS / count, column="CPU time per idle second")


if __name__ == "__main__":
    main(members)
