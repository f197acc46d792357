"""The stream between a task and its stage: what the task sends, and how the stage checks it.

For each block the task sends a label, the block, and the label again. Then it sends an `Ending`.

When a worker dies, the runtime runs the task again and skips as many items as the stream already has. The stage cannot
see where one attempt ends and the next begins. It accepts a block only if both labels agree and the block starts where
the previous block stopped. Otherwise it abandons the stream and starts a new task at the last resumable position.
"""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Generator, Iterator, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

import mobula
from mobula.data._blocks import tables
from mobula.data._engine.bad_rows import BadRow
from mobula.data._engine.deaths import Trail
from mobula.data._engine.parts import Part, Work
from mobula.data._engine.position import Origin, Position
from mobula.data._engine.segments import Segments
from mobula.data._engine.task import Step, TaskContext
from mobula.data._errors import RecomputationError
from mobula.data._lazy import pa
from mobula.data._progress.reports import Channel, sender
from mobula.exceptions import ObjectLostError

ITEMS_PER_BLOCK = 3

_RESUMES_MAX = 8
"""The most times that a task resumes at the same position. Each follows a runtime retry, which has its own limit."""


class Label(NamedTuple):
    """The description of a block that a stage can read without fetching the block.

    ``choices`` comes from the task's context. ``counted_rows`` is ``rows``, or the number of rows that the block
    summarizes. ``bad_rows`` are the bad rows since the previous resumable position. They are set only in the second
    label of a block that ends at a resumable position. With ``is_timed``, the block cannot be reconstructed
    (flushing.py).
    """

    origin: Origin
    rows: int
    nbytes: int
    schema: pa.Schema
    null_columns: tuple[str, ...]
    partition: int
    cpu_s: float
    choices: dict[str, str]
    counted_rows: int
    bad_rows: Sequence[BadRow] = ()
    is_timed: bool = False

    def part(self, block: mobula.ObjectRef[Any]) -> Part:
        """Returns the part for the block that the label describes."""
        return Part(
            block,
            self.rows,
            self.nbytes,
            self.schema,
            partition=self.partition,
            origin=self.origin,
            null_columns=self.null_columns,
        )

    def matches(self, other: Label) -> bool:
        """Reports whether two labels, which may come from different attempts, describe interchangeable blocks."""
        return (self.origin, self.rows, self.schema, self.null_columns) == (
            other.origin,
            other.rows,
            other.schema,
            other.null_columns,
        )


class Ending(NamedTuple):
    """The final position of a task, and the bad rows after its last block."""

    position: Position
    bad_rows: Sequence[BadRow]


def run_steps(
    steps: Sequence[Step],
    work: Sequence[Work],
    context: TaskContext,
    start: Position,
    channel: Channel,
    near: object = None,
) -> Generator[Any, None, None]:
    """Yields the items of a task's stream.

    ``near`` is an argument only so that the task runs where that block is stored.
    """
    began = time.process_time()
    summarized = 0
    skipper = context._skipper
    trail = Trail(channel.trail, start.input_rows) if channel.trail else None
    segments = Segments(steps, work, context, start, trail)
    with sender.reporting(channel, segments.meter.count):
        for output, partition in segments.outputs():
            now = time.process_time()
            block = output.block
            so_far = segments.meter.summarized_rows()
            counted = len(block) if so_far is None else so_far - summarized
            nulls = tables.null_columns(block)
            label = Label(
                output.origin,
                len(block),
                block.nbytes,
                block.schema,
                nulls,
                partition,
                now - began,
                context.choices,
                counted,
                is_timed=segments.is_timed,
            )
            yield label
            yield output._replace(block=tables.for_storing(block))
            yield label._replace(bad_rows=skipper.take_settled()) if skipper and label.origin.stop.resumable else label
            began = now
            summarized = so_far or 0
            del output, block  # Otherwise they would stay in memory while the next block is made.
    yield Ending(segments.position, skipper.take_settled() if skipper else ())


class MapWorker:
    """An actor of a pool. It keeps the steps, which include the instance of the program's class.

    The first call loads the steps. If the constructor loaded them and that killed the process, the actor would restart
    for ever.
    """

    def __init__(self, stored: tuple[mobula.ObjectRef[Sequence[Step]]]) -> None:
        (self._stored,) = stored
        self._lock = threading.Lock()  # guards _loaded
        self._loaded: Sequence[Step] | None = None

    def _steps(self) -> Sequence[Step]:
        with self._lock:
            if self._loaded is None:
                self._loaded = mobula.get(self._stored)
            return self._loaded

    def prepare(self) -> None:
        """Creates the instance of the program's class.

        The constructor does not do this, so that a failure raises the program's own exception instead of an error about
        a dead actor.
        """
        for step in self._steps():
            if step.prepare:
                step.prepare()

    def run(self, work: Sequence[Work], context: TaskContext, start: Position, channel: Channel) -> Iterator[Any]:
        """Calls `run_steps` with the actor's steps."""
        yield from run_steps(self._steps(), work, context, start, channel)


