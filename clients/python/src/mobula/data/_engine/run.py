"""One run of a plan, with its stages and its share of the cluster."""

from __future__ import annotations

import contextlib
import hashlib
import logging
import math
import sys
import time
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import chain
from typing import TYPE_CHECKING, Any

import mobula
from mobula._library_api.runtime import process, session, successor
from mobula.data._engine.bad_rows import BadRows
from mobula.data._engine.balance import Balancer
from mobula.data._engine.callbacks import Callbacks
from mobula.data._engine.compute import Compute
from mobula.data._engine.cpus import CHECK_S, CpuPolicy
from mobula.data._engine.growth import Growth
from mobula.data._engine.speculation import BLOCKS_MAX, FULL_BLOCKS_MAX, extra_attempts
from mobula.data._engine.stats import RunStats
from mobula.data._engine.task import Step, refusing_pickles
from mobula.data._engine.workers import Pool, SpeculativeTasks, Tasks, Workers
from mobula.data._errors import StreamError, TooManyErroredRowsError
from mobula.data._progress.monitor import Monitor
from mobula.data.context import DataContext
from mobula.exceptions import RayError

if TYPE_CHECKING:
    from mobula.data._engine.stage import Stage

logger = logging.getLogger("mobula.data")

_STORE_SHARE = 4  # limits.md: dataStoreDivisor
"""A run's budget is the total size of the object stores divided by this number."""
_BLOCK_BYTES_MIN = 256 << 10
"""This is well above 100 KiB. Values up to that size are kept in the node's own memory, and cannot spill to disk."""
_PATIENCE_S = 60.0
_ELASTIC_INTERVAL_S = 0.2
_PLANNED_WIDTH_MAX = 64
"""Input is divided for at most this many workers on nodes that have yet to join.

Without this limit, a small dataset would get tiny blocks.
"""


@dataclass(slots=True)
class Epoch:
    """An epoch that must repeat its random numbers after a restart. ``draws`` counts the seeds that it has given."""

    number: int
    seed: str
    draws: int = 0

    def new_seed(self) -> int:
        """Returns the seed for the next operator that has none."""
        self.draws += 1
        return int.from_bytes(hashlib.sha256(f"{self.seed} {self.number} {self.draws}".encode()).digest()[:16])


