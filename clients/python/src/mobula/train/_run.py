"""The driver's side of a training run. It starts groups of workers until one of them finishes the function."""

from __future__ import annotations

import contextlib
import itertools
import time
from collections.abc import Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol

import mobula
from mobula._library_api.capacity import Capacity
from mobula._library_api.display import in_notebook
from mobula._library_api.display_names import training_name
from mobula._library_api.node_demand import NodeDemand
from mobula._library_api.signatures import read_signature
from mobula._library_api.status.training import TrainingStatus
from mobula.air import Checkpoint, Context
from mobula.air._default_callbacks import from_variable
from mobula.air._location import Location
from mobula.air._metrics import Metrics, flatten, number
from mobula.air._replace import Gather
from mobula.train import _store
from mobula.train._backend import BackendConfig
from mobula.train._callbacks import RunContext, UserCallback
from mobula.train._deadline import say
from mobula.train._errors import TrainingFailedError, WorkerGroupError
from mobula.train._group import WorkerGroup, gather
from mobula.train._report_table import ReportTable
from mobula.train._reservation import Demand, Reservation
from mobula.train._session import Event, Report
from mobula.util.writable_copy import WritableCopy

if TYPE_CHECKING:
    from mobula.train._trainer import DataParallelTrainer


class Record(Protocol):
    """Where reports go: the directory of a run, or a trial of Tune."""

    def resume(self) -> Checkpoint | None:
        """Returns the checkpoint from which a new group resumes."""
        ...

    def add(self, metrics: Metrics, gather: Gather | None, name: str | None) -> tuple[Metrics, Checkpoint | None]:
        """Records a report, and calls ``gather`` to collect the checkpoint files of all ranks.

        Returns the recorded metrics and the stored checkpoint.
        """
        ...


def _call(function: Callable[..., object], config: Metrics | None, backend: BackendConfig) -> object:
    with backend.train_func_context():
        return function({} if config is None else config) if read_signature(function).parameters else function()


