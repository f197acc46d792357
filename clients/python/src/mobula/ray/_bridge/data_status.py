"""Shows the runs of Ray's Data on the dashboard, and names their tasks and actors after their operators."""

from __future__ import annotations

import contextlib
import functools
import time
from typing import Any

import mobula
from mobula._calls.call import fitting_name
from mobula._library_api.status import data as data_status
from mobula._library_api.status.data import ESTIMATED_SHARE_MAX, StageStatus
from mobula._library_api.status.publisher import StatusPublisher

_FETCH_S = 1.0


def add_callback(module: Any) -> None:
    """Lets each executor publish its run."""
    execute = module.StreamingExecutor.execute

    @functools.wraps(execute)
    def execute_and_publish(
        self: Any, dag: Any, initial_stats: Any = None, callbacks: list[Any] | None = None, *args: Any, **kwargs: Any
    ) -> Any:
        return execute(self, dag, initial_stats, [*(callbacks or ()), _Callback()], *args, **kwargs)

    module.StreamingExecutor.execute = execute_and_publish


def name_tasks(module: Any) -> None:
    """Names the tasks of a map operator after the operator."""
    module.cached_remote_fn = functools.partial(_map_task, module.cached_remote_fn)


def _map_task(define: Any, *args: Any, **options: Any) -> _MapTask:
    return _MapTask(define(*args, **options))


class _MapTask:
    """The function that all map operators share. Each call has its operator's name as an option."""

    def __init__(self, function: Any) -> None:
        self._function = function

    def options(self, *, name: str | None = None, **options: Any) -> Any:
        copy = self._function.options(**options)
        copy._function_name = fitting_name(name or copy._function_name)
        return copy


def name_actors(module: Any) -> None:
    """Removes Ray's module from the name of a pool's class, which already contains the operator's name."""
    module.ActorPoolMapOperator._actor_cls = property(lambda self: vars(self)["_actor_cls"], _set_actor_class)


def _set_actor_class(operator: Any, actor_class: Any) -> None:
    vars(operator)["_actor_cls"] = actor_class
    with contextlib.suppress(AttributeError):  # It is None until the operator starts.
        actor_class._class_name = fitting_name(actor_class.__name__)


def name_other_tasks(module: Any) -> None:
    """Removes Ray's modules from the names of the tasks that sample, shuffle and split blocks."""
    define = module.cached_remote_fn

    @functools.wraps(define)
    def define_with_short_name(fn: Any, **options: Any) -> Any:
        function = define(fn, **options)
        with contextlib.suppress(AttributeError):
            function._function_name = fitting_name(fn.__qualname__.lstrip("_").replace("TaskSpec.", ": "))
        return function

    module.cached_remote_fn = define_with_short_name


def name_shuffle_tasks(module: Any) -> None:
    """Names the two tasks of Ray's newer shuffle."""
    module._shuffle_map_task._function_name = "Shuffle: map"
    module._shuffle_reduce_task._function_name = "Shuffle: reduce"


class _WrittenRows:
    """Counts the rows of a write. Each of its tasks gives one row, which has that number."""

    def __init__(self, metrics: Any) -> None:
        self._rows = 0
        self._unread: list[Any] = []
        self._on_output, metrics.on_task_output_generated = metrics.on_task_output_generated, self._note

    def _note(self, task_index: int, output: Any) -> None:
        self._unread += output.block_refs
        self._on_output(task_index, output)

    def count(self) -> int:
        while self._unread:
            with contextlib.suppress(Exception):  # The run itself reports a lost block.
                self._rows += int(mobula.get(self._unread.pop(), timeout=_FETCH_S)["num_rows"].sum())
        return self._rows


class _Operator:
    """Reads the figures of one of Ray's operators, whose totals are estimates from its finished tasks."""

    def __init__(self, operator: Any) -> None:
        self._operator = operator
        self._pace = data_status.Pace()
        self._written = _WrittenRows(operator.metrics) if operator.name.rpartition("->")[2] == "Write" else None
        self._began_at: float | None = None
        self._done_at: float | None = None

    def note_times(self) -> None:
        metrics = self._operator.metrics
        if self._began_at is None and (metrics.num_tasks_submitted or metrics.num_inputs_received):
            self._began_at = time.monotonic()
        if self._done_at is None and self._operator.has_completed():
            self._done_at = time.monotonic()

    def status(self, is_running: bool) -> StageStatus:
        operator = self._operator
        metrics = self._operator.metrics
        now = self._done_at or time.monotonic()
        given = max(metrics.rows_task_outputs_generated, metrics.row_outputs_taken)
        rows = self._written.count() if self._written else given
        elapsed_s = now - (self._began_at or now)
        running = operator.num_active_tasks() if is_running else 0
        rate = rows / elapsed_s if rows and elapsed_s > 0.001 else None
        status = StageStatus(
            operator.name, rows, metrics.bytes_outputs_taken, metrics.block_outputs_taken, running, rate
        )
        if self._done_at is not None:
            return status._replace(total_rows=rows, share=1.0, done=True)
        if not given or (total := operator.num_output_rows_total() or 0) < given:
            return status
        share = min(given / total, ESTIMATED_SHARE_MAX)
        left_s = self._pace.remaining_s(share, elapsed_s) if is_running else None
        return status._replace(total_rows=round(rows * total / given), share=share, estimated=True, remaining_s=left_s)


class _Callback:
    """An ExecutionCallback of Ray.

    It never fails the run, and does not keep the executor, whose finalizer stops the run.
    """

    def __init__(self) -> None:
        self._operators: list[_Operator] = []
        self._began_at = time.monotonic()
        self._is_running = True
        self._status = StatusPublisher("data", self._describe, rows="operators")

    def before_execution_starts(self, executor: Any) -> None:
        with contextlib.suppress(Exception):
            self._operators = [_Operator(operator) for operator in executor._topology if operator.input_dependencies]

    def on_execution_step(self, executor: Any) -> None:
        with contextlib.suppress(Exception):
            for operator in self._operators:
                operator.note_times()
        self._status.poll()

    def after_execution_succeeds(self, executor: Any) -> None:
        self._finish(None)

    def after_execution_fails(self, executor: Any, error: Exception) -> None:
        self._finish(error)

    def _finish(self, error: Exception | None) -> None:
        self._is_running = False
        self._status.finish(error)
        self._operators = []

    def _describe(self) -> dict[str, object]:
        stages = [operator.status(self._is_running) for operator in self._operators]
        return data_status.describe(None, stages, stages[-1] if stages else None, time.monotonic() - self._began_at)
