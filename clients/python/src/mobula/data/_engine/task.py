"""The steps that a task applies, and the context that they receive."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TYPE_CHECKING, Literal, TypeAlias

from mobula.data._blocks import tables
from mobula.data._blocks.tables import Block

if TYPE_CHECKING:
    from mobula.data._engine.bad_rows import Skipper

Unit: TypeAlias = Literal["any", "row", "block", "task"]
"""The input that a step needs at once: any amount, a row, a block or batch, or all blocks of its task."""


@dataclass(frozen=True, slots=True)
class TaskContext:
    """Describes a task of a dataset run. Its index stays the same when it is retried.

    Attributes:
        task_idx: its index among the tasks of its stage.
        block_bytes: the target size of its output blocks.
        choices: the decisions that its steps have taken from the types in their blocks. The run fails if two blocks
            lead to different choices.
    """

    task_idx: int
    block_bytes: int
    choices: dict[str, str] = field(default_factory=dict, compare=False, repr=False)
    _skipper: Skipper | None = field(default=None, compare=False, repr=False)  # It is set if the run skips bad rows.
    _has_arrow_frames: bool = field(default=False, compare=False, repr=False)
    _may_flush: bool = field(default=False, compare=False, repr=False)  # See flushing.py.


def choose(choices: dict[str, str], subject: str, choice: str) -> None:
    """Records a choice. Raises TypeError if another block has led to a different one."""
    if choices.setdefault(subject, choice) != choice:
        first, second = sorted([choices[subject], choice])
        raise TypeError(
            f"{subject} has {first} in some blocks and {second} in others, "
            "so its result would depend on how the rows are cut into blocks. "
            "Cast the column to one type, or call materialize() before this operator"
        )


@dataclass(frozen=True, slots=True)
class Step:
    """An operator as a task applies it to its blocks.

    Attributes:
        apply: turns input blocks into output blocks.
        batch_rows: the minimum number of rows that a task should get.
        keeps_rows: it gives one output row for each input row, so a later limit can be moved before it.
        light: it runs none of the program's code, and is not worth a task of its own.
        prepare: is called when an actor starts.
        unit: unless it is "task", a task calls ``apply`` once for each segment of its input.
        resizes: it joins and cuts blocks to the size that the context asks for.
        rows_max: the task ends when this step has given this many rows.
        summarizes: it gives a summary of its input, as a write does, so the rows of its stage are those that it
            receives.
        fails_by: whether single rows or the whole block are left out if the step fails and the run skips bad rows.
    """

    name: str
    apply: Callable[[Iterable[Block], TaskContext], Iterable[Block]]
    batch_rows: int = 0
    keeps_rows: bool = False
    light: bool = False
    prepare: Callable[[], object] | None = field(default=None, repr=False)
    unit: Unit = "task"
    resizes: bool = False
    rows_max: int | None = None
    summarizes: bool = False
    fails_by: Literal["row", "block"] | None = None

    @classmethod
    def each(
        cls, name: str, function: Callable[[Block], Block], *, keeps_rows: bool = False, light: bool = True
    ) -> Step:
        """Returns the step that calls a function for each block."""
        return cls(name, partial(_each, function), keeps_rows=keeps_rows, light=light, unit="any")


@dataclass(frozen=True, slots=True)
class WriteStep(Step):
    """A step with effects outside its task. Two attempts of that task never run at the same time."""


def _each(function: Callable[[Block], Block], blocks: Iterable[Block], context: TaskContext) -> Iterator[Block]:
    return map(function, filter(lambda block: len(block) or block.num_columns, blocks))


def refusing_pickles(step: Step) -> Step:
    """Returns a step that raises TypeError if the program's function gives values that must be pickled."""
    return step if step.light or step.summarizes else replace(step, apply=partial(_without_pickles, step))


def _without_pickles(step: Step, blocks: Iterable[Block], context: TaskContext) -> Iterator[Block]:
    return map(tables.without_pickles, step.apply(blocks, context))


def _resize(blocks: Iterable[Block], context: TaskContext) -> Iterator[Block]:
    return tables.by_bytes(blocks, context.block_bytes)


RESIZE = Step("", _resize, keeps_rows=True, light=True, unit="any", resizes=True)
"""The step that gives blocks the target size. It follows a step whose blocks may have any size."""


def first_rows(rows: int) -> Step:
    """Returns the step that stops a task after it has given ``rows`` rows."""
    return Step("", partial(_first_rows, rows), light=True, unit="any", rows_max=rows)


def _first_rows(rows: int, blocks: Iterable[Block], context: TaskContext) -> Iterator[Block]:
    for block in blocks:
        yield block.slice(0, min(rows, len(block)))
        rows -= len(block)
        if rows <= 0:
            return
