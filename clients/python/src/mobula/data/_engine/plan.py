"""The nodes of a plan that pass rows on as they arrive. Nodes are immutable, so each operator makes a new node."""

from __future__ import annotations

import copy
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import count
from typing import TYPE_CHECKING, Self

from mobula.data._blocks import tables, unify
from mobula.data._blocks.tables import Block
from mobula.data._engine.compute import DEFAULT, Compute
from mobula.data._engine.parts import Part, Slicer, Work, common_schema, count_rows, gather, gathered, with_one_schema
from mobula.data._engine.run import Run
from mobula.data._engine.stage import run_stage
from mobula.data._engine.task import Step, WriteStep, first_rows
from mobula.data._lazy import pa
from mobula.data._progress.tracker import Forecast, Total, combined

if TYPE_CHECKING:
    from mobula.data._provenance import Provenance


class Node:
    """An operator with its inputs.

    ``varies`` is true if it is meant to give different rows or a different order in each run. ``has_stage`` is true if
    tasks run under its name. ``is_streamable`` is true if it can be applied to each batch of a stream separately.
    """

    name: str
    inputs: Sequence[Node] = ()
    compute: Compute = DEFAULT
    varies = False
    has_stage = False
    is_streamable = False

    def parts(self, run: Run) -> Iterator[Part]:
        """Yields the node's output as stored blocks."""
        raise NotImplementedError

    def offer(self, run: Run, steps: Sequence[Step]) -> Iterable[Work] | None:
        """Returns the node's work, so that the tasks that apply ``steps`` can also make its blocks.

        It returns None if it is better to store the blocks first.
        """
        return None

    def settled(self, run: Run) -> Node:
        """Returns the node that does this node's work in a run. It may run some of its inputs to make that choice."""
        return self

    def prepare(self, run: Run) -> None:
        """Finds the schema, if a source can do that before it gives rows."""

    def rows(self) -> int | None:
        """Returns the number of rows, if it is known without a run."""
        return None

    def total(self, run: Run) -> Total | None:
        """Returns how many rows the node is expected to give in a run. It is called on any thread, and never waits."""
        tracker = run.progress.tracker_of(self)
        return tracker.output() if tracker else self.planned_total(run)

    def planned_total(self, run: Run) -> Total | None:
        """Implements `total` for a node that has no stage of its own, or whose stage has not started.

        By default a node gives as many rows as its first input.
        """
        return self.inputs[0].total(run) if self.inputs else None

    def schema(self) -> pa.Schema | None:
        """Returns the schema, if it is known without a run."""
        return None

    def narrowed(self, names: Sequence[str]) -> Node:
        """Returns a node for a reader that needs only these columns. That node may leave out other columns."""
        return self

    def shortened(self, rows: int) -> Node:
        """Returns a node for a reader that needs only the first ``rows`` rows. That node may leave out later rows."""
        return self

    def with_inputs(self, inputs: Sequence[Node]) -> Self:
        """Returns the same operator with other inputs. For its reader, they must be equivalent to the current ones."""
        if all(new is old for new, old in zip(inputs, self.inputs, strict=True)):
            return self
        node = copy.copy(self)
        node.inputs = inputs
        return node

    def notes(self) -> list[str]:
        """Returns what `describe` says about the node beside its name."""
        notes = ["actors"] if self.compute.pool else []
        return notes + [f"{amount:g} {resource}" for resource, amount in self.compute.needs().items()]

    def walk(self) -> Iterator[Node]:
        """Yields all nodes of the plan, inputs first."""
        for node in self.inputs:
            yield from node.walk()
        yield self

    def describe(self, indent: str = "") -> str:
        """Returns the plan as a tree, last operator first."""
        line = indent + self.name + (f" [{', '.join(notes)}]" if (notes := self.notes()) else "")
        return "\n".join([line, *(node.describe(indent + "  ") for node in self.inputs)])


class Producer(Node):
    """A node whose blocks are made by tasks. These can be the tasks of the next stage."""

    has_stage = True

    def work(self, run: Run) -> Iterable[Work]:
        """Returns the work that makes the node's blocks."""
        raise NotImplementedError

    def offer(self, run: Run, steps: Sequence[Step]) -> Iterable[Work] | None:
        return self.work(run)

    def parts(self, run: Run) -> Iterator[Part]:
        return run_stage(
            run,
            self.name,
            bundled(self.work(run), 0),
            (),
            self.compute,
            Forecast(self, partial(self.planned_total, run)),
        )


