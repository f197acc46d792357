"""Positions in the input of a task. They identify the input from which a block was computed."""

from __future__ import annotations

import zlib
from dataclasses import dataclass
from typing import NamedTuple

from mobula.data._blocks import tables
from mobula.data._blocks.tables import Block
from mobula.data._lazy import pa


class Position(NamedTuple):
    """How far a task has come. One attempt can continue from another if both reach the same position.

    Attributes:
        input_rows: all output for this many input rows has been given.
        input_checksum: the checksum of each `Layout` in the input that was read. It also covers the rows if the source
            may give different rows when it is read again.
        output_rows: how many rows were given for those input rows, if the task has a row limit.
        partial_checksum: the checksum of the output that was given beyond those input rows, or None if there is none.
    """

    input_rows: int = 0
    input_checksum: int = 0
    output_rows: int = 0
    partial_checksum: int | None = None

    @property
    def resumable(self) -> bool:
        """Whether a new task can start here."""
        return self.partial_checksum is None


class Origin(NamedTuple):
    """The positions of a task before and after it gave a block.

    ``skipped`` is a checksum of the bad rows that are reported with the block. If different rows fail in another
    attempt, that attempt's block has different rows.
    """

    start: Position
    stop: Position
    skipped: int = 0


class Output(NamedTuple):
    """A block as a task stores it.

    Lineage reconstruction may store a different block under the same ref. The origin makes that detectable.
    """

    origin: Origin
    block: Block


@dataclass(frozen=True, slots=True)
class Layout:
    """A checksum of the data that determines the positions of the rows in the next blocks of a task's input.

    An example of such data is the keys by which the rows were sorted. The blocks come from stored blocks, which lineage
    reconstruction may replace. An attempt cannot continue from an attempt with a different layout.
    """

    checksum: int


def checksum(block: Block, previous: int) -> int:
    """Extends a checksum by the rows of a block."""
    sink = _ChecksumSink(previous)
    for batch in tables.detached(block).to_batches():
        with pa.ipc.new_stream(pa.PythonFile(sink, mode="w"), batch.schema) as writer:
            writer.write_batch(batch)
    return sink.checksum


@dataclass(slots=True)
class _ChecksumSink:
    """A file that keeps only the checksum of its bytes. Arrow passes its buffers to it without a copy."""

    checksum: int
    closed: bool = False

    def write(self, data: bytes) -> None:
        """Extends the checksum."""
        self.checksum = zlib.crc32(data, self.checksum)

    def close(self) -> None:
        """Does nothing, because the next batch continues the checksum."""