def _copied(part: Part) -> Part | None:
    """Returns a part whose block this process has stored, or None if the task's block is already lost."""
    try:
        return replace(part, ref=Part.put(part.load()).ref, origin=None)
    except (ObjectLostError, RecomputationError):
        return None


class Receiver:
    """Turns the items of a task's streams into parts in which each input row counts exactly once.

    Parts after the last resumable position are held back, because a retry replaces them. If they exceed
    ``held_bytes_max`` they are passed on anyway, and a retry must then give the same rows again.

    Attributes:
        parts: the parts that can be passed on, in order.
        bad_rows: the bad rows of the accepted input that the stage has not yet taken.
        is_complete: the task has given all its blocks.
        is_broken: the stream does not continue the accepted blocks, so the task must `resume`.
    """

    def __init__(self, name: str, held_bytes_max: int) -> None:
        self.parts: deque[Part] = deque()
        self.bad_rows: list[BadRow] = []
        self.is_complete = self.is_broken = False
        self._bad_files: set[str] = set()  # A task that resumes reads its files from the beginning.
        self._name = name
        self._held_bytes_max = held_bytes_max
        self._position = self._resumable = Position()
        self._held: list[Part] = []
        self._overflowed = False  # Whether parts after the resumable position were passed on.
        self._resumes = 0
        self._label: Label | None = None
        self._block: mobula.ObjectRef[Any] | None = None

    def receive(self, ref: mobula.ObjectRef[Any]) -> Label | None:
        """Takes the next item of the stream. Returns the label of the block that the item completes, if any."""
        if self.is_complete:  # The worker died after its last item, and the task ran again.
            return None
        if self._label is not None and self._block is None:
            self._block = ref
            return None
        item: Label | Ending = mobula.get(ref)
        label, block, self._label, self._block = self._label, self._block, None, None
        if isinstance(item, Ending):
            self.is_complete = item.position == self._position and label is None
            self.is_broken = not self.is_complete
            if self.is_complete:
                self._note(item.bad_rows)
                self.release()
        elif item.origin.start != self._position or (label is not None and not label.matches(item)):
            self.is_broken = True
        elif block is None:
            self._label = item
        elif (part := _copied(item.part(block)) if item.is_timed else item.part(block)) is None:
            self.is_broken = True
        else:
            self._accept(part, item.origin.stop)
            self._note(item.bad_rows)
            return item
        return None

    def receive_all(self, labels: Sequence[Label], blocks: Sequence[mobula.ObjectRef[Any]], ending: Ending) -> None:
        """Takes the whole output of one attempt, instead of the items of a stream."""
        for label, block in zip(labels, blocks, strict=True):
            self.parts.append(label.part(block))
            self._note(label.bad_rows)
        self._note(ending.bad_rows)
        self.is_complete = True

    def _note(self, bad_rows: Sequence[BadRow]) -> None:
        self.bad_rows += [bad for bad in bad_rows if bad.file not in self._bad_files]
        self._bad_files.update(bad.file for bad in bad_rows if bad.file is not None)

    def _accept(self, part: Part, stop: Position) -> None:
        self._held.append(part)
        self._position = stop
        if stop.resumable:
            self._resumable = stop
            self._overflowed = False
            self._resumes = 0
            self.release()
        elif self._overflowed or self.held_bytes() > self._held_bytes_max:
            self._overflowed = True
            self.release()

    def held_bytes(self) -> int:
        """Returns the size of the parts that are held back."""
        return sum(part.nbytes for part in self._held)

    def release(self) -> None:
        """Moves the parts that are held back to ``parts``."""
        self.parts.extend(self._held)
        self._held.clear()

    def survives_death(self) -> bool:
        """Reports whether the task can resume after its retries are used up. Resets the count of broken streams."""
        self._resumes = 0
        return not self._overflowed

    def resume(self) -> Position:
        """Drops the parts that are held back, and returns where a new task must start.

        Raises RuntimeError if there is no such position.
        """
        if self._overflowed:
            raise RecomputationError(
                f"a task of {self._name} failed after it had given more than {self._held_bytes_max / (1 << 20):.1f} "
                "MiB for one batch, and its retry "
                "gave other rows. The run stops, because rows would be lost or repeated. Use a smaller batch_size, "
                "or make the function deterministic"
            )
        self._resumes += 1
        if self._resumes > _RESUMES_MAX:
            raise RuntimeError(
                f"a task of {self._name} failed {self._resumes} times at input row "
                f"{self._resumable.input_rows} of the task"
            )
        self._held.clear()
        self._position = self._resumable
        self._label = None
        self._block = None
        self.is_broken = False
        return self._position
