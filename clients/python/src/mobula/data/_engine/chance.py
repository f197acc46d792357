"""The nodes of a plan that draw lots.

The lot of a row depends only on the seed and the row's number. So a seed gives the same rows in the same order however they are cut into blocks,
on any cluster. Without a seed, each run draws one.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from functools import partial

from mobula.data._arguments import check_count
from mobula.data._blocks import columns
from mobula.data._blocks.columns import Array
from mobula.data._blocks.tables import Block
from mobula.data._engine.exchange import Exchange
from mobula.data._engine.parts import Part, Work, count_rows
from mobula.data._engine.plan import Node, Producer
from mobula.data._engine.run import Run
from mobula.data._lazy import np

_LOT = "lot of the shuffle"


def _lots(seed: int, first_row: int, rows: int) -> Array:
    """Returns a number from 0 to below 1 for each row."""
    return np.random.Generator(np.random.PCG64(seed).advance(first_row)).random(rows)


class _Random(Node):
    def __init__(self, source: Node, seed: int | None) -> None:
        check_count("seed", seed, 0)
        self.inputs, self._seed = (source,), seed

    def _draw_seed(self) -> int:
        return int.from_bytes(os.urandom(8)) if self._seed is None else self._seed


class Sample(_Random, Producer):
    """The rows whose lot is below a fraction."""

    def __init__(self, source: Node, seed: int | None, fraction: float) -> None:
        super().__init__(source, seed)
        self.name, self._fraction = f"RandomSample({fraction:g})", fraction

    def work(self, run: Run) -> Iterator[Work]:
        seed, first_row = self._draw_seed(), 0
        for part in self.inputs[0].parts(run):
            # To count here what the task will keep lets the next stage fill its batches.
            rows = len(_chosen(seed, self._fraction, first_row, part.rows))
            yield Work(partial(_sampled, seed, self._fraction, first_row, part), rows, part.ref)
            first_row += part.rows


def _chosen(seed: int, fraction: float, first_row: int, rows: int) -> Array:
    return np.flatnonzero(_lots(seed, first_row, rows) < fraction)


def _sampled(seed: int, fraction: float, first_row: int, part: Part) -> Iterator[Block]:
    yield part.load().take(columns.to_arrow(_chosen(seed, fraction, first_row, part.rows)))


class Shuffle(_Random, Producer):
    """The rows in the order of their lots."""

    name = "RandomShuffle"

    def rows(self) -> int | None:
        return self.inputs[0].rows()

    def work(self, run: Run) -> Iterator[Work]:
        exchange, seed = Exchange(run, self), self._draw_seed()
        count = exchange.partitions(min(len(exchange.sides[0]), 2 * run.widest))
        for sides in exchange.scatter([partial(_by_lot, seed, count)], count):
            yield exchange.finish(partial(_in_order_of_lots, seed), sides, count_rows(sides[0]))


def _by_lot(seed: int, partitions: int, block: Block, first_row: int) -> Iterator[Block]:
    lots = _lots(seed, first_row, len(block))
    block = block.append_column(_LOT, columns.to_arrow(lots))
    places = (lots * partitions).astype(np.min_scalar_type(partitions))  # which NumPy sorts by counting
    for rows in np.split(np.argsort(places, kind="stable"), np.cumsum(np.bincount(places))[:-1]):
        yield block.take(columns.to_arrow(rows))


def _in_order_of_lots(seed: int, block: Block) -> Block:
    if _LOT in block.column_names:
        lots, block = columns.to_numpy(block.column(_LOT)), block.drop_columns(_LOT)
    else:  # the only partition, which was not cut
        lots = _lots(seed, 0, len(block))
    return block.take(columns.to_arrow(np.argsort(lots)))


class ShuffleBlocks(_Random):
    """The blocks in random order."""

    name = "RandomizeBlockOrder"

    def parts(self, run: Run) -> Iterator[Part]:
        parts = list(Exchange(run, self).sides[0])
        for at in np.argsort(_lots(self._draw_seed(), 0, len(parts))):
            yield parts[at]
