"""Divides the resources of some nodes among the operators of a run."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Sequence

from mobula._library_api.capacity import Machine, total
from mobula.data._engine.compute import Compute, TaskPoolStrategy
from mobula.data.context import DataContext


class Shares:
    """The resources of some nodes that each operator may use when the run starts.

    Attributes:
        usable: the amount of each resource that the run may use.
        cpus: how many CPUs the run may keep busy.
    """

    def __init__(
        self, nodes: Sequence[Machine], context: DataContext, operators: Sequence[tuple[str, Compute]]
    ) -> None:
        self._nodes = nodes
        self._operators = operators
        self._total = total(nodes)
        limits = context.execution_options.resource_limits
        excluded = context.execution_options.exclude_resources
        self.usable = dict(self._total)
        for name, limit, less in (
            ("CPU", limits.cpu, excluded.cpu),
            ("GPU", limits.gpu, excluded.gpu),
            ("memory", limits.memory, excluded.memory),
        ):
            self.usable[name] = min(self._total.get(name, 0) - (less or 0), math.inf if limit is None else limit)
        self.cpus = max(1, int(self.usable["CPU"]))

    def obstacle(self) -> str:
        """Says why the operators cannot run on the nodes, or returns an empty string."""
        held: Counter[str] = Counter()
        for name, compute in sorted(self._operators, key=lambda operator: not operator[1].pool):
            needs = compute.needs()
            if not any(node.room(needs) for node in self._nodes):
                return f"{name} asks for {needs}, which no node of the cluster has"
            for resource, amount in needs.items():
                if held[resource] + amount > self._total[resource] + 1e-9:
                    return (
                        f"{name} asks for {amount:g} {resource}, but actors of the same dataset hold "
                        f"{held[resource]:g} of the cluster's "
                        f"{self._total[resource]:g}: ask for less, or call materialize() between the operators"
                    )
            if compute.pool:
                held.update(needs)
        return ""

    def width(self, compute: Compute) -> int:
        """Returns the most tasks or actors that a stage has at a time."""
        strategy = compute.strategy
        needs = compute.needs()
        asked = strategy.size if isinstance(strategy, TaskPoolStrategy) else strategy.max_size
        fitting = [int(self._room(compute, resource) / amount + 1e-9) for resource, amount in needs.items()]
        limits = [*fitting, asked] if asked else fitting or [self.cpus]
        return max(1, min(limits))

    def _room(self, compute: Compute, resource: str) -> float:
        """Returns how much of a resource a stage may use.

        Actors never release their resources. The pools therefore share only the amount that remains after every
        operator has enough to run.
        """
        users = [other for _, other in self._operators if resource in other.needs()]
        if not compute.pool or len(users) <= 1:
            return self.usable.get(resource, 0)
        task = max((other.needs()[resource] for other in users if not other.pool), default=0)
        pools = [(other.needs()[resource], other.pool) for other in users if other.pool]
        own = compute.needs()[resource]
        spare = self.usable.get(resource, 0) - task - sum(amount * pool.min_size for amount, pool in pools)
        if spare >= 0:
            return own * compute.pool.min_size + spare / max(
                1, sum(pool.max_size != pool.min_size for _, pool in pools)
            )
        return own + (self.usable.get(resource, 0) - task - sum(amount for amount, _ in pools)) / len(pools)
