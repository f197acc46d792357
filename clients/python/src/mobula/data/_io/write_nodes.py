"""The nodes of a plan that only writers need."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import chain, islice

from mobula.data._blocks import tables
from mobula.data._blocks.tables import Block
from mobula.data._engine.compute import Compute
from mobula.data._engine.parts import Part, Work
from mobula.data._engine.plan import Node, Producer, bundled, loading
from mobula.data._engine.run import Run
from mobula.data._engine.stage import run_stage
from mobula.data._engine.task import Step
from mobula.data._lazy import pa
from mobula.data._progress.tracker import Forecast


class OrderColumns(Producer):
    """Gives every block the columns of the first block in the same order. A column that a block lacks is null."""

    name = "OrderColumns"

    def __init__(self, source: Node, writer: str) -> None:
        self.inputs = (source,)
        self._writer = writer

    def work(self, run: Run) -> Iterator[Work]:
        names: list[str] = []
        for part in self.inputs[0].parts(run):
            if not part.rows:
                continue
            names = names or part.schema.names
            if added := [name for name in part.schema.names if name not in names]:
                raise ValueError(
                    f"{self._writer} writes values by position, but column {added[0]!r} appears only after the first "
                    "rows, which have the "
                    f"columns {names}: give every row the same columns"
                )
            yield Work(partial(_ordered, part, names), part.rows, part.ref)


def _ordered(part: Part, names: Sequence[str]) -> Iterator[Block]:
    block = part.load()
    yield tables.table({name: block[name] if name in block.column_names else pa.nulls(len(block)) for name in names})


class Rewrite(Producer):
    """Runs work that rewrites files, and gives no rows."""

    name = "Rewrite"

    def __init__(self, work: list[Work], compute: Compute) -> None:
        self._work = work
        self.compute = compute.without_speculation()

    def work(self, run: Run) -> list[Work]:
        return self._work


class WriteAfterFirstBlock(Node):
    """Calls a function in the driver with the schema of the first block, and only then starts the tasks of a step."""

    has_stage = True

    def __init__(self, source: Node, start: Callable[[pa.Schema | None], object], step: Step, compute: Compute) -> None:
        self.name = step.name
        self.inputs = (source,)
        self.compute = compute
        self._start = start
        self._step = step

    def parts(self, run: Run) -> Iterator[Part]:
        parts = (part for part in self.inputs[0].parts(run) if part.rows)
        first = list(islice(parts, 1))
        self._start(first[0].schema if first else None)
        work = (loading([part]) for part in chain(first, parts))
        forecast = Forecast(self, partial(self.planned_total, run))
        yield from run_stage(run, self.name, bundled(work, self._step.batch_rows), [self._step], self.compute, forecast)
