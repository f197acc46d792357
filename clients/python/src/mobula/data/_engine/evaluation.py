"""Adds the evaluation of expressions to a plan.

Row numbers, random numbers and UUIDs depend only on the number of a row in its dataset, and not on how the rows are cut
into blocks. A node before the evaluation appends them as hidden columns, which the evaluation drops again.
"""

from __future__ import annotations

import os
import uuid
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextvars import ContextVar
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, TypeAlias

from mobula.data._blocks import columns, tables
from mobula.data._blocks.columns import Column
from mobula.data._blocks.keys import Groups, Order
from mobula.data._blocks.tables import Block
from mobula.data._engine.compute import Compute
from mobula.data._engine.effects import Effect, KnownStep, Rebatches
from mobula.data._engine.exchange import ByKey
from mobula.data._engine.functions import Function
from mobula.data._engine.parts import Part, Work
from mobula.data._engine.plan import Map, Node, Producer, then
from mobula.data._engine.run import Run
from mobula.data._engine.sampling import Seeds, lots
from mobula.data._engine.task import RESIZE, Step, TaskContext
from mobula.data._lazy import np

choices: ContextVar[dict[str, str] | None] = ContextVar("choices", default=None)
"""The `TaskContext.choices` of the task that is evaluating an expression."""


class Generated:
    """A hidden column. ``make(seed, first_row, rows)`` returns its values for some rows."""

    def __init__(self, make: Callable[[int, int, int], Column], seeds: Seeds) -> None:
        self.name = f"generated column {os.urandom(8).hex()}"
        self.make = make
        self.seeds = seeds

    def values(self, block: Block) -> Column:
        """Returns the column of a block. A table that is not part of a dataset gets new values."""
        return (
            block.column(self.name) if self.name in block.column_names else self.make(self.seeds.draw(), 0, len(block))
        )


@dataclass(frozen=True, slots=True)
class FewRows:
    """Marks an expression whose values may be much larger than its input.

    Such an expression is evaluated for at most ``rows`` rows at a time.
    """

    rows: int


Dependency: TypeAlias = Generated | Function | FewRows
"""Something that an expression needs besides its columns: a hidden column, an instance of a class, or small blocks."""


def row_numbers(seed: int, first_row: int, rows: int) -> Column:
    """Returns the numbers of rows."""
    return columns.to_arrow(np.arange(first_row, first_row + rows))


def random_numbers(seed: int, first_row: int, rows: int) -> Column:
    """Returns a number from 0 to below 1 for each row."""
    return columns.to_arrow(lots(seed, first_row, rows))


def uuids(seed: int, first_row: int, rows: int) -> Column:
    """Returns a UUID of version 4 for each row, as text."""
    bits = np.random.PCG64(seed).advance(2 * first_row).random_raw(2 * rows).tobytes()
    return columns.to_arrow(
        [str(uuid.UUID(bytes=bits[at : at + 16], version=4)) for at in range(0, len(bits), 16)]
    ).cast("string")


class _Generate(Producer):
    """Appends the hidden columns to the rows of its input."""

    name = "NumberRows"

    def __init__(self, source: Node, generated: Sequence[Generated]) -> None:
        self.inputs = (source,)
        self._generated = generated
        self.varies = any(each.seeds.vary for each in generated)
        # Seeded values, including the numbers of rows, would start again in each batch.
        self.is_streamable = not any(each.seeds.is_given for each in generated)

    def work(self, run: Run) -> Iterator[Work]:
        makers = {each.name: partial(each.make, each.seeds.draw(run.epoch)) for each in self._generated}
        first_row = 0
        for part in self.inputs[0].parts(run):
            yield Work(partial(_with_generated, makers, first_row, part.counted()), part.rows, part.ref)
            first_row += part.rows


def _with_generated(makers: Mapping[str, Callable[[int, int], Column]], first_row: int, part: Part) -> Iterator[Block]:
    block = part.load()
    for name, make in makers.items() if block.num_columns else ():
        block = block.append_column(name, make(first_row, len(block)))
    yield block


def evaluated(
    source: Node,
    name: str,
    operation: Callable[[Block], Block],
    needs: Iterable[Dependency],
    options: Mapping[str, Any],
    effect: Effect | None = None,
    groups: Order | None = None,
    partitions: int | None = None,
) -> Node:
    """Returns the node that applies an operation with expressions to each block.

    ``effect`` describes the operation to the optimizer. Expressions that call a class are evaluated in actors.

    With ``groups``, each block has the rows of one key, and the keys are spread over at least ``partitions`` tasks.
    """
    needs = list(dict.fromkeys(needs))
    generated = [each for each in needs if isinstance(each, Generated)]
    classes = [each for each in needs if isinstance(each, Function)]
    apply = partial(_evaluate, operation, [each.name for each in generated])
    step = KnownStep(name, apply, prepare=partial(_construct, classes), unit="any", effect=effect)
    steps: list[Step] = [replace(step, fails_by="row" if groups is None else "block")]
    source = _Generate(source, generated) if generated else source
    compute = Compute.of(name, options, is_class=bool(classes))
    if groups is not None:
        grouped = ByKey("GroupBy", [(source, groups)], groups.sort, partitions)
        return Map(grouped, [Step("", partial(_in_groups, groups.names)), *steps, RESIZE], compute, whole=True)
    if limits := [each.rows for each in needs if isinstance(each, FewRows)]:
        cut = KnownStep("", partial(_in_pieces, min(limits)), keeps_rows=True, unit="row", effect=Rebatches())
        steps = [cut, *steps, RESIZE]
    return then(source, steps, compute)


def _in_groups(keys: Sequence[str], blocks: Iterable[Block], context: TaskContext) -> Iterator[Block]:
    block = tables.concat(list(blocks))
    yield from Groups(block, keys).each(block) if len(block) else [block]


def _in_pieces(rows: int, blocks: Iterable[Block], context: TaskContext) -> Iterator[Block]:
    for block in blocks:
        yield from tables.by_rows([block], rows) if len(block) else [block]


def _construct(classes: Sequence[Function]) -> None:
    for each in classes:
        each.prepare()


def _evaluate(
    operation: Callable[[Block], Block], hidden: Sequence[str], blocks: Iterable[Block], context: TaskContext
) -> Iterator[Block]:
    def of(block: Block) -> Block:
        token = choices.set(context.choices)
        try:
            return operation(block).drop_columns(hidden)
        finally:
            choices.reset(token)

    return map(of, filter(lambda block: block.num_columns, blocks))
