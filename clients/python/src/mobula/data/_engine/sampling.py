"""Operators that sample or shuffle rows.

Each row gets a random number, called its lot, that depends only on the seed and the row's number. A seed therefore
gives the same rows in the same order on any cluster, however the rows are divided into blocks. Without a seed, each run
chooses a random seed.
"""

from __future__ import annotations

import enum
import os
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from typing import TypeAlias

from mobula._library_api.ray_options import ray_keywords, refuse_attributes
from mobula.data._arguments import check_count
from mobula.data._blocks import columns, tables
from mobula.data._blocks.columns import Array
from mobula.data._blocks.tables import Block
from mobula.data._engine.compute import Compute
from mobula.data._engine.exchange import Exchange
from mobula.data._engine.parts import Part, Slicer, Work, count_rows, gather
from mobula.data._engine.plan import Node, Producer
from mobula.data._engine.run import Epoch, Run
from mobula.data._lazy import np
from mobula.data._progress.tracker import Total

_LOT = "lot of the shuffle"


@refuse_attributes("create_seed_config get_seed_tuple use_timestamp_as_default")
@ray_keywords(hints="use_timestamp_as_default")  # Without a seed, each run is different either way.
@dataclass(frozen=True, slots=True)
class RandomSeedConfig:
    """The seed of a random operator.

    Attributes:
        seed: without one, each run is different.
        reseed_after_execution: each run, such as an epoch, gets another seed. The sequence of seeds is the same each
            time the program runs.
    """

    seed: int | None = None
    reseed_after_execution: bool = True

    def __post_init__(self) -> None:
        check_count("seed", self.seed, 0)


Seed: TypeAlias = int | RandomSeedConfig | None
"""A plain number is the seed of every run."""


class Purpose(enum.IntEnum):
    """The use of random numbers. With the same seed, the numbers for different purposes are independent."""

    LOTS = 0
    COLUMN = 1
    SPLIT = 2


class Seeds:
    """The seeds for the runs of an operator. ``vary`` is false if every run gets the same seed."""

    def __init__(self, seed: Seed, purpose: Purpose = Purpose.LOTS) -> None:
        config = seed if isinstance(seed, RandomSeedConfig) else RandomSeedConfig(seed, reseed_after_execution=False)
        self._seed = config.seed
        self._purpose = purpose
        self._runs = 0
        self.is_given = config.seed is not None
        self.vary = config.seed is None or config.reseed_after_execution

    def draw(self, epoch: Epoch | None = None) -> int:
        """Returns the seed of a new run, or that of an epoch."""
        if self._seed is None:
            return int.from_bytes(os.urandom(16)) if epoch is None else epoch.new_seed()
        if epoch is None:
            run, self._runs = self._runs, self._runs + self.vary
        else:
            run = epoch.number * self.vary
        return int(self._seed) + (run << 128) + (self._purpose << 192)


def lots(seed: int, first_row: int, rows: int) -> Array:
    """Returns a number from 0 to below 1 for each row."""
    return np.random.Generator(np.random.PCG64(seed).advance(first_row)).random(rows)


class _Random(Node):
    def __init__(self, source: Node, seed: Seed) -> None:
        self.inputs = (source,)
        self._seeds = Seeds(seed)
        self.varies = self._seeds.vary


class Sample(_Random, Producer):
    """Keeps the rows whose random number is below a fraction."""

    def __init__(self, source: Node, seed: Seed, fraction: float) -> None:
        super().__init__(source, seed)
        self.name = f"RandomSample({fraction:g})"
        self._fraction = fraction
        self.is_streamable = not self._seeds.is_given  # A seed would choose the same positions in each batch.

    def planned_total(self, run: Run) -> Total | None:
        total = self.inputs[0].total(run)
        return total and Total(round(total.rows * self._fraction), True)

    def work(self, run: Run) -> Iterator[Work]:
        seed = self._seeds.draw(run.epoch)
        first_row = 0
        for part in self.inputs[0].parts(run):
            # Counting the rows that the task will keep lets the next stage fill its batches.
            rows = len(_chosen(seed, self._fraction, first_row, part.rows))
            yield Work(partial(_sampled, seed, self._fraction, first_row, part.counted()), rows, part.ref)
            first_row += part.rows


