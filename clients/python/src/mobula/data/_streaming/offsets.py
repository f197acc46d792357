"""Cuts a `StreamSource` into batches.

A position has the next offset of each partition. A range has a start and a stop for each partition with messages.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from itertools import pairwise
from numbers import Integral
from typing import TypeAlias

from mobula.data._blocks import formats, tables
from mobula.data._blocks.tables import Block
from mobula.data._engine.compute import Compute
from mobula.data._engine.parts import Work
from mobula.data._engine.plan import Node
from mobula.data._engine.source import Read, Source
from mobula.data._errors import MessagesExpiredError, StreamMismatchError
from mobula.data._streaming.feed import Cut
from mobula.data._streaming.source import StreamSource

Ranges: TypeAlias = Mapping[str, Sequence[int]]

_PIECE_MESSAGES_MIN = 5_000
"""The range of a partition is divided among tasks only if each gets this many messages, because each read seeks."""


class OffsetFeed:
    """The `Feed` of a source with offsets."""

    interval_s = 0.05
    first_batch_size = 1_000  # limits.md: dataFirstMessages
    batch_size_max = 500_000  # limits.md: dataStreamMessages

    def __init__(self, source: StreamSource, compute: Compute) -> None:
        self.name = self.identity = source.get_name()
        if not isinstance(self.name, str):
            raise TypeError(f"{type(source).__name__}.get_name must return a string, not {self.name!r}")
        self._source = source
        self._compute = compute

    def initial_position(self) -> dict[str, int]:
        oldest = {partition: offsets.start for partition, offsets in self._available().items()}
        chosen = self._source.initial_offsets()
        self._check_result("initial_offsets", chosen, "integers", lambda offset: isinstance(offset, Integral))
        return oldest | {partition: int(offset) for partition, offset in chosen.items()}

    def _available(self) -> Mapping[str, range]:
        available = self._source.available()
        self._check_result(
            "available", available, "ranges with the step 1", lambda each: isinstance(each, range) and each.step == 1
        )
        return available

    def _check_result(self, method: str, result: object, values: str, is_valid: Callable[[object], bool]) -> None:
        rule = f"{type(self._source).__name__}.{method} must return a dict from strings to {values}"
        if not isinstance(result, Mapping):
            raise TypeError(f"{rule}, not {type(result).__name__}")
        for partition, value in result.items():
            if not (isinstance(partition, str) and is_valid(value)):
                raise TypeError(f"{rule}, but it has {partition!r}: {value!r}")

    def _check_offset(self, partition: str, offset: int, available: range) -> None:
        if offset < available.start:
            raise MessagesExpiredError(
                f"{self.name} has deleted the offsets {offset} to {available.start - 1} of the partition {partition} "
                "before the stream has processed them. To continue without them, start a stream with a new "
                "checkpoint_path. To prevent this, let the source keep its messages longer"
            )
        if offset > available.stop:
            raise StreamMismatchError(
                f"the stream has reached the offset {offset} of the partition {partition}, but in {self.name} that "
                f"partition ends at {available.stop}. If it was created again, use a new checkpoint_path"
            )

    def cut(self, position: Mapping[str, int], limit: int) -> Cut:
        available = self._available()
        self._source._check_partitions(position)
        starts = {partition: position.get(partition, offsets.start) for partition, offsets in available.items()}
        for partition, start in starts.items():
            self._check_offset(partition, start, available[partition])
        waiting = {partition: available[partition].stop - start for partition, start in starts.items()}
        taken = _shares(waiting, limit)
        ranges = {name: [starts[name], starts[name] + count] for name, count in sorted(taken.items()) if count}
        reached = {partition: start + taken[partition] for partition, start in starts.items()}
        return Cut(ranges, {**position, **reached}, sum(waiting.values()) - sum(taken.values()))

    def size(self, batch: Ranges) -> int:
        return sum(stop - start for start, stop in batch.values())

    def check(self, batch: Ranges) -> None:
        available = self._available()
        self._source._check_partitions(batch)
        for partition in batch.keys() & available.keys():
            for offset in batch[partition]:
                self._check_offset(partition, offset, available[partition])

    def without_deleted(self, batch: Ranges, error: FileNotFoundError) -> Ranges:
        return batch

    def reader(self, batch: Ranges) -> Node:
        return Read(_Messages(self._source, batch), self._compute)

    def close(self) -> None:
        self._source.close()


def _shares(waiting: Mapping[str, int], limit: int) -> dict[str, int]:
    """Divides a limit equally among partitions, so that a backlog in one does not delay the others."""
    shares = {}
    for at, (partition, count) in enumerate(sorted(waiting.items(), key=lambda each: each[1])):
        shares[partition] = min(count, limit // (len(waiting) - at))
        limit -= shares[partition]
    return shares


class _Messages(Source):
    """The messages of one batch."""

    repeatable = False  # The compaction of a log removes messages, so a task that resumes must verify what it skips.

    def __init__(self, source: StreamSource, ranges: Ranges) -> None:
        self.name = f"Read{source.get_name()}"
        self._source = source
        self._ranges = ranges

    def pieces(self, tasks: int, block_bytes: int) -> list[tuple[Work, int]]:
        total = sum(stop - start for start, stop in self._ranges.values())
        pieces = []
        for partition, (start, stop) in self._ranges.items():
            count = max(1, min(math.ceil(tasks * (stop - start) / total), (stop - start) // _PIECE_MESSAGES_MIN))
            for a, b in pairwise(tables.even_bounds(stop - start, count)):
                # The bytes are not known, and only their proportions matter. The rows are not known because of gaps.
                pieces.append((Work(partial(_read, self._source, partition, start + a, start + b)), b - a))
        return pieces


def _read(source: StreamSource, partition: str, start: int, stop: int) -> Iterator[Block]:
    batches = source.read(partition, start, stop)
    if batches is None or formats.is_batch(batches):
        raise TypeError(f"{type(source).__name__}.read must yield its batches, but it returns {type(batches).__name__}")
    return map(formats.from_batch, batches)
