"""Chooses the number of workers, and reserves their resources in a placement group."""

from __future__ import annotations

import contextlib
import itertools
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

import mobula
from mobula._library_api.calls import matches
from mobula._library_api.capacity import Capacity, Machine, available_resources_per_node, total
from mobula._library_api.node_demand import Need, NodeDemand, other_nodes
from mobula.air import ScalingConfig
from mobula.train import _deadline
from mobula.train._errors import TrainingFailedError
from mobula.util.placement_group import PlacementGroup, placement_group, placement_group_table, remove_placement_group

_LOOK_S = 3.0
"""How long to wait for a placement group of one size before checking the free resources again."""
_NOTHING = {"memory": 1.0}  # A bundle cannot be empty.


class Reservation(NamedTuple):
    """A placement group whose last ``size`` bundles are one for each worker."""

    group: PlacementGroup
    size: int


@dataclass(frozen=True, slots=True)
class Demand:
    """What a ScalingConfig asks for."""

    least: int
    most: int
    each: Mapping[str, float]
    strategy: str
    selectors: tuple[dict[str, str], ...] = ()  # One selector for each worker, or none at all.

    @classmethod
    def of(cls, scaling: ScalingConfig) -> Demand:
        """Checks the settings. Raises ValueError."""
        sizes = scaling.num_workers if isinstance(scaling.num_workers, tuple | list) else (scaling.num_workers,) * 2
        if len(sizes) != 2 or not all(hasattr(size, "__index__") for size in sizes) or not 1 <= sizes[0] <= sizes[1]:
            raise ValueError(
                f"num_workers must be a count of at least 1, or a pair (min, max), not {scaling.num_workers!r}"
            )
        each = scaling.worker_resources
        if not all(amount > 0 for amount in each.values()):
            raise ValueError(f"resources_per_worker cannot be negative: {scaling.resources_per_worker}")
        if scaling.use_gpu != ("GPU" in each):
            raise ValueError(
                f"use_gpu={scaling.use_gpu} contradicts resources_per_worker={scaling.resources_per_worker}"
            )
        selectors = tuple(scaling._selectors()) if scaling.label_selector else ()
        return cls(int(sizes[0]), int(sizes[1]), each or _NOTHING, scaling.placement_strategy, selectors)

    def _fit(self, nodes: Iterable[Mapping[str, float]]) -> int:
        counts = [Machine(node).room(self.each) for node in nodes]
        if self.strategy == "STRICT_PACK":
            return max(counts, default=0)
        return sum(map(bool, counts)) if self.strategy == "STRICT_SPREAD" else sum(counts)

    def _room(self, nodes: Sequence[Machine], running: int = 0) -> int:
        """Returns how many workers fit on the nodes, starting with the one after the ``running`` workers.

        The result may be too high if different selectors overlap.
        """
        most = self._fit(node.resources for node in nodes)
        left: dict[frozenset[tuple[str, str]], int] = {}
        for count, selector in enumerate(self.selectors[running : running + most]):
            if (key := frozenset(selector.items())) not in left:
                left[key] = self._fit(node.resources for node in nodes if matches(selector, node.labels))
            if not left[key]:
                return count
            left[key] -= 1
        return most

    def capacity(self) -> int:
        """Returns how many workers the nodes could hold if they did nothing else."""
        return self._room(Capacity.read().present)

    def size_beside(self, running: int) -> int:
        """Returns the size that a group should have, given that ``running`` workers already hold their resources."""
        labels = {node["NodeID"]: node["Labels"] for node in mobula.nodes()} if self.selectors else {}
        free = [Machine(resources, labels.get(node, {})) for node, resources in available_resources_per_node().items()]
        return max(self.least, min(self.most, self.capacity(), running + self._room(free, running)))

    def check(self) -> None:
        """Raises TrainingFailedError if the nodes could never hold the workers.

        The nodes that the autoscaler can add count too.
        """
        capacity = Capacity.read()
        if (room := self._room(capacity.possible)) < self.least:
            there = self._amounts(total(capacity.possible))
            raise TrainingFailedError(
                f"the training needs {self._workers()}; the cluster has {there}, with room for {room}{capacity.at_most}"
            )

    def further(self, node_ids: Sequence[str]) -> list[Need]:
        """Returns what a group needs to reach its greatest size, given the node of each of its workers."""
        if self.strategy == "STRICT_PACK":  # All workers must be on one node, so another node would not help.
            return []
        apart = other_nodes(node_ids) if self.strategy == "STRICT_SPREAD" else {}
        if self.selectors:
            return [
                Need([self.each], len(list(same)), [apart | selector])
                for selector, same in itertools.groupby(self.selectors[len(node_ids) :])
            ]
        return [Need([self.each], self.most - len(node_ids), [apart])]

    def _await_nodes(self, deadline: _deadline.Deadline) -> None:
        def must_wait(capacity: Capacity) -> bool:
            if lacking := self._room(capacity.present) < self.least <= self._room(capacity.possible):
                deadline.check(f"nodes with {self._workers()}")
            return lacking

        NodeDemand("train").wait(
            [Need([self.each] * self.least, 1, self.selectors[: self.least], self.strategy)], must_wait
        )

    def _amounts(self, resources: Mapping[str, float]) -> str:
        return " and ".join(f"{resources.get(name, 0):g} {name}" for name in self.each)

    def _workers(self) -> str:
        placed = f" ({self.strategy})" if self.strategy.startswith("STRICT") else ""
        if self.selectors:
            placed += " on nodes that match its label_selector"
        return f"{self._amounts(self.each)} for each of {self.least} workers{placed}"

    @contextlib.contextmanager
    def reserve(self, size: int) -> Iterator[Reservation]:
        """Reserves resources for ``size`` workers.

        If those are not free, it reserves them for as many workers as fit, but for at least the minimum.
        """
        deadline = _deadline.Deadline(_deadline.START, quiet_s=5)
        self._await_nodes(deadline)
        while True:
            group = placement_group(
                [dict(self.each)] * size, self.strategy, bundle_label_selector=list(self.selectors[:size])
            )
            try:
                while size == group.bundle_count:
                    if _is_placed(group):
                        yield Reservation(group, size)
                        return
                    deadline.check(f"{self._workers()}, with {self._amounts(mobula.available_resources())} free")
                    size = min(size, self.size_beside(0))
            finally:
                if mobula.is_initialized():
                    remove_placement_group(group)


def _is_placed(group: PlacementGroup) -> bool:
    """Waits up to `_LOOK_S` seconds for a placement group, and reports whether it was created.

    ``ready`` is avoided because it would start a worker, and would leave an error if the group is removed.
    """
    deadline = time.monotonic() + _LOOK_S
    while placement_group_table(group)["state"] != "CREATED":
        if time.monotonic() > deadline:
            return False
        time.sleep(0.02)
    return True
