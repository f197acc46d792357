"""The node that interleaves the blocks of several datasets."""

from __future__ import annotations

import enum
import math
from collections.abc import Iterator, Sequence

from mobula.data._engine.parts import Part
from mobula.data._engine.plan import Node
from mobula.data._engine.run import Run
from mobula.data._progress.tracker import Total, combined


class MixStoppingCondition(enum.StrEnum):
    """What `Dataset.mix` does when the next block should come from a dataset that has no more rows.

    It either stops or continues with the other datasets.
    """

    STOP_ON_SHORTEST = enum.auto()
    STOP_ON_LONGEST_DROP = enum.auto()


class Mix(Node):
    """Takes each block from the input that has given the fewest rows for its weight."""

    name = "Mix"

    def __init__(
        self, sources: Sequence[Node], weights: Sequence[float] | None, stopping: MixStoppingCondition
    ) -> None:
        self.inputs = sources
        self._stopping = MixStoppingCondition(stopping)
        self._weights = [1.0] * len(sources) if weights is None else list(weights)
        if len(self._weights) != len(sources) or not all(0 < weight < math.inf for weight in self._weights):
            raise ValueError(
                f"weights must have a positive number for each of the {len(sources)} datasets, not {weights}"
            )

    def planned_total(self, run: Run) -> Total | None:
        return (
            None
            if self._stopping == MixStoppingCondition.STOP_ON_SHORTEST
            else combined([source.total(run) for source in self.inputs])
        )

    def parts(self, run: Run) -> Iterator[Part]:
        streams = {at: source.parts(run) for at, source in enumerate(self.inputs)}
        rows = [0] * len(self.inputs)
        while streams:
            due = min(streams, key=lambda at: (rows[at] / self._weights[at], -self._weights[at]))
            if (part := next(streams[due], None)) is not None:
                rows[due] += part.rows
                yield part.counted()
            elif self._stopping == MixStoppingCondition.STOP_ON_SHORTEST:
                return
            else:
                del streams[due]
