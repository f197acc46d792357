"""Decides whether the tasks of a run reserve a CPU.

A task that waits for a CPU respects the priorities and shares of other jobs. However, actors and placement groups never
release their CPUs. If they hold all CPUs, and some of them belong to this job, a pool or a trainer would wait for its
input for ever. In that case the tasks reserve no CPU. The same applies to a run that starts while the cluster has no
CPUs. If an operator can run only on some nodes, only the CPUs of those nodes count.
"""

from __future__ import annotations

import contextlib
import copy
import time

import mobula
from mobula._library_api.capacity import Machine
from mobula._library_api.listings import StateApiException, held_cpus
from mobula.data._engine.compute import DEFAULT, Compute
from mobula.exceptions import RayError
from mobula.util.scheduling_strategies import NodeAffinitySchedulingStrategy

CHECK_S = 1.0
_CHECK_MAX_S = 16.0
"""The time between two checks doubles up to this limit, because a check may list the actors of the cluster."""


class CpuPolicy:
    """Decides whether the tasks of one run reserve a CPU. The run's pools may grow to ``pooled`` CPUs.

    The decision applies only to operators without ``num_cpus``.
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
        """Repeats the decision if a check is due. Reports whether the tasks have just stopped reserving CPUs."""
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
        for node in mobula.nodes()
        if node["Alive"]
        and required in (None, node["NodeID"])
        and Machine(node["Resources"], node["Labels"]).room(compute.needs(), selector)
    }


def _are_all_held(planned: float, compute: Compute = DEFAULT) -> bool:
    """Reports whether no CPU can become free for a task while this job keeps its CPUs.

    This includes the ``planned`` CPUs that the job has yet to reserve.
    """
    with contextlib.suppress(RayError, StateApiException, TimeoutError):  # A later check repeats the queries.
        left = _eligible_cpus(compute)
        holds_some = planned > 0 or max(left.values(), default=0) < 1
        own = mobula.get_runtime_context().get_job_id()
        for held in held_cpus():
            if held.node_id in left and held.cpus:
                left[held.node_id] -= held.cpus
                holds_some |= held.job_id == own
        return holds_some and sum(int(cpus + 1e-9) for cpus in left.values()) - planned < 1
    return False