class Run:
    """One call of ``fit``. In a Tune trial, ``held`` has the resources that the trial has reserved for the workers."""

    def __init__(
        self,
        trainer: DataParallelTrainer,
        demand: Demand,
        record: Record,
        context: Context,
        held: Reservation | None = None,
    ) -> None:
        self._trainer = trainer
        self._config = trainer.run_config
        self._demand = demand
        self._record = record
        self._context = context
        self._held = held
        self._callbacks = [callback for callback in self._config.callbacks or () if isinstance(callback, UserCallback)]
        self._callbacks += from_variable("RAY_TRAIN_CALLBACKS", UserCallback)
        self._told = RunContext(self._config, trainer.scaling_config, trainer.train_loop_config)
        self._function = mobula.put(
            WritableCopy(
                partial(_call, trainer.train_loop_per_worker, trainer.train_loop_config, trainer.backend_config)
            )
        )
        self._size = demand.size_beside(0)
        self._looked = 0.0  # When the group last checked for free resources.
        self._nodes = NodeDemand("train")
        self._returned: object = None
        self._name = training_name(trainer)
        self._status = TrainingStatus(
            context.trial_name, context._storage.path if context._storage else context.trial_dir, self._size
        )
        self._status.note_settings(self._config, trainer.train_loop_config)
        self._table = ReportTable(self._name) if in_notebook() and self._config.verbose != 0 else None

    def complete(self) -> object:
        """Trains to the end, and returns what the function returned on rank 0."""
        with self._status.publisher, contextlib.closing(self._table) if self._table else contextlib.nullcontext():
            return self._complete()

    def _complete(self) -> object:
        allowed = self._config.failure_config.max_failures
        while True:
            try:
                if self._attempt():
                    self._status.note_end()
                    return self._returned
                self._say(f"there is room for {self._size} workers: the group restarts")
            except WorkerGroupError as error:
                for callback in self._callbacks:
                    callback.after_exception(self._told, error.worker_failures)
                self._status.note_failure()
                if 0 <= allowed < self._status.failures:
                    raise
                say(f"failure {self._status.failures}: {str(error).splitlines()[0]}")
                self._size = self._demand.size_beside(self._size)

    def _say(self, text: str) -> None:
        if self._config.verbose != 0:
            say(text)

    def _attempt(self) -> bool:
        """Runs one group.

        Reports whether the training has finished. The result is false if the group stopped so that a larger one can
        start.
        """
        self._status.publisher.changed()
        trainer = self._trainer
        checkpoint = self._record.resume() or trainer.resume_from_checkpoint
        if checkpoint:
            self._say(f"resuming from {checkpoint.path}")
        with contextlib.ExitStack() as stack:
            reservation = self._held or stack.enter_context(self._demand.reserve(self._size))
            self._size = reservation.size
            self._looked = time.monotonic()
            starting = WorkerGroup._start(
                self._name, reservation, trainer.backend_config, self._context, self._config.worker_runtime_env
            )
            group = stack.enter_context(starting)
            self._status.note_workers(group.workers)
            shards = trainer.dataset_config.shards(trainer.datasets, self._size, group.workers, group.node_ids)
            events = gather(
                [
                    worker.begin.remote(self._function, checkpoint, own)
                    for worker, own in zip(group.workers, shards, strict=True)
                ],
                health=group._health,
            )
            further = self._demand.further(group.node_ids) if self._size < self._demand.most else []
            answer: object
            while (kind := _common_kind(events)) != "the end":
                if kind == "report":
                    row, answer = self._report(group, [event.value for event in events])
                    if self._should_stop(row):
                        return True
                    # A training without checkpoints never grows, so it asks for no further nodes.
                    if answer and further:
                        stack.enter_context(self._nodes.renewed())
                        self._nodes.state(further, Capacity.read())
                        further = []
                    if answer and self._grow():
                        return False
                else:
                    answer = [event.value for event in events] if kind == "all_gather" else events[0].value
                events = gather(
                    [
                        worker.advance.remote(None if answer is None else WritableCopy(answer))
                        for worker in group.workers
                    ],
                    health=group._health,
                )
            self._returned = events[0].value
            group.finish()
            return True

    def _report(self, group: WorkerGroup, reports: list[Report]) -> tuple[Metrics, Checkpoint | None]:
        sources = {rank: report.directory for rank, report in enumerate(reports) if report.directory}
        name = next((report.name for report in reports if report.name), None)
        row, checkpoint = self._record.add(
            reports[0].metrics, partial(_gather_files, group, sources) if sources else None, name
        )
        self._status.note_report(
            reports[0].metrics, checkpoint.path if checkpoint else None, row.get("training_iteration")
        )
        if self._table is not None:
            self._table.add(self._status.reports, reports[0].metrics)
        for callback in self._callbacks:
            callback.after_report(self._told, [report.metrics for report in reports], checkpoint)
        return row, checkpoint

    def _should_stop(self, row: Metrics) -> bool:
        stop: Any = self._config.stop
        if isinstance(stop, Mapping):
            return any(
                (value := number(row, name)) is not None and value >= bound for name, bound in flatten(stop).items()
            )
        return bool(stop and (stop(self._context.experiment_name, row) or getattr(stop, "stop_all", bool)()))

    def _grow(self) -> bool:
        """Chooses a larger size if there is room, and reports whether it did.

        It is called just after a checkpoint, when a restart loses no work.
        """
        if (
            self._size >= self._demand.most
            or time.monotonic() - self._looked < self._trainer.scaling_config.elastic_resize_monitor_interval_s
        ):
            return False
        before = self._size
        self._looked = time.monotonic()
        self._size = max(before, self._demand.size_beside(before))
        return self._size > before


def _gather_files(group: WorkerGroup, sources: dict[int, Location], target: Location) -> None:
    """Makes each rank copy its checkpoint into the target.

    If several ranks have a file with the same name, only the lowest rank's file is copied.
    """
    ranks = list(sources)
    listed = gather(
        [group.execute_single_async(rank, _store.files_of, sources[rank], target) for rank in ranks[:-1]], ranks[:-1]
    )
    taken = itertools.accumulate(listed, frozenset.union, initial=frozenset[str]())
    gather(
        [
            group.execute_single_async(rank, _store.contribute, sources[rank], target, skip)
            for rank, skip in zip(ranks, taken, strict=True)
        ],
        ranks,
    )


def _common_kind(events: list[Event]) -> str:
    ranks: dict[str, list[int]] = {}
    for rank, event in enumerate(events):
        ranks.setdefault(event.kind, []).append(rank)
    if len(ranks) > 1:
        where = ", ".join(f"ranks {these} came to {kind}" for kind, these in ranks.items())
        raise TrainingFailedError(
            f"{where}: every rank must call report and the collectives equally often, and in the same order"
        )
    return events[0].kind
