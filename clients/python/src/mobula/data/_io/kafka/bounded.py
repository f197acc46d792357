"""The source of `read_kafka`."""

from __future__ import annotations

import logging
from collections.abc import Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass
from functools import partial

from mobula.data._blocks import tables
from mobula.data._blocks.tables import Block
from mobula.data._engine.parts import Work
from mobula.data._engine.source import Source
from mobula.data._io.kafka import messages
from mobula.data._io.kafka.bounds import Bound, partitions_of
from mobula.data._io.kafka.brokers import Brokers, Partition
from mobula.data._io.kafka.settings import Settings
from mobula.data._lazy import pa

logger = logging.getLogger("mobula.data")

_MESSAGE_BYTES = 1000
"""An estimate, which only decides how partitions are divided among tasks."""


@dataclass(eq=False)
class KafkaRange(Source):
    """The messages between two bounds. Each run finds its own offsets, and a retried task reads the same offsets."""

    settings: Settings
    topics: Sequence[str]
    start: Bound
    end: Bound
    seconds: float
    """The time after which the rest of a partition is left out."""

    name = "ReadKafka"
    repeatable = False  # Compaction can remove messages between two attempts.

    def schema(self) -> pa.Schema:
        return messages.schema()

    def paths(self) -> list[str]:
        return [f"kafka://{each.topic}/{each.number}" for each in self._ranges()]

    def pieces(self, tasks: int, block_bytes: int) -> list[tuple[Work, int]]:
        pieces = [
            (Work(partial(_read, self.settings, each, offsets, self.seconds)), len(offsets) * _MESSAGE_BYTES)
            for each, offsets in self._ranges().items()
            if offsets
        ]
        return pieces or [(Work(_no_messages, 0), 0)]

    def _ranges(self) -> dict[Partition, range]:
        with closing(Brokers(self.settings)) as brokers:
            return brokers.patiently(partial(self._ask, brokers))

    def _ask(self, brokers: Brokers) -> dict[Partition, range]:
        partitions = partitions_of(brokers.topics(self.topics), self.topics)
        earliest, latest = brokers.earliest(partitions), brokers.latest(partitions)
        kept = {each: range(earliest[each], latest[each]) for each in partitions}
        starts, ends = self.start.resolve(brokers, kept), self.end.resolve(brokers, kept)
        ranges = {}
        for each in partitions:
            start, end = max(starts[each], earliest[each]), min(ends[each], latest[each])
            if start > starts[each]:
                logger.warning("%s is read from offset %d, because the messages before it have expired", each, start)
            if start > end:
                raise ValueError(f"start_offset is after end_offset in {each}: they are the offsets {start} and {end}")
            ranges[each] = range(start, end)
        return ranges


def _no_messages() -> list[Block]:
    return [tables.empty(messages.schema())]


def _read(settings: Settings, partition: Partition, offsets: range, seconds: float) -> Iterator[Block]:
    with closing(messages.Reader(settings)) as reader:
        yield from reader.read(partition, offsets, seconds)
