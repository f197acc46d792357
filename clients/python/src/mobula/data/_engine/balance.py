"""Moves resources from pools that do not use them to the slowest stage of a run.

At the start, pools that may grow get equal shares (shares.py). While the reader waits, the run measures how many
workers of each stage are busy. A stage whose workers are all busy gets what is free, and what other pools can spare.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING
from weakref import WeakKeyDictionary

from mobula.data._engine.compute import Compute
from mobula.data._engine.shares import Shares

if TYPE_CHECKING:
    from mobula.data._engine.stage import Stage

_WINDOW_S = 2.0
"""How long the run measures before it moves anything.

It doubles whenever a move is reversed, because a new actor may have to load a model.
"""
_SATURATED = 0.9
_HEADROOM = 1.25
"""A pool keeps this multiple of the number of its busy actors. Its load rises when the slowest stage gets faster."""


@dataclass(frozen=True, slots=True)
class Load:
    """A stage with ``size`` workers, of which ``busy`` were busy on average. Each worker ``needs`` some resources."""

    needs: Mapping[str, float]
    size: int
    least: int
    most: float
    busy: float


def rebalanced(loads: Sequence[Load], usable: Mapping[str, float]) -> list[int]:
    """Returns the new sizes of stages that share some resources. At most one stage grows, to at most twice its size."""
    sizes = [load.size for load in loads]
    saturated = [at for at, load in enumerate(loads) if load.size < load.most and load.busy >= _SATURATED * load.size]
    for at in sorted(saturated, key=lambda at: -loads[at].busy / loads[at].size):
        if (grown := _grown(loads, at, usable)) != sizes:
            return grown
    return sizes


def _grown(loads: Sequence[Load], slowest: int, usable: Mapping[str, float]) -> list[int]:
    """Returns the sizes after the stage ``slowest`` has grown.

    Workers are added one at a time, so that another stage loses a worker only if the freed resources are used.
    """
    sizes = [load.size for load in loads]
    kept = [max(load.least, math.ceil(load.busy * _HEADROOM)) for load in loads]
    while sizes[slowest] < min(loads[slowest].most, 2 * loads[slowest].size):
        tried = sizes.copy()
        tried[slowest] += 1
        for resource in loads[slowest].needs:
            amounts = [load.needs.get(resource, 0) for load in loads]
            while sum(size * each for size, each in zip(tried, amounts, strict=True)) > usable.get(resource, 0) + 1e-9:
                spare = {at: tried[at] - kept[at] for at in range(len(loads)) if at != slowest and amounts[at]}
                if max(spare.values(), default=0) <= 0:
                    return sizes
                tried[max(spare, key=spare.__getitem__)] -= 1
        sizes = tried
    return sizes


class Balancer:
    """The measurements of one run."""

    def __init__(self, operators: Sequence[tuple[str, Compute]]) -> None:
        self._operators = [compute for _, compute in operators]
        self._unstarted = [compute for compute in self._operators if compute.pool and compute.needs()]
        self.is_active = bool(self._unstarted)
        self._window_s = _WINDOW_S
        self._waited_s = 0.0
        # The keys are weak, because a stage may hold a large model.
        self._busy_s: WeakKeyDictionary[Stage, float] = WeakKeyDictionary()
        # Whether the latest resize made each pool larger. The key is the id of the pool's Compute.
        self._has_grown: dict[int, bool] = {}

    def pool_started(self, compute: Compute) -> None:
        """Records that a pool has started, so its share no longer needs to be kept free."""
        if compute in self._unstarted:
            self._unstarted.remove(compute)

    def update(self, busy: Mapping[Stage, int], waited_s: float, shares: Shares) -> bool:
        """Records how many workers of each stage were busy during a wait. Reports whether a pool was resized."""
        stages = list(busy)
        for stage, count in busy.items():
            self._busy_s[stage] = self._busy_s.get(stage, 0) + count * waited_s
        self._waited_s += waited_s
        if self._waited_s < self._window_s:
            return False
        usable = self._usable(stages, shares)
        pools = {stage: self._pool_load(stage) for stage in stages if stage.compute.pool and stage.needs}
        tasks = [
            self._task_load(stage, list(pools.values()), usable)
            for stage in stages
            if not stage.compute.pool and _task_needs(stage)
        ]
        self._busy_s.clear()
        self._waited_s = 0.0
        # Only pools are resized. Tasks use the resources that the pools leave free.
        sizes = zip(pools, rebalanced([*pools.values(), *tasks], usable), strict=False)
        changed = {stage: size for stage, size in sizes if size != stage.workers.size_max}
        moves = {id(stage.compute): size > stage.workers.size_max for stage, size in changed.items()}
        if any(self._has_grown.get(pool, grows) != grows for pool, grows in moves.items()):
            self._window_s *= 2
        self._has_grown |= moves
        for stage, size in changed.items():
            stage.workers.resize(size)
        return bool(changed)

    def _usable(self, stages: Sequence[Stage], shares: Shares) -> dict[str, float]:
        """Returns the resources for the running stages, after setting aside enough for the stages that start later."""
        running = [stage.compute for stage in stages]
        later: Counter[str] = Counter()
        for compute in self._operators:
            if not compute.pool and compute not in running:
                later |= Counter(compute.needs())
        for compute in self._unstarted:
            later.update({name: amount * shares.width(compute) for name, amount in compute.needs().items()})
        return {name: amount - later[name] for name, amount in shares.usable.items()}

    def _pool_load(self, stage: Stage) -> Load:
        pool, size = stage.compute.pool, stage.workers.size_max
        assert pool is not None
        busy = self._busy_s[stage] / self._waited_s
        if stage.workers.is_starting():  # The measurement does not show what its new actors will do.
            return Load(stage.needs, size, size, size, busy)
        return Load(stage.needs, size, pool.min_size, pool.max_size or math.inf, busy)

    def _task_load(self, stage: Stage, pools: Sequence[Load], usable: Mapping[str, float]) -> Load:
        """Returns the load of a stage that runs in tasks. A task counts as busy while it waits for its resources."""
        needs = _task_needs(stage)
        busy = self._busy_s[stage] / self._waited_s
        fitting = min(
            int((usable.get(name, 0) - sum(pool.size * pool.needs.get(name, 0) for pool in pools)) / amount + 1e-9)
            for name, amount in needs.items()
        )
        return Load(needs, max(1, min(fitting, math.ceil(busy))), 1, round(busy), busy)


def _task_needs(stage: Stage) -> dict[str, float]:
    reserves = stage.cpu_policy.reserves and "num_cpus" not in stage.compute.options
    return {"CPU": 1, **stage.needs} if reserves else stage.needs
