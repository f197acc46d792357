"""A stage runs the tasks that apply the same steps, and holds their blocks until the reader takes them."""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, Generic, TypeVar

import mobula
from mobula.data._engine.bad_rows import BadRow
from mobula.data._engine.compute import DEFAULT, Compute
from mobula.data._engine.deaths import DEATHS, Deaths
from mobula.data._engine.flushing import WAIT_S
from mobula.data._engine.parts import Part, Work
from mobula.data._engine.position import Position
from mobula.data._engine.run import Run
from mobula.data._engine.schemas import SchemaCheck
from mobula.data._engine.speculation import Manifest
from mobula.data._engine.stats import StageStats
from mobula.data._engine.stream import Label, Receiver
from mobula.data._engine.task import Step, TaskContext, choose
from mobula.data._engine.workers import SpeculativeTasks, Stream, is_ready
from mobula.data._progress.meter import Count
from mobula.data._progress.reports import Channel
from mobula.data._progress.tracker import NO_FORECAST, Forecast
from mobula.exceptions import ActorDiedError, ActorUnavailableError, RayTaskError, TimeLimitExceededError

T = TypeVar("T")

_AHEAD_OF_READER = 1.5
_AHEAD_OF_STRAGGLER = 32
"""The most tasks that a stage keeps, as a multiple of the number that can run at once.

`_AHEAD_OF_READER` applies while the first task has a block for the reader. `_AHEAD_OF_STRAGGLER` applies while it has
none.
"""
_HELD_BACK_BYTES_MAX = 128 << 20  # limits.md: dataBatchOutput
"""The most output of one segment that a stage holds back until the segment ends.

If half of the run's budget is smaller, the limit is half of the budget.
"""


@dataclass(slots=True)
class _Task:
    work: Sequence[Work]
    context: TaskContext
    receiver: Receiver
    key: str  # The key of the progress reports of its current stream.
    trail: str | None = None  # The key of its trail (deaths.py), once its retries have been used up.
    rows: int = 0  # The rows counted up to its last resumable position.
    later_rows: int = 0
    may_await_cpu: bool = False  # Its current stream reserves a CPU, and has given nothing yet.
    must_stream: bool = False  # It has failed to return its blocks at once (speculation.py).
    has_ended: bool = False
    is_resuming: bool = False  # It was restarted, and its new stream has given nothing yet.
    bad_rows: list[BadRow] = field(default_factory=list)  # Used only if bad rows are returned with the output.

    @property
    def parts(self) -> deque[Part]:
        return self.receiver.parts


def run_stage(
    run: Run,
    name: str,
    work: Iterable[Sequence[Work]],
    steps: Sequence[Step],
    compute: Compute = DEFAULT,
    forecast: Forecast = NO_FORECAST,
) -> Iterator[Part]:
    """Runs a task for each bundle of work, and yields their blocks in the order of the work."""
    stage = Stage(run, name, steps, compute, forecast)
    if isinstance(work, Sequence):
        stage.progress.plan(work)
    try:
        yield from stage.parts(iter(work))
    except (Exception, KeyboardInterrupt):
        stage.close(at_once=True)
        raise
    finally:
        stage.close()


