"""The nodes of a plan that need all of their input before they can give a row.

Input that does not fit in the object store is spilled to disk.

An exchange has two phases. First, tasks cut the input into shards, each of which belongs to one partition. Then one
task for each partition combines its shards. Rows are partitioned by ranges of their keys, and the ranges are chosen
from a sample. Ranges are used even where hashing would work, because they need no hash function that agrees between
types, and they give sorted results.

The keys decide which rows a shard or an output block contains. If a function generates random keys, a block that is
reconstructed after the loss of a node has different rows than the lost block. To detect this, a task that reads the
input of an exchange by keys gives a checksum of the keys as its `Layout`.
"""

from __future__ import annotations

import math
from collections import Counter, deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import pairwise
from typing import TypeAlias

from mobula.data._blocks import columns, tables
from mobula.data._blocks.columns import Array
from mobula.data._blocks.keys import Order
from mobula.data._blocks.tables import Block
from mobula.data._engine import category_keys
from mobula.data._engine.compute import DEFAULT
from mobula.data._engine.parts import Part, Slicer, Work, common_schema, count_rows, gather, with_one_schema
from mobula.data._engine.plan import Node, Producer, loading, then
from mobula.data._engine.position import Layout, checksum
from mobula.data._engine.run import Run
from mobula.data._engine.stage import run_stage
from mobula.data._engine.stats import StageStats
from mobula.data._engine.task import RESIZE, Step
from mobula.data._lazy import np, pa
from mobula.data._progress.tracker import Forecast, Total

Assign: TypeAlias = Callable[[Block, int], Iterable[Block]]
"""Splits a block into the rows for each partition, in order. The int is the input row number at which it starts."""

Deciding: TypeAlias = Callable[[Block], Block]
"""Selects the columns of an input that must stay the same when its blocks are reconstructed."""

_PARTITION_BYTES = 32 << 20
_SHARD_BYTES = 256 << 10
_PINNED_BLOCKS_MAX = 4
"""The most blocks that a task may pin in the object store at once. A run's budget allows this many for each CPU."""
_SAMPLES_PER_PARTITION = 100
_ROW = "row"