def loading(parts: Sequence[Part]) -> Work:
    """Returns the work that loads parts into one block."""
    return Work(partial(gathered, parts), count_rows(parts), parts[0].ref if parts else None)


def bundled(work: Iterable[Work], rows: int) -> Iterable[list[Work]]:
    """Groups work into bundles of at least ``rows`` rows, as far as the row counts are known.

    If ``work`` is a list, so is the result, and its length is the number of tasks.
    """
    return list(_bundles(work, rows)) if isinstance(work, list) else _bundles(work, rows)


def _bundles(work: Iterable[Work], rows: int) -> Iterator[list[Work]]:
    bundle = []
    bundle_rows = 0
    for each in work:
        bundle.append(each)
        bundle_rows += rows if each.rows is None else each.rows
        if bundle_rows >= rows:
            yield bundle
            bundle = []
            bundle_rows = 0
    if bundle:
        yield bundle


class Stored(Node):
    """Blocks that are already stored. They have a ``provenance`` if a plan has computed them."""

    name = "Blocks"
    provenance: Provenance | None = None

    def __init__(self, stored: Sequence[Part]) -> None:
        self.stored = with_one_schema([part.counted() for part in stored])

    def parts(self, run: Run) -> Iterator[Part]:
        return iter(self.stored)

    def planned_total(self, run: Run) -> Total | None:
        return Total(self.rows())

    def rows(self) -> int:
        return count_rows(self.stored)

    def schema(self) -> pa.Schema | None:
        return common_schema(self.stored)


class Map(Node):
    """Steps that run in one task.

    With ``whole``, each task gets the input's work unchanged, even if the input asks for other resources.
    """

    has_stage = True
    is_streamable = True

    def __init__(self, source: Node, steps: Sequence[Step], compute: Compute = DEFAULT, *, whole: bool = False) -> None:
        self.name = "->".join(step.name for step in steps if step.name)
        self.inputs = (source,)
        self.steps = steps
        self.compute = compute
        self.whole = whole

    def parts(self, run: Run) -> Iterator[Part]:
        return self.settled(run)._stage(run, self)

    def settled(self, run: Run) -> Map:
        source = self.inputs[0].settled(run)
        if source is self.inputs[0]:
            return self
        return self.with_inputs([source]) if self.whole else then(source, self.steps, self.compute)

    def _stage(self, run: Run, planned: Node) -> Iterator[Part]:
        """Runs the steps. ``planned`` is the node of the plan whose rows they give."""
        source = self.inputs[0]
        name = self.name
        work = (
            source.offer(run, self.steps)
            if self.whole or (self.compute == source.compute and not self.compute.pool)
            else None
        )
        if work is None:
            loads = (loading([part]) for part in source.parts(run))
            work = list(loads) if isinstance(source, Stored) else loads
        else:
            name = f"{source.name}->{name}".removesuffix("->")
        forecast = Forecast(planned, partial(source.total, run))
        return run_stage(
            run, name, bundled(work, max(step.batch_rows for step in self.steps)), self.steps, self.compute, forecast
        )

    def planned_total(self, run: Run) -> Total | None:
        return self.inputs[0].total(run) if all(step.keeps_rows for step in self.steps) else None

    def shortened(self, rows: int) -> Node:
        at = len(self.steps)
        while at and self.steps[at - 1].keeps_rows:
            at -= 1
        if at == 0:
            return Map(Limit(self.inputs[0], rows), self.steps, self.compute)
        return Map(
            self.inputs[0], [*self.steps[:at], first_rows(rows), *self.steps[at:]], self.compute, whole=self.whole
        )


