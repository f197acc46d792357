"""The workers that run the tasks of a stage: either ordinary tasks or a pool of actors."""

from __future__ import annotations

import contextlib
import functools
import logging
import os
import threading
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Protocol, TypeAlias

import mobula
from mobula._library_api import slow_imports
from mobula._library_api.calls import fitting_name
from mobula.data._engine.compute import ActorPoolStrategy, split_pool_options
from mobula.data._engine.cpus import CpuPolicy
from mobula.data._engine.parts import Work
from mobula.data._engine.position import Position
from mobula.data._engine.speculation import RETRY_VARIABLES, stage_function
from mobula.data._engine.stream import ITEMS_PER_BLOCK, MapWorker, run_steps
from mobula.data._engine.task import Step, TaskContext
from mobula.data._progress.reports import Channel
from mobula.exceptions import ActorDiedError, ActorUnavailableError, RayError, RayTaskError

logger = logging.getLogger("mobula.data")

Stream: TypeAlias = mobula.ObjectRefGenerator[Any] | mobula.ObjectRef[Any]
"""What a stage waits for: the stream of a task, or the manifest of a task that returns its blocks (speculation.py)."""

_AHEAD = {"_generator_backpressure_num_objects": 2 * ITEMS_PER_BLOCK}
_GRACE_S = 2.0
_ACTOR_DEFAULTS = {"num_cpus": 0, "max_restarts": 3, "max_task_retries": 3, "scheduling_strategy": "SPREAD"}


class Workers(Protocol):
    """Starts tasks.

    Attributes:
        size_max: the most tasks or actors that it has.
        outlives_retries: a task may start again after its retries are used up, because the program has set no limit.
    """

    size_max: int
    outlives_retries: bool

    def resize(self, size_max: int) -> None:
        """Changes ``size_max``. A surplus actor stops when its calls have finished."""
        ...

    def busy(self, streams: Collection[Stream]) -> int:
        """Returns how many workers these streams belong to."""
        ...

    def is_starting(self) -> bool:
        """Reports whether an actor is not ready yet."""
        ...

    @property
    def width(self) -> int:
        """The most tasks that can be in flight at once."""
        ...

    def has_room(self) -> bool:
        """Reports whether a task can be started now. It is called only when there is work for a task."""
        ...

    def start(self, work: Sequence[Work], context: TaskContext, position: Position, channel: Channel) -> Stream:
        """Starts a task at a position in its input."""
        ...

    def abandon(self, stream: Stream) -> None:
        """Stops a task whose stream is not read any further."""
        ...

    def ended(self, stream: Stream) -> None:
        """Records that a task has finished."""
        ...

    def awaited(self) -> list[mobula.ObjectRef[None]]:
        """Returns the refs that make room for a task when they become ready. A task that finishes makes room too."""
        ...

    def close(self, at_once: bool) -> None:
        """Stops the work that is still running, either immediately or after a grace period."""
        ...


def _remote_steps(name: str, imports: tuple[str, ...], options: Mapping[str, Any]) -> Any:
    remote: Any = mobula.remote
    # A task with a time limit has no backpressure, because pausing for the reader would count towards the limit.
    function = remote(**({} if options.get("time_limit") else _AHEAD), **options)(run_steps)
    function._function_name = fitting_name(name)
    function._code.imports = imports
    return function


@functools.lru_cache(maxsize=256)
def _shared_remote_steps(name: str, imports: tuple[str, ...], /, **options: Any) -> Any:
    """Caches the remote function, so that a dataset that runs in a loop does not define one for each run."""
    return _remote_steps(name, imports, options)


