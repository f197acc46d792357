"""Decides whether the tasks of a run reserve a CPU.

A task that waits for a CPU respects the priorities and shares of other jobs. But actors and placement groups keep their
CPUs. If they have all of them, and some belong to this job, a pool or a trainer would wait for its input for ever. The
tasks then reserve no CPU. Neither do those of a run that starts while the cluster has no CPUs. If an operator can run
only on some nodes, only their CPUs count.
"""

from __future__ import annotations

import contextlib
import copy
import time
from collections.abc import Iterator

import mobula
from mobula._calls.options import UNITS
from mobula._calls.strategies import NodeAffinitySchedulingStrategy
from mobula._program import cluster
from mobula._program.capacity import QUERY_TIMEOUT_S, Machine
from mobula._program.state import LIMIT_MAX, SCAN_MAX, Listing, StateApiException
from mobula.data._engine.compute import DEFAULT, Compute
from mobula.exceptions import RayError

CHECK_S = 1.0
_CHECK_MAX_S = 16.0
"""The time between two checks doubles up to this limit, because a check may list the actors of the cluster."""


class CpuPolicy:
    """The decision for one run, whose pools may grow to ``pooled`` CPUs.

    It only concerns operators without ``num_cpus``.
    """

    def __init__(self, pooled: float, *, has_cpus: bool) -> None:
        self.reserves = True
        self._compute = DEFAULT
        self._may_reserve_again = has_cpus and not pooled
        self._pause_s = CHECK_S
        self._due = time.monotonic() + CHECK_S
        free = mobula.available_resources().get("CPU", 0)
        if 0 < pooled <= free < pooled + 1:  # The pools will take all CPUs that are free.
            self.reserves = not _are_all_held(pooled)
        elif free < 1:
            self.reserves = not _are_all_held(0)

    def for_stage(self, compute: Compute) -> CpuPolicy:
        """Returns this policy, or a separate one if the tasks of the stage may not fit on every node."""
        if (
            compute.pool
            or "num_cpus" in compute.options
            or not (compute.needs() or compute.selector() or _required_node(compute))
        ):
            return self
        policy = copy.copy(self)
        policy._compute = compute
        return policy

    def update(self, *, is_stalled: bool) -> bool:
        """Decides again if it is time. Reports whether the tasks have just stopped reserving CPUs."""
        may_change = is_stalled if self.reserves else self._may_reserve_again
        if not may_change or time.monotonic() < self._due:
            return False
        reserved, self.reserves = self.reserves, not _are_all_held(0, self._compute)
        self._pause_s = min(2 * self._pause_s, _CHECK_MAX_S)
        self._due = time.monotonic() + self._pause_s
        return reserved and not self.reserves


def _required_node(compute: Compute) -> str | None:
    strategy = compute.options.get("scheduling_strategy")
    return strategy.node_id if isinstance(strategy, NodeAffinitySchedulingStrategy) and not strategy.soft else None


def _eligible_cpus(compute: Compute) -> dict[str, float]:
    """Returns the CPUs of each node on which the tasks can run."""
    required = _required_node(compute)
    selector = {} if compute.options.get("fallback_strategy") else compute.selector()
    return {
        node["NodeID"]: node["Resources"].get("CPU", 0)
        for node in cluster.nodes()
        if node["Alive"]
        and required in (None, node["NodeID"])
        and Machine(node["Resources"], node["Labels"]).room(compute.needs(), selector)
    }


def _are_all_held(planned: float, compute: Compute = DEFAULT) -> bool:
    """Reports whether no task can expect a CPU while this job keeps those that it holds or has ``planned`` to hold."""
    with contextlib.suppress(RayError, StateApiException, TimeoutError):  # A later check repeats the queries.
        left = _eligible_cpus(compute)
        holds_some = planned > 0 or max(left.values(), default=0) < 1
        own = mobula.get_runtime_context().get_job_id()
        for job, node, units in _holders():
            if node.hex() in left and units:
                left[node.hex()] -= units / UNITS
                holds_some |= job.hex() == own
        return holds_some and sum(int(cpus + 1e-9) for cpus in left.values()) - planned < 1
    return False


class _PartialListing(Listing):
    """A listing that accepts the silence of a node."""

    def covers(self, coverage: object) -> None:
        pass


def _holders() -> Iterator[tuple[bytes, bytes, int]]:
    """Yields the job, the node and the units of CPU of each bundle and of each actor outside a placement group."""
    listing = _PartialListing(None, None, LIMIT_MAX, QUERY_TIMEOUT_S)
    for actor in listing.ask("ListActors", "actors", most=SCAN_MAX):
        if actor.record.pid and not actor.record.ended_unix_ns and not actor.placement_group_id:
            yield actor.record.job_id, actor.record.node.node_id, actor.resources.get("CPU", 0)
    for group in listing.ask("ListPlacementGroups", "groups", most=SCAN_MAX):
        if group.info.state != group.info.STATE_REMOVED:
            for node, bundle in zip(group.info.bundle_nodes, group.info.bundles, strict=False):
                yield group.job_id, node, bundle.resources.get("CPU", 0)
