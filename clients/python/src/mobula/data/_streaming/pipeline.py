"""Turns the plan of a stream into the plans of its batches."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from mobula.data._engine.joins import Joined
from mobula.data._engine.parts import Part
from mobula.data._engine.plan import Map, Node
from mobula.data._engine.run import Run
from mobula.data._engine.task import Step
from mobula.data._streaming.feed import Feed


class Endless(Node):
    """Stands for the reader of each batch."""

    def __init__(self, feed: Feed) -> None:
        self.name = f"Stream({feed.name})"
        self.feed = feed

    def parts(self, run: Run) -> Iterator[Part]:
        raise ValueError(
            f"{self.name} never ends, so it cannot be counted, iterated or written as a whole: "
            "run it with mobula.data.streaming.Stream(dataset, sink, checkpoint_path).run()"
        )


class _PoolOutput(Node):
    """Keeps the steps of a sink out of a pool. Those steps differ in each batch, and an actor loads its steps once."""

    name = "PoolOutput"

    def __init__(self, source: Node) -> None:
        self.inputs = (source,)

    def parts(self, run: Run) -> Iterator[Part]:
        return self.inputs[0].parts(run)


def _sources(plan: Node) -> list[Endless]:
    return [node for node in plan.walk() if isinstance(node, Endless)]


def _check(node: Node) -> None:
    """Raises ValueError unless an operator gives the same rows wherever the stream is cut into batches."""
    sides = [at for at, each in enumerate(node.inputs) if _sources(each)]
    if not sides or node.is_streamable:
        return
    if isinstance(node, Joined) and len(sides) == 1 and sides[0] in node.join.streamable_sides:
        return
    if len(node.inputs) > 1:
        raise ValueError(
            f"a stream cannot have this {node.name}, because it needs state across batches. A stream can only be "
            "joined with a bounded dataset, and only if the result has no rows of that dataset alone"
        )
    raise ValueError(
        f"a stream cannot have the operator {node.name} in its plan, because it needs state across batches: as with "
        "sort, groupby, distinct and limit, its result depends on other rows, or on the number of a row. "
        "To apply it within each batch, do so in the sink. "
        "For totals over all batches, let the sink call a durable actor"
    )


class Pipeline:
    """The plan of a stream.

    Attributes:
        feed: its source.
    """

    def __init__(self, plan: Node) -> None:
        """Raises ValueError if the plan is not that of a stream, or needs state across batches."""
        if not (sources := _sources(plan)):
            raise ValueError("a Stream needs a dataset that starts with read_stream or read_new_files")
        for node in plan.walk():
            _check(node)
        self.feed = sources[0].feed
        self._plan = _PoolOutput(plan) if plan.compute.pool else plan

    def pooled_steps(self) -> list[Sequence[Step]]:
        """Returns the steps of each operator that runs in actors."""
        return [node.steps for node in self._plan.walk() if isinstance(node, Map) and node.compute.pool]

    def reading(self, reader: Node) -> Node:
        """Returns the plan of the batch that a reader gives."""

        def replaced(node: Node) -> Node:
            return reader if isinstance(node, Endless) else node.with_inputs(list(map(replaced, node.inputs)))

        return replaced(self._plan)