def then(node: Node, steps: Sequence[Step], compute: Compute = DEFAULT) -> Map:
    """Returns the node that applies steps to the output of another node.

    The steps run in that node's tasks, unless they need other resources or more rows. A write does not run in tasks for
    which the program has asked for extra attempts.
    """
    if isinstance(node, Map):
        ends_speculation = isinstance(steps[0], WriteStep) and node.compute.options.get("speculative_attempts")
        rides_along = steps[0].light and compute == DEFAULT and not ends_speculation
        alike = compute == node.compute and not compute.pool
        has_rows = not steps[0].batch_rows or all(step.light and step.keeps_rows for step in node.steps)
        if (rides_along or alike) and has_rows:
            return Map(node.inputs[0], [*node.steps, *steps], node.compute, whole=node.whole)
    return Map(node, steps, compute)


class Limit(Node):
    """The first rows."""

    def __init__(self, source: Node, limit: int) -> None:
        self.name = f"Limit({limit})"
        self.inputs = (source.shortened(limit),)
        self._source = source
        self.limit = limit

    def parts(self, run: Run) -> Iterator[Part]:
        parts = self.inputs[0].parts(run)
        missing = self.limit
        while (part := next(parts, None)) and part.rows < missing:
            missing -= part.rows
            yield part.counted()
        del parts  # This ends the stages before this node.
        if part:
            yield part.slice(0, missing)

    def planned_total(self, run: Run) -> Total | None:
        total = self.inputs[0].total(run) or Total(self.limit, True)
        return total._replace(rows=min(total.rows, self.limit))

    def rows(self) -> int | None:
        rows = self._source.rows()
        return None if rows is None else min(rows, self.limit)

    def schema(self) -> pa.Schema | None:
        return self._source.schema()

    def rebuilt(self, change: Callable[[Node], Node]) -> Limit:
        """Applies ``change`` to the source, and returns a new limit, which shortens the changed source."""
        return Limit(change(self._source), self.limit)

    def shortened(self, rows: int) -> Node:
        return Limit(self._source, min(rows, self.limit))


class Union(Node):
    """The rows of several nodes, one after another."""

    name = "Union"

    def __init__(self, sources: Sequence[Node]) -> None:
        self.inputs = [
            node for source in sources for node in (source.inputs if isinstance(source, Union) else [source])
        ]

    def parts(self, run: Run) -> Iterator[Part]:
        for source in self.inputs:
            source.prepare(run)
        schema = self.schema()
        for source in self.inputs:
            for part in source.parts(run):
                yield part.with_schema(schema) if schema and unify.holds(schema, part.schema) else part

    def planned_total(self, run: Run) -> Total | None:
        return combined([source.total(run) for source in self.inputs])

    def schema(self) -> pa.Schema | None:
        schemas = [source.schema() for source in self.inputs]
        try:
            return None if any(schema is None for schema in schemas) else unify.common_schema(schemas)
        except ValueError:  # The rows can still be read one block at a time.
            return None


class Zip(Producer):
    """The columns of two nodes side by side."""

    name = "Zip"

    def __init__(self, left: Node, right: Node) -> None:
        self.inputs = left, right

    def work(self, run: Run) -> Iterator[Work]:
        right = Slicer(self.inputs[1].parts(run))
        rows = 0
        for part in self.inputs[0].parts(run):
            others = right.take(part.rows)
            rows += count_rows(others)
            if count_rows(others) < part.rows:
                raise ValueError(f"zip needs datasets of the same length, but the second ends after {rows} rows")
            if part.rows:
                yield Work(partial(_zip, part.counted(), others), part.rows, part.ref)
        if right.take(1):
            raise ValueError(f"zip needs datasets of the same length, but the first ends after {rows} rows")


def _zip(left: Part, right: Sequence[Part]) -> Iterator[Block]:
    block = left.load()
    other = gather(right)
    for name, values in zip(other.column_names, other.columns, strict=True):
        candidates = (f"{name}_{n}" if n else name for n in count())
        block = tables.with_column(block, next(each for each in candidates if each not in block.column_names), values)
    yield block


class Rebatch(Producer):
    """The same rows in blocks of a given length."""

    is_streamable = True

    def __init__(self, source: Node, block_rows: int) -> None:
        self.name = f"Repartition({block_rows} rows)"
        self.inputs = (source,)
        self._block_rows = block_rows

    def work(self, run: Run) -> Iterator[Work]:
        slicer = Slicer(self.inputs[0].parts(run))
        while parts := slicer.take(self._block_rows):
            yield loading(parts)