class Run:
    """One run of a plan. It belongs to the thread that reads its output.

    Attributes:
        cpus: how many CPUs it may keep busy.
        widest: the most tasks or actors that one of its stages is expected to have at a time.
        block_bytes: the size of blocks, such that the budget has room for four of them for each CPU.
        stages: the stages that have begun and not ended.
        bad_rows: counts the rows that have failed and are left out.
        epoch: decides the seeds, if the run is a pass of an iterator whose position can be saved.
        progress: publishes and shows its figures.
        allows_pickles: whether values that fit no type of Arrow may be pickled.
        enforces_schemas: whether the stages with functions compare the schemas of their blocks.
        has_arrow_frames: whether functions get DataFrames with Arrow's types.
        flushes: whether slow tasks give their rows before they fill a block (flushing.py).
    """

    def __init__(self, context: DataContext, operators: Sequence[tuple[str, Compute]] = ()) -> None:
        """Waits until the cluster has nodes for the operators. Raises ValueError if it can never have them."""
        self._session = session()
        self._context = context
        self._series = context._series
        self._began = time.monotonic()
        self._errors = 0
        self._warned = False
        self.flushes = False
        self.allows_pickles = context.enable_fallback_to_arrow_object_ext_type in (None, True)
        self.enforces_schemas = context.enforce_schemas
        self.has_arrow_frames = context.enable_arrow_backed_pandas_conversion
        # A run without operators only stores the program's values.
        self._callbacks = Callbacks(context) if operators else None
        self._tell("before_execution_starts")
        self.stages: list[Stage] = []
        self.epoch = None if context._epoch is None else Epoch(*context._epoch)
        self.bad_rows = BadRows(context.max_errored_rows, operators)
        self._balancer = Balancer(operators)
        try:
            self._growth = growth = Growth(context, operators)
        except Exception as error:
            self._tell("after_execution_fails", error)
            raise
        self.cpus = growth.present.cpus
        self.stats = RunStats(self._budget_bytes())
        self.progress = Monitor(context.enable_progress_bars, is_published=self._series is None)
        fitting = max(_BLOCK_BYTES_MIN, self.stats.budget_bytes // (4 * self.cpus))
        self.block_bytes = min(fitting, int(context.target_max_block_size or fitting))

        self.widest = max(
            [
                self.cpus,
                min(growth.possible.cpus, _PLANNED_WIDTH_MAX),
                *(self.width(compute) for _, compute in operators),
            ]
        )
        pooled = sum(
            compute.needs().get("CPU", 0) * growth.possible.width(compute) for _, compute in operators if compute.pool
        )
        self._cpu_policy = CpuPolicy(pooled, has_cpus=any(node.room({"CPU": 1}) for node in growth.capacity.present))

    def _tell(self, event: str, *args: object) -> None:
        if self._callbacks is not None:
            self._callbacks.tell(event, *args)

    def note_step(self) -> None:
        """Tells the callbacks that a stage looks for the output of its tasks."""
        self._tell("on_execution_step")

    def _budget_bytes(self) -> int:
        options = self._context.execution_options
        stores = self._session.limits.store_bytes * len(self._growth.capacity.present) - (
            options.exclude_resources.object_store_memory or 0
        )
        return int(min(stores / _STORE_SHARE, options.resource_limits.object_store_memory or math.inf))

    def width(self, compute: Compute) -> int:
        """Returns the most tasks or actors that a stage is expected to have at a time."""
        return max(self._growth.present.width(compute), min(self._growth.possible.width(compute), _PLANNED_WIDTH_MAX))

    def workers(self, name: str, steps: Sequence[Step], compute: Compute, cpus: CpuPolicy) -> Workers:
        """Returns the workers of a stage."""
        width = self._growth.present.width(compute)
        most = self._growth.possible.width(compute)
        planned, steps = steps, self.bad_rows.steps(steps)
        steps = steps if self.allows_pickles else list(map(refusing_pickles, steps))
        if compute.pool:
            self._balancer.pool_started(compute)
            if self._series is not None and (kept := self._series.reuse(planned, width)) is not None:
                return kept
            if most < compute.pool.min_size:
                self._warn(
                    "%s runs in %d actors, not %d: there is no room for more with %s",
                    name,
                    most,
                    compute.pool.min_size,
                    compute.needs(),
                )
            deaths_max = self._context.max_consecutive_actor_init_deaths
            pool = Pool(name, steps, compute.options, compute.pool, width, deaths_max)
            if self._series is not None:
                self._series.add(planned, width, pool)
            return pool
        if attempts := extra_attempts(self._context.speculative_attempts, steps, compute):
            return SpeculativeTasks(name, steps, compute.options, width, cpus, attempts)
        return Tasks(name, steps, compute.options, width, cpus)

    def cpu_policy(self, compute: Compute) -> CpuPolicy:
        """Returns the policy that decides whether the tasks of a new stage reserve a CPU."""
        return self._cpu_policy.for_stage(compute)

    def share_bytes(self) -> int:
        """Returns how many bytes each stage may hold."""
        return self.stats.budget_bytes // max(1, len(self.stages))

    def wait(self, waiting: Stage, blocked: bool) -> None:
        """Waits until a task of any stage has output that its stage can take, and then lets the stages collect it.

        ``blocked`` means that the waiting stage has input for which no worker is free. In that case the wait also ends
        when the stage gets another worker.
        """
        streams = {stage: stage.awaited() for stage in self.stages}
        awaited = [*chain.from_iterable(streams.values()), *(waiting.workers.awaited() if blocked else [])]
        busy = {stage: stage.workers.busy(set(each)) for stage, each in streams.items() if self._balancer.is_active}
        if not self._arrives(awaited, busy, waiting if blocked else None) and not self._warned:
            self._warned = True
            free = {
                name: amount for name, amount in mobula.available_resources().items() if name in ("CPU", *waiting.needs)
            }
            message = (
                "%s has produced no output for %.0f s: it is slow, or waits for resources (it asks for %s; free: %s)"
            )
            self._warn(message, waiting.stats.name, _PATIENCE_S, waiting.needs or "a CPU", free or "none")
        for stage in self.stages:
            stage.collect()

    def _arrives(self, awaited: list[Any], busy: dict[Stage, int], blocked: Stage | None) -> bool:
        """Reports whether a ref or a stream becomes ready, or the stages change, within `_PATIENCE_S` seconds."""
        interval_s = _ELASTIC_INTERVAL_S if self._growth.elastic else CHECK_S
        for _ in range(round(_PATIENCE_S / interval_s)):
            began = time.monotonic()
            ready = mobula.wait(awaited, timeout=interval_s)[0]
            waited_s = time.monotonic() - began
            if blocked is not None:
                blocked.blocked_s += waited_s
            if busy and self._balancer.update(busy, waited_s, self._growth.present):
                return True
            policies = {self._cpu_policy, *(stage.cpu_policy for stage in self.stages)}
            if changed := [policy for policy in policies if policy.update(is_stalled=not ready)]:
                for stage in self.stages:
                    if stage.cpu_policy in changed:
                        stage.restart_queued()
                return True
            if self._growth.update(self.stages, tasks_hold_cpus=self._cpu_policy.reserves):
                self.stats.budget_bytes = self._budget_bytes()
                return True
            if ready:
                return True
        return False

    def _warn(self, message: str, *args: object) -> None:
        with self.progress.paused():
            logger.warning(message, *args)

    def warn_of_large_output(self, name: str) -> None:
        """Says that a task of a stage gives too much output to have extra attempts."""
        self._warn(
            "a task of %s gives more than %d blocks or %.1f MiB, so it runs again without speculative attempts: "
            "divide its input into more blocks, or raise DataContext.target_max_block_size",
            name,
            BLOCKS_MAX,
            FULL_BLOCKS_MAX * self.block_bytes / (1 << 20),
        )

    @property
    def may_tolerate_errors(self) -> bool:
        """Whether the run may continue after a task has raised an exception."""
        return self._context.max_errored_blocks != 0

    def tolerates(self, name: str, error: Exception) -> bool:
        """Counts the error of a task, and reports whether the run continues without the task's remaining rows."""
        if isinstance(error, TooManyErroredRowsError | StreamError):
            return False
        self._errors += 1
        if 0 <= self._context.max_errored_blocks < self._errors:
            return False
        self._warn("a task of %s failed, and its rows are left out: %s", name, error)
        return True

    def release(self, workers: Workers, at_once: bool) -> None:
        """Stops the workers, unless a stream keeps them for its next batch.

        It does nothing if the session has ended, because the workers ended with it. An iterator may be dropped that
        late.
        """
        if self._series is not None and self._series.take_back(workers, has_failed=at_once):
            return
        if process.session is successor(self._session):
            with contextlib.suppress(RayError):
                workers.close(at_once)

    def close(self, error: BaseException | None = None) -> None:
        """Ends all stages. ``error`` is why the run has failed."""
        if error is not None:
            self.progress.fail()
        try:
            while self.stages:
                self.stages[-1].close()
        finally:
            self.progress.close(error)
        self._growth.close()
        for stage in self.stats.stages:
            stage.held_bytes = 0
        self.stats.errored_rows = self.bad_rows.count
        self.stats.errored_tasks = self._errors
        self.stats.wall_s = time.monotonic() - self._began
        if self._series is not None:
            self._series.note(self.stats)
        if self._context.enable_auto_log_stats:
            print(self.stats, file=sys.stderr)
        if error is None:
            self._tell("after_execution_succeeds")
        else:
            self._tell("after_execution_fails", error)
