"""Applies the steps of a task so that a retry can resume at a position in the task's input.

A function may give different rows, or rows of a different size, each time it runs. The number of a block therefore does
not identify the input that it came from.

For this reason, a task passes its input through the steps in segments. At the end of a segment, no step has buffered
rows, and the task's position is the number of input rows so far. A segment ends when some step has given half a block.
Its length is a power of two, so that a function whose output varies a little is usually cut at the same rows.
The segment of a slow task may end sooner (flushing.py).

A segment can give more than one block. The positions between these blocks are not resumable, unless each input row
gives one output row.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from itertools import chain
from typing import Any

from mobula.data._blocks import tables
from mobula.data._blocks.tables import Block
from mobula.data._engine.bad_rows import reading
from mobula.data._engine.deaths import Trail
from mobula.data._engine.flushing import FlushTimer
from mobula.data._engine.parts import Work
from mobula.data._engine.position import Layout, Origin, Output, Position, checksum
from mobula.data._engine.task import Step, TaskContext, first_rows
from mobula.data._errors import RecomputationError
from mobula.data._progress.meter import Intake, Meter

_ROWS_MIN = 16
"""The shortest segment for a function of single rows. An async function runs this many calls concurrently."""


class _Input:
    """The input of a task, from a position on.

    Attributes:
        rows: how many rows were taken or skipped.
        checksum: the checksum of the layouts of those rows, and of the blocks that have them if they are verified.
            With a timer it covers the source's own batches, because two attempts join them into different blocks.
        partition: the partition to which an exchange sends the latest block.
    """

    def __init__(self, work: Sequence[Work], start: Position, context: TaskContext, timer: FlushTimer | None) -> None:
        self._skipper = context._skipper
        self._block_bytes = context.block_bytes
        self._timer = timer
        self.verified = not all(each.repeatable for each in work)
        self.rows = self.checksum = self.partition = 0
        self.exhausted = False
        self._blocks = chain.from_iterable(map(self._blocks_of, work))
        self._rest: Block | None = None
        # A layout enters the checksum only when a row follows it, so the checksum depends only on the position.
        self._layouts: list[Layout] = []
        self._read_rows = self._read_checksum = 0
        self._checksums: deque[tuple[int, int]] = deque()  # The first row of each batch, and the checksum after it.
        while self.rows < start.input_rows and not self.exhausted:
            self.take(start.input_rows - self.rows)
        if (self.rows, self.checksum) != (start.input_rows, start.input_checksum):
            raise RecomputationError(
                "a task failed, and its source gave other rows when it was read again, "
                "so the task cannot resume without losing or repeating rows. "
                "Run the dataset again. Make the source return its rows in a fixed order (in SQL, with ORDER BY), "
                "and draw no keys or rows at random"
            )

    def take(self, rows_max: int | None) -> Block | None:
        """Returns the next block or its first rows, or None at the end."""
        block, self._rest = self._rest, None
        if block is None and (block := self._read()) is None:
            self.exhausted = True
            return None
        if rows_max is not None and len(block) > rows_max:
            block, self._rest = block.slice(0, rows_max), block.slice(rows_max)
        self.rows += len(block)
        while self._checksums and self._checksums[0][0] < self.rows:
            _, self.checksum = self._checksums.popleft()
        return block

    def _read(self) -> Block | None:
        token = reading.set(self._skipper)
        try:
            while isinstance(block := next(self._blocks, None), Layout):
                pass
        finally:
            reading.reset(token)
        return block

    def _blocks_of(self, work: Work) -> Iterable[Block]:
        if self._timer is None or work.unjoined is None:
            return map(self._noted, work.make())
        return tables.by_bytes(map(self._noted, work.unjoined()), self._block_bytes, self._timer.is_due)

    def _noted(self, block: Any) -> Block | Layout:
        """Adds an item of the work to the checksum, and returns it without its partition."""
        if isinstance(block, Layout):
            self._layouts.append(block)
            return block
        if self._skipper is not None:
            self._layouts += self._skipper.take_layouts()
        if isinstance(block, tuple):
            self.partition, block = block
        if len(block):
            while self._layouts:
                self._read_checksum = hash((self._read_checksum, self._layouts.pop().checksum)) % 2**32
            if self.verified:
                self._read_checksum = checksum(block, self._read_checksum)
            self._checksums.append((self._read_rows, self._read_checksum))
            self._read_rows += len(block)
        return block


class Segments:
    """One attempt of a task. ``position`` is its position after the blocks that it has given so far."""

    def __init__(
        self, steps: Sequence[Step], work: Sequence[Work], context: TaskContext, start: Position, trail: Trail | None
    ) -> None:
        self._trail = trail
        self.position = start
        self.meter = Meter(steps)
        self._steps = steps
        self._context = context
        self._is_one_segment = any(step.unit == "task" for step in steps)
        self._timer = FlushTimer(context.block_bytes) if context._may_flush and not self._is_one_segment else None
        self._input = _Input(work, start, context, self._timer)
        # Within a segment, only an input checksum that stays the same for a whole block fits the rows of the output.
        varies_within_block = self._timer is not None and context._skipper is not None
        self._row_for_row = all(step.keeps_rows and step.unit in ("any", "row") for step in steps) and not (
            self._input.verified or varies_within_block
        )
        first = next((step for step in steps if step.unit != "any"), None)
        self._has_batch_size = any(step.batch_rows for step in steps)
        self._rows_min = None if first is None else _ROWS_MIN if first.unit == "row" else first.batch_rows or None
        self._limit = min((step.rows_max for step in steps if step.rows_max is not None), default=None)
        # Without a step that resizes, each input block stays one block.
        self._block_bytes = context.block_bytes if any(step.resizes for step in steps) else 0
        self._produced: list[int] = []  # The bytes that each step has given in the current segment.

    @property
    def is_timed(self) -> bool:
        """Whether another attempt would cut the blocks at other rows."""
        return self._timer is not None and self._timer.has_fired

    def _is_due(self, held_bytes: int) -> bool:
        return self._timer is not None and self._timer.is_due(held_bytes)

    def outputs(self) -> Iterator[tuple[Output, int]]:
        """Yields each block with its partition."""
        held: list[Block] = []
        held_bytes = 0
        rows = self.position.output_rows
        reached: Position | None = None  # The position after the held blocks, if a segment ends there.
        # With a limit of 0 the first segment still runs, and gives a block that shows the columns.
        while not self._input.exhausted and (self._limit is None or rows < self._limit or not self._input.rows):
            for block in self._segment(rows):
                size = block.nbytes
                if held and held_bytes + size >= self._block_bytes * 3 // 2:
                    yield self._give(held, reached)
                    held_bytes = 0
                held.append(block)
                held_bytes = held_bytes + size
                rows = rows + len(block)
                reached = None
                del block  # Otherwise it would stay in memory while the next block is made.
            reached = Position(self._input.rows, self._input.checksum, 0 if self._limit is None else rows)
            if self._context._skipper is not None:
                self._context._skipper.end_segment()
            if held and (held_bytes >= self._block_bytes // 2 or self._is_due(held_bytes)):
                yield self._give(held, reached)
                held_bytes = 0
            if self._timer is not None and not held:
                self._timer.restart()
        if held:
            yield self._give(held, reached)

    def _segment(self, rows_given: int) -> Iterable[Block]:
        self._produced = [0] * len(self._steps)
        blocks: Iterable[Block] = self._feed()
        if self._trail is not None:
            blocks = self._trail.follow(blocks, self._rows_min)
        for at, step in enumerate(self._steps):
            apply = step.apply if step.rows_max is None else first_rows(step.rows_max - rows_given).apply
            blocks = apply(blocks if step.resizes else Intake(blocks, self.meter.tallies[at]), self._context)
            if not step.resizes:
                blocks = map(partial(self._measure, at), blocks)
        return blocks

    def _measure(self, at: int, block: Block) -> Block:
        self._produced[at] += block.nbytes
        self.meter.tallies[at].produced += len(block)
        return block

    def _feed(self) -> Iterator[Block]:
        """Yields the input of one segment."""
        first = self._input.rows
        length = None if self._is_one_segment else self._rows_min
        while (block := self._input.take(None if length is None else first + length - self._input.rows)) is not None:
            yield block
            del block
            if self._is_one_segment:
                continue
            is_whole = length is None or self._input.rows >= first + length
            produced = max(self._produced, default=0)
            if is_whole and produced >= self._block_bytes // 2:
                return
            if (is_whole or not self._has_batch_size) and self._is_due(produced):
                return
            if is_whole and length is not None:
                length *= 2

    def _give(self, held: list[Block], stop: Position | None) -> tuple[Output, int]:
        """Combines the held blocks into one output, and clears the list."""
        block = tables.compact(held)
        start = self.position
        held.clear()
        if stop is None and self._row_for_row:
            stop = Position(start.input_rows + len(block), self._input.checksum)
        elif stop is None:
            stop = start._replace(partial_checksum=checksum(block, start.partial_checksum or 0))
        self.position = stop
        skipper = self._context._skipper
        skipped = skipper.settled_checksum() if skipper and stop.resumable else 0
        return Output(Origin(start, stop, skipped), block), self._input.partition