def _chosen(seed: int, fraction: float, first_row: int, rows: int) -> Array:
    return np.flatnonzero(lots(seed, first_row, rows) < fraction)


def _sampled(seed: int, fraction: float, first_row: int, part: Part) -> Iterator[Block]:
    yield tables.take(part.load(), _chosen(seed, fraction, first_row, part.rows))


class Shuffle(_Random, Producer):
    """Orders the rows by their random numbers."""

    name = "RandomShuffle"

    def rows(self) -> int | None:
        return self.inputs[0].rows()

    def work(self, run: Run) -> Iterator[Work]:
        exchange = Exchange(run, self)
        seed = self._seeds.draw(run.epoch)
        count = exchange.partitions(min(len(exchange.sides[0]), 2 * run.widest))
        for sides in exchange.scatter([partial(_by_lot, seed, count)], count):
            yield exchange.finish(partial(_in_order_of_lots, seed), sides, count_rows(sides[0]))


def _by_lot(seed: int, partitions: int, block: Block, first_row: int) -> Iterator[Block]:
    drawn = lots(seed, first_row, len(block))
    block = block.append_column(_LOT, columns.to_arrow(drawn))
    # NumPy sorts small integer types with a counting sort.
    places = (drawn * partitions).astype(np.min_scalar_type(partitions))
    for rows in np.split(np.argsort(places, kind="stable"), np.cumsum(np.bincount(places))[:-1]):
        yield tables.take(block, rows)


def _in_order_of_lots(seed: int, block: Block) -> Block:
    if _LOT in block.column_names:
        drawn, block = columns.to_numpy(block.column(_LOT)), block.drop_columns(_LOT)
    else:  # There is only one partition, so `_by_lot` was not called.
        drawn = lots(seed, 0, len(block))
    return tables.take(block, np.argsort(drawn))


class ShuffleBlocks(_Random):
    """The blocks in random order."""

    name = "RandomizeBlockOrder"

    def parts(self, run: Run) -> Iterator[Part]:
        parts = list(Exchange(run, self).sides[0])
        for at in np.argsort(lots(self._seeds.draw(run.epoch), 0, len(parts))):
            yield parts[at]


class ShuffleBatches(_Random, Producer):
    """Orders the rows of each batch by their random numbers. Without a size, each block is a batch."""

    name = "ShuffleBatches"
    is_streamable = True

    def __init__(self, source: Node, seed: Seed, size: int | None, compute: Compute) -> None:
        super().__init__(source, seed)
        self.size = size
        self.compute = compute

    def rows(self) -> int | None:
        return self.inputs[0].rows()

    def work(self, run: Run) -> Iterator[Work]:
        seed = self._seeds.draw(run.epoch)
        first_row = 0
        for parts in _whole_batches(self.inputs[0].parts(run), self.size or 1):
            rows = count_rows(parts)
            yield Work(partial(_shuffled_batches, seed, self.size or rows, first_row, parts), rows, parts[0].ref)
            first_row += rows


def _whole_batches(parts: Iterator[Part], size: int) -> Iterator[list[Part]]:
    """Yields about one block at a time, cut at a multiple of ``size`` rows, and then the remaining rows."""
    held: list[Part] = []
    for part in parts:
        slicer = Slicer([*held, part])
        ready = slicer.take((count_rows(held) + part.rows) // size * size)
        held = slicer.take(size)
        if ready:
            yield ready
    if held:
        yield held


def _shuffled_batches(seed: int, size: int, first_row: int, parts: Sequence[Part]) -> Iterator[Block]:
    block = gather(parts)
    yield tables.take(block, np.lexsort((lots(seed, first_row, len(block)), np.arange(len(block)) // size)))
