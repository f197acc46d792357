"""The nodes of a plan that need all of their input before they give a row. What does not fit the object store meanwhile lies on disk.

An exchange has two halves. Tasks cut the input into shards, each for one partition; then a task for each partition joins its shards. Rows are
partitioned by ranges of their keys, which a sample chooses, also where a hash would do: that needs no hash that agrees between types, and the
results come out sorted.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import pairwise
from typing import TypeAlias

from mobula.data._blocks import columns, tables
from mobula.data._blocks.keys import Order
from mobula.data._blocks.tables import Block
from mobula.data._engine.parts import Cutter, Part, Work, common_schema, count_rows, gather
from mobula.data._engine.plan import Node, Producer, loading
from mobula.data._engine.run import Run
from mobula.data._engine.stage import run_stage
from mobula.data._engine.stats import StageStats
from mobula.data._engine.task import Step
from mobula.data._lazy import np

Assign: TypeAlias = Callable[[Block, int], Iterable[Block]]
"""Gives the rows of a block for each partition in turn. It is told the number of the block's first row in the input."""

_PARTITION_BYTES = 32 << 20
_SHARD_BYTES = 256 << 10
_SAMPLES_PER_PARTITION = 100


class Exchange:
    """The rows that a node holds during a run: for each of its inputs, the parts that have not moved on yet."""

    def __init__(self, run: Run, node: Node) -> None:
        self._run, self._name = run, node.name
        self._stats = StageStats(f"{node.name}: input")
        self.sides = [deque(self._holding(source.parts(run))) for source in node.inputs]
        self.empty = [tables.empty(common_schema(side)) for side in self.sides]
        self._stats.blocks, self._stats.rows = sum(map(len, self.sides)), sum(map(count_rows, self.sides))
        self._stats.output_bytes = self._stats.held_bytes
        run.stats.stages.append(self._stats)
        # n partitions make n² shards. Partitions grow with the root of the input, so that shards do not become tiny.
        self._partition_bytes = max(_PARTITION_BYTES, math.isqrt(self._stats.output_bytes * _SHARD_BYTES))

    def _holding(self, parts: Iterable[Part]) -> Iterator[Part]:
        for part in parts:
            self._stats.hold(part.nbytes)
            yield part

    def handed_on(self, parts: list[Part]) -> list[Part]:
        """Takes note that parts are held no more."""
        self._stats.hold(-sum(part.nbytes for part in parts))
        return parts

    def partitions(self, least: int) -> int:
        """Returns into how many partitions the rows should go."""
        return max(1, min(self._stats.rows, max(least, math.ceil(self._stats.output_bytes / self._partition_bytes))))

    def _bundles(self, parts: deque[Part]) -> Iterator[list[Part]]:
        """Empties a queue, in portions of the size of a partition."""
        bundle, size = [], 0
        while parts:
            if (part := parts.popleft()).rows:
                bundle.append(part)
                size += part.nbytes
            if bundle and (size >= self._partition_bytes or not parts):
                yield bundle
                bundle, size = [], 0

    def bounds(self, orders: Sequence[Order], partitions: int) -> Block:
        """Returns the keys at which the second and each later partition begin."""
        if partitions == 1 or not self._stats.rows:
            return tables.table({})
        fraction = min(1.0, _SAMPLES_PER_PARTITION * partitions / self._stats.rows)
        sides = zip(orders, self.sides, strict=True)
        work = [[Work(partial(_sample, order, fraction, bundle))] for order, side in sides for bundle in self._bundles(side.copy())]
        keys = gather(list(run_stage(self._run, f"{self._name}: sample", work, ())))
        chosen = columns.to_arrow(np.arange(1, partitions) * len(keys) // partitions)
        return keys.take(orders[0].indices(keys).take(chosen))

    def _cuts(self, parts: deque[Part], assign: Assign) -> Iterator[list[Work]]:
        first_row = 0
        for bundle in self._bundles(parts):
            yield [Work(partial(_cut, assign, self.handed_on(bundle), first_row, self._run.block_bytes), near=bundle[0].ref)]
            first_row += count_rows(bundle)

    def scatter(self, assigns: Sequence[Assign], partitions: int) -> Iterator[list[list[Part]]]:
        """Yields for each partition the shards of each input."""
        shards: deque[list[list[Part]]] = deque([[] for _ in self.sides] for _ in range(partitions))
        for at, (side, assign) in enumerate(zip(self.sides, assigns, strict=True)):
            if partitions == 1:
                shards[0][at] = list(side)
                continue
            for part in self._holding(run_stage(self._run, f"{self._name}: partition", self._cuts(side, assign), ())):
                shards[part.partition][at].append(replace(part, partition=0))
        while shards:
            yield [self.handed_on(parts) for parts in shards.popleft()]

    def finish(self, combine: Callable[..., Block], sides: Sequence[Sequence[Part]], rows: int | None = None, *, one_block: bool = False) -> Work:
        """Returns the work that calls a function with a partition's block of each input."""
        return Work(partial(_finish, combine, sides, self.empty, None if one_block else self._run.block_bytes), rows)


def _sample(order: Order, fraction: float, parts: Sequence[Part]) -> Iterator[Block]:
    random = np.random.default_rng(0)
    chosen = (columns.to_arrow(random.choice(part.rows, math.ceil(part.rows * fraction), replace=False)) for part in parts)
    yield tables.concat([order.keys(part.load()).take(rows) for part, rows in zip(parts, chosen, strict=True)])


def _cut(assign: Assign, parts: Sequence[Part], first_row: int, block_bytes: int) -> Iterator[tuple[int, Block]]:
    for partition, rows in enumerate(assign(gather(parts).combine_chunks(), first_row)):
        for shard in filter(len, tables.split_bytes(rows, block_bytes)):
            yield partition, shard


def _by_range(order: Order, bounds: Block, block: Block, first_row: int) -> Iterator[Block]:
    return (block.take(columns.to_arrow(rows)) for rows in order.partition(block, bounds))


def _finish(combine: Callable[..., Block], sides: Sequence[Sequence[Part]], empty: Sequence[Block], block_bytes: int | None) -> list[Block]:
    block = combine(*(gather(parts) if count_rows(parts) else blank for parts, blank in zip(sides, empty, strict=True)))
    return [block] if block_bytes is None else tables.split_bytes(block, block_bytes)


class ByKey(Producer):
    """Brings rows with the same keys together, and calls ``combine`` with each partition's block of each input.

    Args:
        partitions: the least number of partitions, by default so many that all CPUs have work. There are more if they would be large.
        exact: there are just that many, and each gives one block.
        bounds: the keys at which partitions begin, in place of sampled ones.
    """

    def __init__(
        self,
        name: str,
        sources: Sequence[tuple[Node, Order]],
        combine: Callable[..., Block],
        partitions: int | None = None,
        *,
        exact: bool = False,
        bounds: Block | None = None,
    ) -> None:
        self.name, self.inputs, self._orders = name, [node for node, _ in sources], [order for _, order in sources]
        self._combine, self._partitions, self._exact, self._bounds = combine, partitions, exact, bounds

    def offer(self, run: Run, steps: Sequence[Step]) -> Iterable[Work] | None:
        return None if any(step.batch_rows for step in steps) else self.work(run)  # how many rows a partition gives is not known

    def work(self, run: Run) -> Iterator[Work]:
        exchange = Exchange(run, self)
        count = self._partitions or 2 * run.widest
        if not self._exact:
            count = exchange.partitions(count) if self._orders[0].names else 1
        bounds = exchange.bounds(self._orders, count) if self._bounds is None else self._bounds
        for sides in exchange.scatter([partial(_by_range, order, bounds) for order in self._orders], count):
            if any(sides) or self._exact:
                yield exchange.finish(self._combine, sides, one_block=self._exact)


class Repartition(Producer):
    """The same rows in a given number of blocks."""

    def __init__(self, source: Node, blocks: int) -> None:
        self.name, self.inputs, self._blocks = f"Repartition({blocks})", (source,), blocks

    def rows(self) -> int | None:
        return self.inputs[0].rows()

    def work(self, run: Run) -> Iterator[Work]:
        exchange = Exchange(run, self)
        parts = exchange.sides[0]
        bounds = tables.even_bounds(count_rows(parts), self._blocks)
        cutter = Cutter(parts.popleft() for _ in range(len(parts)))
        for start, stop in pairwise(bounds):
            yield loading(exchange.handed_on(cutter.take(stop - start))) if stop > start else Work(partial(list, exchange.empty), 0)
