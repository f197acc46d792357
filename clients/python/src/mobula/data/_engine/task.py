"""What the workers of a stage run."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import chain
from typing import Any, NamedTuple

from mobula.data._blocks.tables import Block
from mobula.data._lazy import pa


@dataclass(frozen=True, slots=True)
class TaskContext:
    """What a task knows of itself. All of it is the same when the task runs again, so that it gives the same blocks.

    Attributes:
        task_idx: its number among the tasks of its stage.
        block_bytes: the size of the blocks that it should give.
    """

    task_idx: int
    block_bytes: int


@dataclass(frozen=True, slots=True)
class Step:
    """An operator as a task applies it to its blocks.

    Attributes:
        apply: gives blocks for blocks.
        batch_rows: how many rows a task should have at least.
        keeps_rows: it gives one row for each, so a limit after it can as well stand before it.
        light: it runs none of the program's code, and is not worth a task of its own.
        prepare: is called when an actor starts.
    """

    name: str
    apply: Callable[[Iterable[Block], TaskContext], Iterable[Block]]
    batch_rows: int = 0
    keeps_rows: bool = False
    light: bool = False
    prepare: Callable[[], object] | None = field(default=None, repr=False)

    @classmethod
    def each(cls, name: str, function: Callable[[Block], Block], *, keeps_rows: bool = False, light: bool = True) -> Step:
        """Returns the step that calls a function for each block."""
        return cls(name, partial(_each, function), keeps_rows=keeps_rows, light=light)


def _each(function: Callable[[Block], Block], blocks: Iterable[Block], context: TaskContext) -> Iterator[Block]:
    return map(function, filter(lambda block: len(block) or block.num_columns, blocks))


class Label(NamedTuple):
    """What follows each block in the stream of a task."""

    rows: int
    nbytes: int
    schema: pa.Schema
    partition: int
    cpu_s: float


def run_steps(steps: Sequence[Step], makers: Sequence[Callable[[], Iterable[Block]]], context: TaskContext, near: Block = None) -> Iterator[Any]:
    """Yields a block, its label, the next block, and so on. ``near`` is an argument only so that the task runs where that block lies."""
    began = time.process_time()
    blocks: Iterable[Block] = chain.from_iterable(make() for make in makers)
    for step in steps:
        blocks = step.apply(blocks, context)
    for output in blocks:
        partition, block = output if isinstance(output, tuple) else (0, output)  # an exchange says where each block goes
        yield block
        now = time.process_time()
        yield Label(len(block), block.nbytes, block.schema, partition, now - began)
        began = now
        del output, block  # or they would stay in memory while the next is made


class MapWorker:
    """An actor of a pool. It keeps the steps, and with them the instance of the program's class."""

    def __init__(self, steps: Sequence[Step]) -> None:
        self._steps = steps

    def prepare(self) -> None:
        """Makes the instance. This is not done by the constructor, so that the program gets its own exception and not a dead actor's."""
        for step in self._steps:
            if step.prepare:
                step.prepare()

    def run(self, makers: Sequence[Callable[[], Iterable[Block]]], context: TaskContext) -> Iterator[Any]:
        """Is `run_steps`."""
        yield from run_steps(self._steps, makers, context)
