"""The node at which a plan begins."""

from __future__ import annotations

import copy
import math
from collections.abc import Collection, Iterable, Iterator, Sequence
from functools import partial
from itertools import chain, pairwise
from typing import TYPE_CHECKING, NamedTuple

from mobula.data._blocks import tables
from mobula.data._blocks.tables import Block
from mobula.data._engine.compute import Compute
from mobula.data._engine.conditions import Condition
from mobula.data._engine.effects import Filters, effect_of
from mobula.data._engine.exchange import Repartition
from mobula.data._engine.parts import Part, Work
from mobula.data._engine.plan import Node, bundled
from mobula.data._engine.run import Run
from mobula.data._engine.stage import run_stage
from mobula.data._engine.task import RESIZE, Step, first_rows
from mobula.data._lazy import pa
from mobula.data._progress.tracker import Forecast, Total

if TYPE_CHECKING:
    from mobula.data._io.files import Files


class Definition(NamedTuple):
    """Everything that decides which rows a source gives: its files, if it has any, and the options of its reader."""

    files: Files | None
    options: object


class Source:
    """Where rows come from.

    Attributes:
        repeatable: each piece gives the same rows in the same order whenever it is read.
        varies: the pieces come in another order in each run.
        may_be_endless: a piece may wait for messages, and never end.
    """

    name: str
    repeatable = True
    varies = False
    may_be_endless = False

    def prepare(self, run: Run, compute: Compute) -> None:
        """Is called in each run before `pieces`. It may run a stage of its own."""

    def pieces(self, tasks: int, block_bytes: int) -> list[tuple[Work, int]]:
        """Returns the smallest pieces that can be read independently, each with an estimate of its bytes.

        ``tasks`` is the desired number of pieces.
        """
        raise NotImplementedError

    def rows(self) -> int | None:
        """Returns the number of rows, if it can be found without reading them."""
        return None

    def total(self) -> Total | None:
        """Returns what is already known about the number of rows. It reads nothing, and is called on any thread."""
        return None

    def schema(self) -> pa.Schema | None:
        """Returns the schema, if it can be found without reading rows."""
        return None

    def column_names(self) -> Sequence[str] | None:
        """Returns the columns of every block, if they can be found without reading rows.

        It may cost less than `schema`.
        """
        return getattr(self.schema(), "names", None)

    def narrowed(self, names: Sequence[str]) -> Source:
        """Returns a source that has these columns, and may leave out others.

        It keeps all rows, even if no column is named. It may raise ValueError for a column that it does not have.
        """
        return self

    def pruned(self, names: Sequence[str]) -> Source:
        """Like `narrowed`, but for columns that the optimizer has chosen. Pruning does not change their types."""
        return self.narrowed(names)

    def encoded(self, names: Sequence[str]) -> Source:
        """Returns a source whose blocks may have these columns as unordered dictionaries, where that is faster."""
        return self

    def filtered(self, condition: Condition) -> Source:
        """Returns a source that has the rows that meet a condition, in their order, and may leave out others.

        The plan still applies its filter. The schema stays the same, even if no row is left. A source that skips
        nothing returns itself.
        """
        return self

    def shortened(self, rows: int) -> Source:
        """Returns a source that has the first ``rows`` rows, and may leave out later ones."""
        return self

    def paths(self) -> list[str]:
        """Returns the files that are read."""
        return []

    def definition(self) -> Definition | None:
        """Returns the definition of the rows, or None if they can change unnoticed, as in a database."""
        return None


