"""One run of a plan: what it may use of the cluster, and its stages."""

from __future__ import annotations

import contextlib
import logging
import math
import sys
import time
from collections import Counter
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

import mobula
from mobula._session.process import process, session
from mobula._session.status import StatusPublisher
from mobula.data._engine.compute import Compute, TaskPoolStrategy
from mobula.data._engine.progress import INTERVAL_S, ProgressBar
from mobula.data._engine.stats import RunStats
from mobula.data._engine.task import Step
from mobula.data._engine.workers import Pool, Tasks, Workers
from mobula.data.context import DataContext
from mobula.exceptions import RayError

if TYPE_CHECKING:
    from mobula.data._engine.stage import Stage

logger = logging.getLogger("mobula.data")

_STORE_SHARE = 4
"""A run's budget is this part of the object stores."""
_BLOCK_BYTES_MIN = 256 << 10
"""Well above the 100 KiB up to which a value is kept in the node's own memory, from where it cannot move to disk."""
_PATIENCE_S = 60.0


class Run:
    """A run. It belongs to the thread that pulls from it.

    Attributes:
        cpus: how many CPUs it may keep busy.
        widest: the most tasks or actors that one of its stages has at a time.
        block_bytes: the size of blocks, such that the budget has room for four of them for each CPU.
        stages: those that have begun and not ended.
        status: publishes its figures for the dashboard.
    """

    def __init__(self, context: DataContext, operators: Sequence[tuple[str, Compute]] = ()) -> None:
        """Looks at the cluster. Raises ValueError if the operators can never run on it."""
        self._session = session()
        self._context = context
        self._began = time.monotonic()
        self._errors = 0
        self._warned = False
        self._bar = ProgressBar.on(sys.stderr) if context.enable_progress_bars else None
        self.stages: list[Stage] = []
        self._nodes: list[dict[str, float]] = [node["Resources"] for node in mobula.nodes() if node["Alive"]]
        self._total = {name: sum(node.get(name, 0) for node in self._nodes) for name in {name for node in self._nodes for name in node}}
        self._check(operators)

        limits, excluded = context.execution_options.resource_limits, context.execution_options.exclude_resources
        self._usable = dict(self._total)
        for name, limit, less in ("CPU", limits.cpu, excluded.cpu), ("GPU", limits.gpu, excluded.gpu), ("memory", limits.memory, excluded.memory):
            self._usable[name] = min(self._total.get(name, 0) - (less or 0), math.inf if limit is None else limit)
        self.cpus = max(1, int(self._usable["CPU"]))
        stores = self._session.limits.store_bytes * len(self._nodes) - (excluded.object_store_memory or 0)
        self.stats = RunStats(int(min(stores / _STORE_SHARE, limits.object_store_memory or math.inf)))
        self.status = StatusPublisher("data", self.stats.describe, rows="operators")
        fitting = max(_BLOCK_BYTES_MIN, self.stats.budget_bytes // (4 * self.cpus))
        self.block_bytes = min(fitting, int(context.target_max_block_size or fitting))

        self._operators = operators
        self.widest = max([self.cpus, *(self.width(compute) for _, compute in operators)])
        pooled = sum(compute.needs().get("CPU", 0) * self.width(compute) for _, compute in operators if compute.pool)
        # Actors, of this run or of a trainer, may hold every CPU and wait for blocks. Then tasks do without one.
        self._cpus_taken = mobula.available_resources().get("CPU", 0) - pooled < len(self._nodes)

    def _check(self, operators: Sequence[tuple[str, Compute]]) -> None:
        held: Counter[str] = Counter()
        for name, compute in sorted(operators, key=lambda operator: not operator[1].pool):
            needs = compute.needs()
            if not any(all(node.get(resource, 0) >= amount for resource, amount in needs.items()) for node in self._nodes):
                raise ValueError(f"{name} asks for {needs}, which no node of the cluster has")
            for resource, amount in needs.items():
                if held[resource] + amount > self._total[resource] + 1e-9:
                    raise ValueError(
                        f"{name} asks for {amount:g} {resource}, but actors of the same dataset hold {held[resource]:g} of the cluster's "
                        f"{self._total[resource]:g}: ask for less, or call materialize() between the operators"
                    )
            if compute.pool:
                held.update(needs)

    def width(self, compute: Compute) -> int:
        """Returns the most tasks or actors that a stage has at a time."""
        strategy, needs = compute.strategy, compute.needs()
        asked = strategy.size if isinstance(strategy, TaskPoolStrategy) else strategy.max_size
        fitting = [int(self._room(compute, resource) / amount + 1e-9) for resource, amount in needs.items()]
        limits = [*fitting, asked] if asked else fitting or [self.cpus]
        return max(1, min(limits))

    def _room(self, compute: Compute, resource: str) -> float:
        """Returns how much of a resource a stage may use. Actors keep what they have, so pools share what is left once all can run."""
        users = [other for _, other in self._operators if resource in other.needs()]
        if not compute.pool or len(users) <= 1:
            return self._usable[resource]
        task = max((other.needs()[resource] for other in users if not other.pool), default=0)
        pools = [(other.needs()[resource], other.pool) for other in users if other.pool]
        own = compute.needs()[resource]
        spare = self._usable[resource] - task - sum(amount * pool.min_size for amount, pool in pools)
        if spare >= 0:
            return own * compute.pool.min_size + spare / max(1, sum(pool.max_size != pool.min_size for _, pool in pools))
        return own + (self._usable[resource] - task - sum(amount for amount, _ in pools)) / len(pools)

    def workers(self, name: str, steps: Sequence[Step], compute: Compute) -> Workers:
        """Returns the workers of a stage."""
        width = self.width(compute)
        if compute.pool:
            if width < compute.pool.min_size:
                logger.warning("%s runs in %d actors, not %d: there is no room for more with %s", name, width, compute.pool.min_size, compute.needs())
            return Pool(steps, compute.options, compute.pool, width)
        # To name a strategy also keeps the tasks out of a placement group in which the reader runs.
        defaults = {"num_cpus": 0, "scheduling_strategy": "SPREAD"} if self._cpus_taken else {"scheduling_strategy": "DEFAULT"}
        return Tasks(steps, {"name": name, **defaults, **compute.options}, width)

    def share_bytes(self) -> int:
        """Returns how much each stage may hold."""
        return self.stats.budget_bytes // max(1, len(self.stages))

    def wait(self, waiting: Stage, also: list[Any]) -> None:
        """Waits until a task of any stage has something that its stage would take, or one of some refs is ready, and has it taken."""
        self.status.changed()
        awaited = [stream for stage in self.stages for stream in stage.awaited()] + also
        if not self._arrives(awaited) and not self._warned:
            self._warned = True
            self.erase_progress()
            free = {name: amount for name, amount in mobula.available_resources().items() if name in ("CPU", *waiting.needs)}
            message = "%s has produced no output for %.0f s: it is slow, or waits for resources (it asks for %s; free: %s)"
            logger.warning(message, waiting.stats.name, _PATIENCE_S, waiting.needs or "a CPU", free or "none")
        for stage in self.stages:
            stage.collect()

    def _arrives(self, awaited: list[Any]) -> bool:
        """Reports whether one of some refs or streams becomes ready within the run's patience, and shows the progress meanwhile."""
        if self._bar is None:
            return bool(mobula.wait(awaited, timeout=_PATIENCE_S)[0])
        for _ in range(round(_PATIENCE_S / INTERVAL_S)):
            running = {id(stage.stats) for stage in self.stages}
            self._bar.draw([stats for stats in self.stats.stages if id(stats) in running])
            if mobula.wait(awaited, timeout=INTERVAL_S)[0]:
                return True
        return False

    def erase_progress(self) -> None:
        """Removes the progress bar until the run waits again, so that the program can print."""
        if self._bar is not None:
            self._bar.erase()

    def tolerates(self, name: str, error: Exception) -> bool:
        """Counts the error of a task, and reports whether the run goes on without the rest of its rows."""
        self._errors += 1
        if 0 <= self._context.max_errored_blocks < self._errors:
            return False
        self.erase_progress()
        logger.warning("a task of %s failed, and its rows are left out: %s", name, error)
        return True

    def release(self, workers: Workers, at_once: bool) -> None:
        """Ends what workers still run. An iterator may be dropped after its session has ended, and they with it."""
        if process.session is self._session:
            with contextlib.suppress(RayError):
                workers.close(at_once)

    def close(self) -> None:
        """Ends all stages."""
        self.erase_progress()
        while self.stages:
            self.stages[-1].close()
        for stage in self.stats.stages:
            stage.held_bytes = 0
        self.stats.wall_s = time.monotonic() - self._began
        if self._context.enable_auto_log_stats:
            print(self.stats, file=sys.stderr)