class Tasks:
    """Workers that are tasks."""

    def __init__(
        self, name: str, steps: Sequence[Step], options: Mapping[str, Any], width: int, cpus: CpuPolicy
    ) -> None:
        self.size_max = width
        self.outlives_retries = "max_retries" not in options and os.environ.keys().isdisjoint(RETRY_VARIABLES)
        self._name = name
        self._options = {name: value for name, value in options.items() if name != "speculative_attempts"}
        self._cpus = cpus
        self._steps = mobula.put(steps)
        self._imports = slow_imports.predict(steps)
        self._functions: dict[bool, Any] = {}
        self._running: set[Stream] = set()

    def _task_options(self, reserves_cpu: bool) -> dict[str, Any]:
        # An explicit strategy also keeps the tasks out of a placement group in which the reader runs.
        defaults = (
            {"scheduling_strategy": "DEFAULT"} if reserves_cpu else {"num_cpus": 0, "scheduling_strategy": "SPREAD"}
        )
        return {**defaults, **self._options}

    def _function(self, reserves_cpu: bool) -> Any:
        if reserves_cpu not in self._functions:
            name = self._name
            imports = self._imports
            options = self._task_options(reserves_cpu)
            plain = all(isinstance(value, str | int | float) for value in options.values())
            self._functions[reserves_cpu] = (
                _shared_remote_steps(name, imports, **options) if plain else _remote_steps(name, imports, options)
            )
        return self._functions[reserves_cpu]

    @property
    def width(self) -> int:
        return self.size_max

    def resize(self, size_max: int) -> None:
        self.size_max = size_max

    def busy(self, streams: Collection[Stream]) -> int:
        return len(streams)

    def is_starting(self) -> bool:
        return False

    def has_room(self) -> bool:
        return len(self._running) < self.width

    def start(self, work: Sequence[Work], context: TaskContext, position: Position, channel: Channel) -> Stream:
        stream: Stream = self._function(self._cpus.reserves).remote(
            self._steps, work, context, position, channel, work[0].near
        )
        self._running.add(stream)
        return stream

    def abandon(self, stream: Stream) -> None:
        self.ended(stream)
        _silence([_result_of(stream)])
        mobula.cancel(stream, force=True)

    def ended(self, stream: Stream) -> None:
        self._running.remove(stream)

    def awaited(self) -> list[mobula.ObjectRef[None]]:
        return []

    def close(self, at_once: bool) -> None:
        ends = [_result_of(stream) for stream in self._running]
        _silence(ends)
        self._running.clear()  # Dropping a stream removes the backpressure from its task.
        if ends and at_once:
            _end(ends, 0)
        elif ends:
            threading.Thread(target=_end, args=(ends, _GRACE_S), name="mobula-data-cancel", daemon=True).start()


class SpeculativeTasks(Tasks):
    """Workers that are tasks, which can also return their blocks at once and then have extra attempts."""

    def __init__(
        self, name: str, steps: Sequence[Step], options: Mapping[str, Any], width: int, cpus: CpuPolicy, attempts: int
    ) -> None:
        super().__init__(name, steps, options, width, cpus)
        self._attempts = attempts
        self._returning: dict[bool, Any] = {}
        self._blocks: dict[Stream, list[mobula.ObjectRef[Any]]] = {}

    def start_returning(self, work: Sequence[Work], context: TaskContext, channel: Channel) -> Stream:
        """Starts a task that returns its blocks. Returns the ref of its manifest."""
        if (reserves_cpu := self._cpus.reserves) not in self._returning:
            options = {**self._task_options(reserves_cpu), "speculative_attempts": self._attempts}
            self._returning[reserves_cpu] = stage_function(self._name, self._imports, options)
        results: list[mobula.ObjectRef[Any]] = self._returning[reserves_cpu].remote(
            self._steps, work, context, channel, work[0].near
        )
        manifest, *self._blocks[results[0]] = results
        _silence(self._blocks[manifest])  # The manifest has the same error.
        self._running.add(manifest)
        return manifest

    def blocks(self, manifest: Stream) -> list[mobula.ObjectRef[Any]]:
        """Returns the other results of a task that has not been reported as ended."""
        return self._blocks[manifest]

    def ended(self, stream: Stream) -> None:
        super().ended(stream)
        self._blocks.pop(stream, None)

    def close(self, at_once: bool) -> None:
        self._blocks.clear()
        super().close(at_once)


def is_ready(stream: Stream) -> bool:
    """Reports whether the next output of a task can be taken without waiting."""
    return bool(mobula.wait([stream], timeout=0)[0]) if isinstance(stream, mobula.ObjectRef) else stream._ready()


def _result_of(stream: Stream) -> mobula.ObjectRef[Any]:
    """Returns the ref that becomes ready when a task finishes."""
    return stream if isinstance(stream, mobula.ObjectRef) else stream._generator_ref


def _silence(results: Iterable[mobula.ObjectRef[Any]]) -> None:
    """Keeps the errors of abandoned calls from being printed. Most would repeat the error that stopped the run."""
    for result in results:
        result._session.failures.handled([result._id])


def _end(tasks: Sequence[mobula.ObjectRef[int]], grace_s: float) -> None:
    """Kills the tasks that do not finish in time.

    Interrupting them instead could leave pandas partly imported in a worker that other tasks use next.
    """
    # mobula.wait is avoided, because it would start a new session if this one has ended.
    session = tasks[0]._session
    ids = [task._id for task in tasks]
    with contextlib.suppress(RayError):
        for task, has_ended in zip(ids, session.waits.wait(ids, len(ids), grace_s), strict=True):
            if not has_ended:
                session.cancel(task, force=True, recursive=True)
        session.waits.wait(ids, len(ids), _GRACE_S)


@dataclass(slots=True, eq=False)
class _Member:
    handle: Any
    preparing: mobula.ObjectRef[None] | None
    running: set[Stream] = field(default_factory=set)
    has_abandoned_call: bool = False