class Stage:
    """A stage that has begun."""

    def __init__(self, run: Run, name: str, steps: Sequence[Step], compute: Compute, forecast: Forecast) -> None:
        self.stats = StageStats(name)
        self.needs = compute.needs()
        self.compute = compute
        self.blocked_s = 0.0  # How long its input has recently waited for a free worker.
        self._run = run
        self._tasks: deque[_Task] = deque()  # The tasks, in order. Each stays until all its parts are passed on.
        self._running: dict[Stream, _Task] = {}  # The tasks that have not finished.
        self._choices: dict[str, str] = {}
        # A paused task releases its CPU but keeps other resources, such as a GPU. A task of the next stage may be
        # waiting for them.
        self._may_pause = bool(compute.pool) or self.needs.keys() <= {"CPU"}
        self._deaths = Deaths()
        self._has_slow_input = False
        self._returned = self._too_large = 0  # The tasks that have returned their blocks, and those that had too many.
        gives_results = any(step.prepare for step in steps) and not any(step.summarizes for step in steps)
        self._schemas = SchemaCheck(name) if run.enforces_schemas and gives_results else None
        self.cpu_policy = run.cpu_policy(compute)
        self.workers = run.workers(name, steps, compute, self.cpu_policy)
        self.share_width = self.workers.size_max  # Its size, ignoring workers moved between stages.
        self.progress = run.progress.track(self.stats, run.bad_rows.steps(steps), forecast)
        run.stages.append(self)

    def parts(self, work: Iterator[Sequence[Work]]) -> Iterator[Part]:
        """Yields the stage's output."""
        following = self._next_work(work)
        exhausted = following is None
        self._run.stats.stages.append(self.stats)
        while True:
            self.collect()
            wants_task = not exhausted and self._wants_task()
            # Finished rows must not wait while a slow input fills the stage with tasks.
            is_output_first = self._has_slow_input and self._tasks and self._tasks[0].parts
            if wants_task and following is None and not is_output_first:
                following = self._next_work(work)  # This may wait for earlier stages.
                exhausted = following is None
            elif wants_task and following is not None and self.workers.has_room():
                self._tasks.append(self._start(following, self.stats.tasks))
                following = None
            elif self._tasks and self._tasks[0].parts:
                self.stats.hold(-self._tasks[0].parts[0].nbytes)
                yield self._tasks[0].parts.popleft()
            elif self._tasks or not exhausted:
                self._run.wait(self, blocked=wants_task)
            else:
                return

    def _next_work(self, work: Iterator[Sequence[Work]]) -> Sequence[Work] | None:
        began = time.monotonic()
        if (following := next(work, None)) is None:
            self.progress.input_ended()
        self._has_slow_input = self._run.flushes and time.monotonic() - began >= WAIT_S / 2
        return following

    def _submit(self, task: _Task, position: Position) -> None:
        task.may_await_cpu = self.cpu_policy.reserves
        channel = Channel.of(task.key, self.workers.size_max, task.trail)
        # If most tasks give too much output, the later ones do not try. A trail would count extra attempts as deaths.
        may_return = self._too_large <= self._returned and not (task.must_stream or task.trail)
        if isinstance(self.workers, SpeculativeTasks) and may_return:
            self._running[self.workers.start_returning(task.work, task.context, channel)] = task
        else:
            task.must_stream = True
            self._running[self.workers.start(task.work, task.context, position, channel)] = task

    def _start(self, work: Sequence[Work], index: int) -> _Task:
        receiver = Receiver(self.stats.name, min(_HELD_BACK_BYTES_MAX, self._run.stats.budget_bytes // 2))
        skipper = self._run.bad_rows.skipper(self.compute)
        is_next = not self._running and not isinstance(self.workers, SpeculativeTasks)
        context = TaskContext(
            index,
            self._run.block_bytes,
            _skipper=skipper,
            _has_arrow_frames=self._run.has_arrow_frames,
            _may_flush=self._run.flushes and is_next,
        )
        task = _Task(work, context, receiver, self._run.progress.new_key())
        self.progress.task_started(task.key, work)
        self._submit(task, Position())
        self.stats.tasks += 1
        return task

    def _within_share(self) -> bool:
        return self.stats.held_bytes < min(self._run.share_bytes(), 4 * self.workers.width * self._run.block_bytes)

    def _wants_task(self) -> bool:
        if not self._tasks:
            return True
        ahead = _AHEAD_OF_READER if self._tasks[0].parts else _AHEAD_OF_STRAGGLER
        return len(self._tasks) < ahead * self.workers.width and self._within_share()

    def _takes_from(self, task: _Task) -> bool:
        first = self._tasks[0]
        # A resumed task may be queued at an actor behind later tasks. Those tasks must not pause, or it would never
        # run.
        return (not first.parts and (task is first or first.is_resuming)) or not self._may_pause or self._within_share()

    def awaited(self) -> list[Stream]:
        """Returns the streams whose next item the stage would take."""
        return [stream for stream, task in self._running.items() if self._takes_from(task)]

    def collect(self) -> None:
        """Takes the output that has arrived, as far as there is room. Raises the error of a task that failed."""
        self._run.note_step()
        awaited = self.awaited()
        for stream in mobula.wait(awaited, num_returns=len(awaited), timeout=0)[0]:
            task = self._running[stream]
            while stream in self._running and is_ready(stream) and self._takes_from(task):
                try:
                    if isinstance(stream, mobula.ObjectRef):
                        self._take_returned(task, stream)
                    else:
                        self._take(task, stream)
                except (RayTaskError, TimeLimitExceededError) as error:
                    if not self._run.tolerates(self.stats.name, error):
                        raise
                if task.has_ended:
                    self.progress.task_ended(task.key)
        while self._tasks and self._tasks[0].has_ended and not self._tasks[0].parts:
            self._tasks.popleft()

    def _take_returned(self, task: _Task, result: mobula.ObjectRef[Manifest | None]) -> None:
        """Takes the whole output of a task that returns its blocks, or runs the task again as a stream."""
        assert isinstance(self.workers, SpeculativeTasks)
        blocks = self.workers.blocks(result)
        del self._running[result]
        self.workers.ended(result)
        try:
            manifest = mobula.get(result)
        except (RayTaskError, TimeLimitExceededError):
            if not self._run.may_tolerate_errors:
                raise
            manifest = None  # Only a stream keeps the blocks that precede the error.
        except DEATHS:
            self._fail(task, result)
            return
        else:
            if manifest is None:
                if not self._too_large:
                    self._run.warn_of_large_output(self.stats.name)
                self._too_large += 1
        if manifest is None:
            task.must_stream = True
            self._resume(task)
            return
        self._returned += 1
        task.receiver.receive_all(manifest.labels, blocks[: len(manifest.labels)], manifest.ending)
        for label in manifest.labels:
            self._record(task, label)
        self._count_bad_rows(task)
        self._end(task)

    def _take(self, task: _Task, stream: mobula.ObjectRefGenerator[Any]) -> None:
        ref = next(stream, None)
        receiver = task.receiver
        if ref is None or ref is stream._generator_ref:
            del self._running[stream]
            self.workers.ended(stream)
            if ref is not None:
                self._fail(task, ref)
            elif receiver.is_complete:
                self._end(task)
            else:  # A retry gave fewer items than the stream already had.
                self._resume(task)
            return
        task.is_resuming = task.may_await_cpu = False
        if label := receiver.receive(ref):
            self._record(task, label)
        elif receiver.is_broken:
            del self._running[stream]
            self.workers.abandon(stream)
            self._resume(task)
        self._count_bad_rows(task)

    def _count_bad_rows(self, task: _Task) -> None:
        if bad_rows := task.receiver.bad_rows:
            task.receiver.bad_rows = []
            self._store(task, bad_rows)
            self._run.bad_rows.add(bad_rows)

    def _store(self, task: _Task, bad_rows: Sequence[BadRow]) -> None:
        self._run.bad_rows.store(bad_rows)

    def _end(self, task: _Task) -> None:
        task.has_ended = True
        task.work = ()
        task.is_resuming = False
        task.receiver.release()
        self._deaths.note_progress()
        if task.trail is not None:
            self._deaths.forget(task.trail)

    def _fail(self, task: _Task, result: mobula.ObjectRef[object]) -> None:
        """Raises the error of a task, unless its worker has died and the task can continue."""
        try:
            mobula.get(result)
        # The function may have re-raised the death of a task that it started itself.
        except (RayTaskError, TimeLimitExceededError):
            self._end(task)
            raise
        except DEATHS as error:
            if not self.workers.outlives_retries or not task.receiver.survives_death():
                raise
            if not task.receiver.is_complete:
                task.trail = task.trail or f"trail/{task.key}"
                if self._deaths.may_continue(task.trail, self.workers.width):
                    self._resume(task)
                    return
                raise _repeated(self.stats.name, error) from None
        self._end(task)

    def _record(self, task: _Task, label: Label) -> None:
        self._deaths.note_progress()
        task.later_rows += label.counted_rows
        self.progress.task_reached(task.key, Count(label.origin.stop.input_rows, task.rows + task.later_rows))
        if label.origin.stop.resumable:
            task.rows, task.later_rows = task.rows + task.later_rows, 0
        self.stats.blocks += 1
        self.stats.rows += label.counted_rows
        self.stats.output_bytes += label.nbytes
        self.stats.cpu_s += label.cpu_s
        self.stats.hold(label.nbytes)
        for subject, choice in label.choices.items():
            choose(self._choices, subject, choice)
        if self._schemas is not None:
            self._schemas.add(label)

    def _resume(self, task: _Task) -> None:
        self.stats.hold(-task.receiver.held_bytes())
        self.stats.rows -= task.later_rows
        position = task.receiver.resume()
        key = self._run.progress.new_key()
        self.progress.task_reached(task.key, Count(position.input_rows, task.rows))
        self.progress.task_resumed(task.key, key)
        task.key = key
        task.later_rows = 0
        task.is_resuming = True
        self._submit(task, position)

    def restart_queued(self) -> None:
        """Resubmits the tasks that are waiting for a CPU that the program did not ask for."""
        if self.compute.pool or "num_cpus" in self.compute.options:
            return
        for stream, task in list(self._running.items()):
            if task.may_await_cpu and not is_ready(stream):
                del self._running[stream]
                self.workers.abandon(stream)
                self._resume(task)

    def close(self, *, at_once: bool = False) -> None:
        """Stops the stage's tasks and actors, and drops its blocks."""
        if self in self._run.stages:
            self._run.stages.remove(self)
            if at_once:
                self._run.progress.fail()
            self.progress.stop()
            self._deaths.close()
            self._running.clear()
            self._run.release(self.workers, at_once)
            self._tasks.clear()
            self.stats.held_bytes = 0


def _repeated(name: str, death: Exception) -> Exception:
    """Returns the error for a task that cannot get past a batch."""
    advice = (
        f"One batch of {name} has killed its worker again and again. "
        "Look for a crash in the worker's log, or use a smaller batch_size if memory runs out."
    )
    if isinstance(death, ActorUnavailableError):
        return ActorDiedError(f"{advice} {death}")
    death.add_note(advice)
    return death


class UnorderedStage(Stage, Generic[T]):
    """A stage that returns the whole output of each task as soon as the task has finished.

    The caller starts the tasks, and limits memory by choosing their size. ``choices`` contains the choices of earlier
    runs, and the choices of the tasks are added to it.
    """

    def __init__(
        self, run: Run, name: str, steps: Sequence[Step], compute: Compute, forecast: Forecast, choices: dict[str, str]
    ) -> None:
        super().__init__(run, name, steps, compute, forecast)
        self._choices = choices
        self._started: list[tuple[T, _Task]] = []

    @property
    def is_idle(self) -> bool:
        """Whether all tasks have finished and their output was returned."""
        return not self._started

    def start(self, tag: T, work: Sequence[Work], index: int) -> None:
        """Starts a task with this index. The stage's workers must have room for it."""
        if not self.stats.tasks:
            self._run.stats.stages.append(self.stats)
        self._started.append((tag, self._start(work, index)))

    def finished(self) -> list[tuple[T, list[Part], list[BadRow]]]:
        """Returns the tag, the output and the bad rows of each task that has finished since the last call."""
        self.collect()
        finished = [(tag, list(task.parts), task.bad_rows) for tag, task in self._started if task.has_ended]
        self._started = [(tag, task) for tag, task in self._started if not task.has_ended]
        self.stats.hold(-sum(part.nbytes for _, parts, _ in finished for part in parts))
        return finished

    def _store(self, task: _Task, bad_rows: Sequence[BadRow]) -> None:
        task.bad_rows += bad_rows

    def _takes_from(self, task: _Task) -> bool:
        return True