class Read(Node):
    """Reads a source. ``blocks`` is how many blocks the program wants. ``limit`` is the most rows that are needed."""

    has_stage = True

    def __init__(self, source: Source, compute: Compute, blocks: int | None = None, limit: int | None = None) -> None:
        self.name = source.name
        self.source = source
        self.compute = compute
        self._blocks = blocks
        self._limit = limit
        self._pushed: tuple[str, ...] = ()  # Descriptions of the optimizations that were pushed into the source.
        self.varies = source.varies

    def prepare(self, run: Run) -> None:
        self.source.prepare(run, self.compute)

    def _wanted(self, run: Run) -> int:
        return self._blocks or 2 * run.widest

    def _work(self, run: Run, pieces: Sequence[tuple[Work, int]]) -> list[Work]:
        """Returns one Work for each task."""
        if self._blocks or not pieces:
            bounds = tables.even_bounds(len(pieces), self._wanted(run))
        else:
            bounds = _bounds_by_size([max(1, size) for _, size in pieces], self._wanted(run), 2 * run.block_bytes)
        # A task that needs only a few rows should not read a whole block first.
        block_bytes = run.block_bytes if self._limit is None else None
        all_bytes = sum(max(1, size) for _, size in pieces)
        repeatable = self.source.repeatable
        return [
            _joined(pieces[a:b], all_bytes, block_bytes, repeatable, run.allows_pickles)
            for a, b in pairwise(bounds)
            if b > a
        ]

    def work(self, run: Run) -> list[Work]:
        """Returns the work of each task that reads the source."""
        self.prepare(run)
        return self._work(run, self.source.pieces(self._wanted(run), run.block_bytes))

    def offer(self, run: Run, steps: Sequence[Step]) -> list[Work] | None:
        work = self.work(run)
        # User functions should run on all CPUs, even if there is only one file.
        is_cheap = all(step.light or (self._pushed and _only_filters(step)) for step in steps)
        enough = self._blocks or (1 if is_cheap else run.width(self.compute))
        fills_batches = not any(step.batch_rows for step in steps) or all(each.rows is not None for each in work)
        return work if len(work) >= enough and fills_batches else None

    def parts(self, run: Run) -> Iterator[Part]:
        self.prepare(run)
        pieces = self.source.pieces(self._wanted(run), run.block_bytes)
        work = self._work(run, pieces)
        if self._blocks and len(work) < self._blocks and self._limit is None:
            yield from Repartition(Read(self.source, self.compute), self._blocks).parts(run)
            return
        steps = [] if self._limit is None else [first_rows(self._limit), RESIZE]
        blocks = max(1, len(work), sum(size for _, size in pieces) // run.block_bytes)
        cuts = 1 if blocks >= run.widest else math.ceil(self._wanted(run) / blocks)
        for part in run_stage(run, self.name, bundled(work, 0), steps, self.compute, Forecast(self, self.source.total)):
            for start, stop in pairwise(tables.even_bounds(part.rows, max(1, min(cuts, part.rows)))):
                yield part.slice(start, stop)

    def planned_total(self, run: Run) -> Total | None:
        return self.source.total()

    def rows(self) -> int | None:
        return self.source.rows()

    def schema(self) -> pa.Schema | None:
        return self.source.schema()

    def narrowed(self, names: Sequence[str]) -> Node:
        return Read(self.source.narrowed(names), self.compute, self._blocks, self._limit)

    def pruned(self, names: Sequence[str]) -> Read:
        """Returns the node for `Source.pruned`. If a column is missing, the operator that names it raises the error."""
        try:
            return self._with_source(self.source.pruned(names), f"columns: {' '.join(names) or 'any one'}")
        except ValueError:
            return self

    def filtered(self, condition: Condition) -> Read:
        """Returns the node for `Source.filtered`."""
        return self._with_source(self.source.filtered(condition), f"skips by: {condition}")

    def encoded(self, names: Collection[str]) -> Read:
        """Returns the node for `Source.encoded`."""
        return self._with_source(self.source.encoded(sorted(names)), f"dictionaries: {' '.join(sorted(names))}")

    def _with_source(self, source: Source, note: str) -> Read:
        if source is self.source:
            return self
        node = copy.copy(self)
        node.source = source
        node._pushed = (*self._pushed, note)
        return node

    def notes(self) -> list[str]:
        return [*super().notes(), *self._pushed]

    def shortened(self, rows: int) -> Node:
        return Read(self.source.shortened(rows), self.compute, self._blocks, rows)


def _only_filters(step: Step) -> bool:
    """Reports whether a step is a filter with simple conditions. Such a filter is faster than storing its input."""
    return isinstance(effect := effect_of(step), Filters) and effect.is_pure and effect.condition is not None


def _bounds_by_size(sizes: Sequence[int], tasks: int, task_bytes: int) -> list[int]:
    """Returns the bounds that divide pieces among about ``tasks`` tasks, or more if the tasks would be large."""
    target = min(task_bytes, sum(sizes) / tasks)
    bounds = [0]
    held = 0
    for at, size in enumerate(sizes):
        if held and held + size / 2 > target:
            bounds.append(at)
            held = 0
        held += size
    return [*bounds, len(sizes)]


def _joined(
    pieces: Sequence[tuple[Work, int]], all_bytes: int, block_bytes: int | None, repeatable: bool, allows_pickles: bool
) -> Work:
    work = [each for each, _ in pieces]
    share = sum(max(1, size) for _, size in pieces) / all_bytes
    rows = [each.rows for each in work if each.rows is not None]
    return Work(
        partial(_read, work, block_bytes, allows_pickles),
        sum(rows) if len(rows) == len(work) else None,
        repeatable=repeatable,
        share=share,
        unjoined=None if block_bytes is None else partial(_read, work, None, allows_pickles),
    )


def _read(work: Sequence[Work], block_bytes: int | None, allows_pickles: bool) -> Iterable[Block]:
    read = chain.from_iterable(each.make() for each in work)
    blocks = read if allows_pickles else map(tables.without_pickles, read)
    return blocks if block_bytes is None else tables.by_bytes(blocks, block_bytes)
