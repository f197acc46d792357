"""Asks the autoscaler for the nodes that a run can use."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Sequence
from typing import TYPE_CHECKING

from mobula._library_api.capacity import Capacity
from mobula._library_api.node_demand import Need, NodeDemand
from mobula.data._engine.compute import Compute
from mobula.data._engine.shares import Shares
from mobula.data.context import DataContext
from mobula.exceptions import RayError

if TYPE_CHECKING:
    from mobula.data._engine.stage import Stage

_UPDATE_S = 1.0
_BLOCKED_SHARE = 0.25
"""A stage asks for more workers if its input has waited for a worker for at least this fraction of the time."""


def _need(compute: Compute, count: int) -> Need:
    return Need([compute.needs() or {"CPU": 1}], count, [compute.selector()])


class Growth:
    """The nodes of a run.

    Attributes:
        capacity: the size of the cluster.
        present: the shares of the live nodes.
        possible: the shares if the autoscaler adds all nodes that it can.
        elastic: whether the cluster had an autoscaler when the run began.
    """

    def __init__(self, context: DataContext, operators: Sequence[tuple[str, Compute]]) -> None:
        """Waits until the cluster has nodes for the operators. Raises ValueError if it can never have them."""
        self._context = context
        self._operators = operators
        self._demand = NodeDemand("data")
        pools = [_need(compute, 1) for _, compute in operators if compute.pool and compute.needs()]
        tasks = {
            repr(need := _need(compute, 1)): need for _, compute in operators if not compute.pool and compute.needs()
        }
        self.elastic = bool(self._demand.wait([*pools, *tasks.values()], self._must_wait).groups)
        self._updated_at = time.monotonic()

    def _note(self, capacity: Capacity) -> None:
        self.capacity = capacity
        self.present = Shares(capacity.present, self._context, self._operators)
        self.possible = Shares(capacity.possible, self._context, self._operators)

    def _must_wait(self, capacity: Capacity) -> bool:
        self._note(capacity)
        if obstacle := self.possible.obstacle():
            raise ValueError(obstacle + capacity.at_most)
        for name, compute in self._operators:
            selector = compute.selector() if capacity.groups and not compute.options.get("fallback_strategy") else {}
            if selector and not any(node.room(compute.needs(), selector) for node in capacity.possible):
                raise ValueError(
                    f"{name} asks for a node with the labels {selector}, "
                    f"which the cluster does not have{capacity.at_most}"
                )
        return bool(self.present.obstacle())

    def update(self, stages: Sequence[Stage], tasks_hold_cpus: bool) -> bool:
        """Sends the demand of the stages to the autoscaler, and lets them use the nodes that have joined.

        Reports whether a stage may have more workers.
        """
        elapsed = time.monotonic() - self._updated_at
        if not self.elastic or elapsed < _UPDATE_S:
            return False
        with contextlib.suppress(RayError, TimeoutError):  # The run continues while the control plane has no leader.
            self._note(Capacity.read())
        needs = [
            self._lacking(stage, tasks_hold_cpus) for stage in stages if stage.blocked_s >= elapsed * _BLOCKED_SHARE
        ]
        self._demand.state(needs, self.capacity)
        self._updated_at = time.monotonic()
        grown = False
        for stage in stages:
            stage.blocked_s = 0.0
            # Only the gain is added, so that earlier moves of workers between stages stay in effect.
            if (gain := self.present.width(stage.compute) - stage.share_width) > 0:
                stage.share_width += gain
                stage.workers.resize(stage.workers.size_max + gain)
                grown = True
        return grown

    def _lacking(self, stage: Stage, tasks_hold_cpus: bool) -> Need:
        """Returns what a stage needs to double its workers. The amount of its input is usually not known."""
        compute = stage.compute
        size = stage.workers.size_max
        wanted = min(self.possible.width(compute), max(2 * size, compute.pool.min_size if compute.pool else 0))
        if not compute.needs() and (compute.pool or not tasks_hold_cpus):
            # The stage's workers reserve no CPUs, so the CPUs that they use count as free.
            return _need(compute, wanted)
        return _need(compute, wanted - max(size, self.present.width(compute)))

    def close(self) -> None:
        """Withdraws the demand."""
        self._demand.withdraw()
