"""Decides which replicas of a deployment start and stop.

The functions are pure: the caller passes the time, and carries out the decision.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from mobula.serve._controller_state import Deployment, Phase, Replica
from mobula.serve._placement import Node, choose_node
from mobula.serve._trial import batch_size, is_held


@dataclass
class Decision:
    """What to do about one deployment."""

    start: list[Replica] = field(default_factory=list)  # without ids
    stop: list[Replica] = field(default_factory=list)
    lacking: int = 0  # how many replicas lack resources

    @property
    def crowded(self) -> bool:
        """Whether a replica lacks resources."""
        return self.lacking > 0


def is_current(replica: Replica, deployment: Deployment, nodes: Mapping[str, Node]) -> bool:
    """Reports whether a replica counts towards the target of its deployment."""
    wanted = replica.version == deployment.spec.version and replica.rank < deployment.target
    return wanted and replica.phase != Phase.STOPPING and not _is_draining(replica, nodes)


def _is_draining(replica: Replica, nodes: Mapping[str, Node]) -> bool:
    return replica.node in nodes and nodes[replica.node].draining


def reconcile(
    deployment: Deployment,
    replicas: Sequence[Replica],
    nodes: Mapping[str, Node],
    now: float,
    *,
    may_grow: bool = False,
) -> Decision:
    """Returns the next steps towards one running replica of the target version for each rank.

    ``replicas`` are those of all deployments.

    A running replica that is outdated or is on a draining node stops only when its replacement is ready. If the
    replacement lacks resources, one outdated replica at a time stops first, unless ``may_grow`` says that it waits for
    a new node. A replica that the update holds is not ready.
    """
    spec = deployment.spec
    decision = Decision()
    own = [r for r in replicas if r.key == spec.key]
    current = [r for r in own if is_current(r, deployment, nodes)]
    others = [r for r in own if r.phase != Phase.STOPPING and not is_current(r, deployment, nodes)]
    ready = {r.rank for r in current if r.phase == Phase.RUNNING and not is_held(r, deployment)}
    outgoing = sorted((r for r in others if r.phase == Phase.RUNNING), key=lambda r: (r.rank in ready, r.rank))
    needed = max(0, deployment.target - len(ready))
    decision.stop = [r for r in others if r.phase == Phase.STARTING] + outgoing[needed:]
    outgoing = outgoing[:needed]

    missing = sorted(set(range(deployment.target)) - {r.rank for r in current})
    if any(r.version != spec.version for r in outgoing):
        missing = missing[: max(0, batch_size(deployment) - (len(current) - len(ready)))]
    for rank in missing if now >= deployment.retry_at else ():
        node = (
            ""
            if spec.config.placement_group_bundles
            else choose_node(spec, nodes.values(), [*replicas, *decision.start])
        )
        if node is None:
            decision.lacking = len(missing) - len(decision.start)
            break
        decision.start.append(
            Replica(
                "", spec.key, spec.version, rank, node, dict(spec.demand()), spec.config.graceful_shutdown_timeout_s
            )
        )

    for replica in (r for r in current if r.waiting):
        decision.lacking += 1
        if replica.node and choose_node(spec, nodes.values(), [*replicas, *decision.start], may_wait=False) not in (
            None,
            replica.node,
        ):
            decision.stop.append(replica)  # Its replacement starts on the node that has become free.
    if (
        decision.crowded
        and not may_grow
        and not decision.stop
        and not decision.start
        and all(r.phase != Phase.STOPPING for r in own)
    ):
        decision.stop = [r for r in outgoing if not _is_draining(r, nodes)][:1]
    return decision