class Exchange:
    """The rows that a node holds during a run. For each input, it keeps the parts that it has not yet passed on."""

    def __init__(self, run: Run, node: Node, deciding: Sequence[Deciding] = ()) -> None:
        self._run = run
        self._name = node.name
        run.progress.last_node = None
        # There is one function for each input. They are cleared once the inputs have been cut into shards.
        self._deciding: Sequence[Deciding | None] = deciding or [None] * len(node.inputs)
        self._stats = StageStats(f"{node.name}: input")
        self.sides = [deque(with_one_schema(list(self._holding(source.parts(run))))) for source in node.inputs]
        self.empty = [tables.empty(common_schema(side)) for side in self.sides]
        self._stats.blocks, self._stats.rows = sum(map(len, self.sides)), sum(map(count_rows, self.sides))
        self._stats.output_bytes = self._stats.held_bytes
        run.stats.stages.append(self._stats)
        # n partitions need n² shards. Partitions grow with the square root of the input's size, so that shards do not
        # become tiny.
        least = math.isqrt(self._stats.output_bytes * _SHARD_BYTES)
        # Each shard costs the driver a millisecond, so partitions grow faster while the run has room for them.
        roomy = min(4 * least, 4 * _PARTITION_BYTES, 8 * run.block_bytes)
        self._partition_bytes = max(_PARTITION_BYTES, least, roomy)

    def _holding(self, parts: Iterable[Part]) -> Iterator[Part]:
        for part in parts:
            self._stats.hold(part.nbytes)
            yield part.counted()

    def handed_on(self, parts: list[Part]) -> list[Part]:
        """Records that the exchange no longer holds these parts, and returns them."""
        self._stats.hold(-sum(part.nbytes for part in parts))
        return parts

    def partitions(self, least: int) -> int:
        """Returns the number of partitions for the rows."""
        needed = math.ceil(self._stats.output_bytes / self._partition_bytes)
        if needed <= 2 and self._stats.output_bytes <= _PINNED_BLOCKS_MAX * self._run.block_bytes:
            needed = 1  # Cutting the rows in two takes longer than processing both halves in one task.
        elif needed > self._run.cpus:
            needed += -needed % self._run.cpus  # Round up, so that no CPU is idle at the end.
        return max(1, min(self._stats.rows, max(least, needed)))

    def _bundles(self, parts: deque[Part]) -> Iterator[tuple[list[Part], int]]:
        """Empties a queue in bundles of about one partition's size. Yields each with the number of its first row."""
        bundle = []
        size = 0
        first_row = 0
        while parts:
            if (part := parts.popleft()).rows:
                bundle.append(part)
                size += part.nbytes
            if bundle and (size >= self._partition_bytes or not parts):
                yield bundle, first_row
                bundle, size, first_row = [], 0, first_row + count_rows(bundle)

    def bounds(self, orders: Sequence[Order], partitions: int) -> tuple[Block, Array | None]:
        """Returns the keys at which the second and each later partition begin.

        It also returns the number of the row that each key was taken from.

        The numbers are None if no key fills more than an eighth of a partition, because dividing the rows of one key
        takes time.
        """
        if partitions == 1 or not self._stats.rows:
            return tables.table({}), None
        fraction = min(1.0, _SAMPLES_PER_PARTITION * partitions / self._stats.rows)
        work = [
            [Work(partial(_sample, order, fraction, bundle, first_row))]
            for order, side in zip(orders, self.sides, strict=True)
            for bundle, first_row in self._bundles(side.copy())
        ]
        sample = gather(list(run_stage(self._run, f"{self._name}: sample", work, ())))
        ranks = orders[0].indices(sample.drop_columns(_ROW))
        chosen = tables.take(sample, ranks[np.arange(1, partitions) * len(sample) // partitions])
        is_skewed = _most_frequent(sample.drop_columns(_ROW)) > max(1, len(sample) // (partitions * 8))
        return chosen.drop_columns(_ROW), columns.to_numpy(chosen.column(_ROW), writable=True) if is_skewed else None

    def _cuts(self, parts: deque[Part], assign: Assign, deciding: Deciding | None) -> Iterator[list[Work]]:
        for bundle, first_row in self._bundles(parts):
            yield [
                Work(
                    partial(_cut, assign, deciding, self.handed_on(bundle), first_row, self._run.block_bytes),
                    near=bundle[0].ref,
                )
            ]

    def scatter(self, assigns: Sequence[Assign], partitions: int) -> Iterator[list[list[Part]]]:
        """Yields for each partition the shards of each input."""
        shards: deque[list[list[Part]]] = deque([[] for _ in self.sides] for _ in range(partitions))
        if partitions == 1:
            shards[0] = list(map(list, self.sides))
        else:
            for at, (side, assign, deciding) in enumerate(zip(self.sides, assigns, self._deciding, strict=True)):
                cuts = self._cuts(side, assign, deciding)
                forecast = Forecast(total=partial(Total, count_rows(side)))
                compute = DEFAULT.without_speculation()  # A task gives more shards than it could return at once.
                for part in self._holding(
                    run_stage(self._run, f"{self._name}: partition", cuts, (), compute, forecast)
                ):
                    shards[part.partition][at].append(replace(part, partition=0))
            # The origin of each shard includes the layout, and is verified when the shard is loaded.
            self._deciding = [None] * len(self.sides)
        while shards:
            yield [self.handed_on(parts) for parts in shards.popleft()]

    def finish(
        self,
        combine: Callable[..., Block],
        sides: Sequence[Sequence[Part]],
        rows: int | None = None,
        *,
        one_block: bool = False,
    ) -> Work:
        """Returns the work that calls a function with a partition's block of each input."""
        share = sum(map(count_rows, sides)) / max(1, self._stats.rows)
        return Work(
            partial(_finish, combine, self._deciding, sides, self.empty, self._run.block_bytes, one_block),
            rows,
            share=share,
        )


def _most_frequent(keys: Block) -> int:
    """Returns how often the most frequent key of a small sample occurs.

    Grouping with Arrow would import pandas into the driver.
    """
    # Times are counted as integers, because Python's classes cannot hold all of them.
    plain = (
        values.cast(f"int{values.type.bit_width}") if pa.types.is_temporal(values.type) else values
        for values in keys.columns
    )
    return max(Counter(map(repr, zip(*map(columns.to_list, plain), strict=True))).values(), default=0)


def _sample(order: Order, fraction: float, parts: Sequence[Part], first_row: int) -> Iterator[Block]:
    """Yields the keys and the numbers of some rows, in the order of the rows."""
    random = np.random.default_rng(0)
    samples = []
    for part in parts:
        rows = np.sort(random.choice(part.rows, math.ceil(part.rows * fraction), replace=False))
        samples.append(
            order.keys(tables.take(tables.select(part.load(), order.names), rows)).append_column(
                _ROW, columns.to_arrow(rows + first_row)
            )
        )
        first_row += part.rows
    yield tables.concat(samples)


def _layouts(deciding: Sequence[Deciding | None], blocks: Sequence[Block]) -> list[Layout]:
    return [
        Layout(checksum(select(block), 0))
        for select, block in zip(deciding, blocks, strict=True)
        if select and len(block)
    ]


def _contiguous(parts: Sequence[Part], block_bytes: int) -> Block:
    """Returns the rows of parts with one chunk per column. Otherwise Arrow would join the chunks for each ``take``."""
    if sum(part.nbytes for part in parts) > _PINNED_BLOCKS_MAX * block_bytes:
        block = gather(parts)
    else:
        block = tables.concat([part.load() for part in parts])
    return block.combine_chunks()


def _cut(
    assign: Assign, deciding: Deciding | None, parts: Sequence[Part], first_row: int, block_bytes: int
) -> Iterator[Layout | tuple[int, Block]]:
    block = _contiguous(parts, block_bytes)
    yield from _layouts([deciding], [block])
    for partition, rows in enumerate(assign(block, first_row)):
        for shard in filter(len, tables.split_bytes(rows, block_bytes)):
            yield partition, shard


def _by_range(order: Order, bounds: Block, places: Array | None, block: Block, first_row: int) -> Iterator[Block]:
    return (
        tables.take(block, rows)
        for rows in order.partition(block, bounds, None if places is None else places - first_row)
    )


def _finish(
    combine: Callable[..., Block],
    deciding: Sequence[Deciding | None],
    sides: Sequence[Sequence[Part]],
    empty: Sequence[Block],
    block_bytes: int,
    one_block: bool,
) -> list[Layout | Block]:
    inputs = [
        _contiguous(parts, block_bytes) if count_rows(parts) else blank
        for parts, blank in zip(sides, empty, strict=True)
    ]
    block = combine(*inputs)
    return [*_layouts(deciding, inputs), *([block] if one_block else tables.split_bytes(block, block_bytes))]


def _all_columns(block: Block) -> Block:
    return block


class ByKey(Producer):
    """Brings rows with the same keys together, and calls ``combine`` with each partition's block of each input.

    Args:
        partitions: the minimum number of partitions. The default gives all CPUs work. More are used if they would be
            large.
        exact: there are exactly ``partitions`` partitions, and each gives one block.
        bounds: the keys at which partitions begin, in place of sampled ones.
        splits_keys: rows with the same keys may go to consecutive partitions, in their order. This keeps a frequent key
            from making one partition large.
        needs_order: ordered categories that conflict are an error. Otherwise they are compared by their values.
        has_states: each row stands for the rows of a group, so equal keys do not show that a reconstructed block has
            the same rows.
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
        splits_keys: bool = False,
        needs_order: bool = False,
        has_states: bool = False,
    ) -> None:
        self.name = name
        self.inputs = [node for node, _ in sources]
        self._orders = [order for _, order in sources]
        self._combine = combine
        self._partitions = partitions
        self._exact = exact
        self._bounds = bounds
        self._splits_keys = splits_keys
        self._needs_order = needs_order
        self._deciding: list[Deciding] = [_all_columns if has_states else order.keys for order in self._orders]

    def planned_total(self, run: Run) -> Total | None:
        return self.inputs[0].total(run) if self._combine == self._orders[0].sort else None

    def offer(self, run: Run, steps: Sequence[Step]) -> Iterable[Work] | None:
        # Batches cannot be filled, because the number of rows that a partition gives is unknown.
        return None if any(step.batch_rows for step in steps) else self.work(run)

    def work(self, run: Run) -> Iterator[Work]:
        yield from self._partitioned(run, Exchange(run, self, self._deciding), self._orders)

    def _partitioned(self, run: Run, exchange: Exchange, orders: Sequence[Order]) -> Iterator[Work]:
        for name in () if orders[0].by_value else orders[0].names:
            if category_keys.has_ordered(exchange.sides[0], name):
                if self._bounds is not None:
                    raise ValueError(f"column {name!r} has ordered categories, for which a sort takes no boundaries")
                exchange.sides[0] = deque(
                    category_keys.with_one_order(run, exchange.sides[0], name, needs_order=self._needs_order)
                )
        count = self._partitions or 2 * run.widest
        if not self._exact:
            count = exchange.partitions(count) if orders[0].names else 1
        bounds, places = self._sampled_bounds(exchange, orders, count) if self._bounds is None else (self._bounds, None)
        places = places if self._splits_keys else None
        for sides in exchange.scatter([partial(_by_range, order, bounds, places) for order in orders], count):
            if any(sides) or self._exact:
                yield exchange.finish(self._combine, sides, one_block=self._exact)

    def _sampled_bounds(
        self, exchange: Exchange, orders: Sequence[Order], partitions: int
    ) -> tuple[Block, Array | None]:
        return exchange.bounds(orders, partitions)


class Sort(ByKey):
    """Sorts all rows."""

    def __init__(self, source: Node, order: Order, partitions: int | None = None) -> None:
        super().__init__("Sort", [(source, order)], order.sort, partitions, splits_keys=True, needs_order=True)
        self.order = order

    def best(self, rows: int) -> Sort:
        """Returns a sort for a reader that needs only the first ``rows`` rows.

        Each block of the input is first reduced to its own top rows.
        """
        # At least one row is kept, so that the columns are known.
        step = Step.each(f"Top({rows})", partial(self.order.best, max(1, rows)))
        return Sort(then(self.inputs[0], [step, RESIZE]), self.order, 1)


class Repartition(Producer):
    """The same rows in a given number of blocks."""

    is_streamable = True

    def __init__(self, source: Node, blocks: int) -> None:
        self.name = f"Repartition({blocks})"
        self.inputs = (source,)
        self._blocks = blocks

    def rows(self) -> int | None:
        return self.inputs[0].rows()

    def work(self, run: Run) -> Iterator[Work]:
        exchange = Exchange(run, self)
        parts = exchange.sides[0]
        bounds = tables.even_bounds(count_rows(parts), self._blocks)
        slicer = Slicer(parts.popleft() for _ in range(len(parts)))
        for start, stop in pairwise(bounds):
            yield (
                loading(exchange.handed_on(slicer.take(stop - start)))
                if stop > start
                else Work(partial(list, exchange.empty), 0)
            )