class Pool:
    """Workers that are actors.

    Only actors that are ready get work, so an actor for which the cluster has no room delays nothing. Actors that fail
    while they start are replaced, up to ``deaths_max`` times in a row. A negative number means no limit.
    """

    def __init__(
        self,
        name: str,
        steps: Sequence[Step],
        options: Mapping[str, Any],
        strategy: ActorPoolStrategy,
        size_max: int,
        deaths_max: int = 0,
    ) -> None:
        remote: Any = mobula.remote
        options, self._call_options = split_pool_options(options)
        self.outlives_retries = not {"max_restarts", "max_task_retries"} & options.keys()
        restarts = {"max_restarts": -1} if self.outlives_retries else {}
        self._class = remote(**{**_ACTOR_DEFAULTS, **restarts, **options})(MapWorker)
        self._class._class_name = fitting_name(name)
        self._class._code.imports = slow_imports.predict(steps)
        self._steps = mobula.put(steps)
        self.size_max = size_max
        self._size_limit = strategy.max_size
        self._depth: int = max(strategy.max_tasks_in_flight_per_actor, options.get("max_concurrency", 1))
        self._name = name
        self._deaths_max = deaths_max
        self._deaths = 0  # The deaths since an actor last became ready.
        self._members: list[_Member] = []
        for _ in range(min(strategy.initial_size, size_max)):
            self._grow()

    @property
    def width(self) -> int:
        return self.size_max * self._depth

    @property
    def is_idle(self) -> bool:
        """Whether no actor has a call."""
        return not any(member.running for member in self._members)

    def resize(self, size_max: int) -> None:
        self.size_max = min(size_max, self._size_limit or size_max)
        self._members.sort(key=lambda member: (member.preparing is not None, not member.running))
        self._retire()

    def _retire(self) -> None:
        """Stops the surplus actors that have no calls. They are the last members."""
        for member in self._members[self.size_max :]:
            if not member.running:
                self._members.remove(member)
                _stop(member, at_once=False)

    def busy(self, streams: Collection[Stream]) -> int:
        return sum(not member.running.isdisjoint(streams) for member in self._members)

    def is_starting(self) -> bool:
        awaited = self.awaited()
        return bool(awaited and mobula.wait(awaited, num_returns=len(awaited), timeout=0)[1])

    def _grow(self) -> None:
        self._members.append(self._new_member())

    def _new_member(self) -> _Member:
        handle = self._class.remote((self._steps,))
        return _Member(handle, handle.prepare.remote())

    def _ready(self) -> list[_Member]:
        return [member for member in self._members[: self.size_max] if member.preparing is None]

    def _replaced(self, at: int, error: RayError) -> bool:
        """Replaces a member that failed while it started, if the limit allows that. Reports whether it was replaced."""
        self._deaths += 1
        if 0 <= self._deaths_max < self._deaths:
            return False
        logger.warning("an actor of %s failed while it started, and is replaced: %s", self._name, error)
        _stop(self._members[at], at_once=True)
        self._members[at] = self._new_member()
        return True

    def has_room(self) -> bool:
        for at, member in enumerate(self._members):
            if member.preparing is not None and mobula.wait([member.preparing], timeout=0)[0]:
                try:
                    mobula.get(member.preparing)
                except RayError as error:
                    if self._replaced(at, error):
                        continue
                    is_death = isinstance(error, ActorUnavailableError) and not isinstance(error, RayTaskError)
                    if self.outlives_retries and is_death:
                        raise ActorDiedError(f"The actor died again and again while it started. {error}") from None
                    raise
                member.preparing = None
                self._deaths = 0
        if all(member.running for member in self._members):
            for _ in range(min(len(self._members), self.size_max - len(self._members))):
                self._grow()
        depth = 1 if self.awaited() else self._depth  # Work is not queued at one actor while another actor is starting.
        return any(len(member.running) < depth for member in self._ready())

    def start(self, work: Sequence[Work], context: TaskContext, position: Position, channel: Channel) -> Stream:
        member = min(self._ready(), key=lambda member: len(member.running))
        stream: Stream = member.handle.run.options(**_AHEAD, **self._call_options).remote(
            work, context, position, channel
        )
        member.running.add(stream)
        return stream

    def abandon(self, stream: Stream) -> None:
        for member in self._members:
            member.has_abandoned_call |= stream in member.running
        self.ended(stream)
        _silence([_result_of(stream)])
        mobula.cancel(stream)

    def ended(self, stream: Stream) -> None:
        for member in self._members:
            member.running.discard(stream)
        self._retire()

    def awaited(self) -> list[mobula.ObjectRef[None]]:
        return [member.preparing for member in self._members if member.preparing is not None]

    def close(self, at_once: bool) -> None:
        while self._members:
            _stop(self._members.pop(), at_once)


def _stop(member: _Member, at_once: bool) -> None:
    _silence([] if member.preparing is None else [member.preparing])
    _silence(map(_result_of, member.running))
    if at_once or member.running or member.has_abandoned_call or member.preparing is not None:
        mobula.kill(member.handle)  # Idle actors exit normally when their handles are dropped.
