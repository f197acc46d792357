"""The refs of blocks with their sizes."""

from __future__ import annotations

from dataclasses import dataclass

import mobula
from mobula.data._blocks.formats import Batch
from mobula.data._lazy import pa
from mobula.data.datasource import BlockMetadata


@dataclass(frozen=True, slots=True)
class RefBundle:
    """The refs of some Arrow tables, each with its metadata."""

    blocks: tuple[tuple[mobula.ObjectRef[Batch], BlockMetadata], ...]
    schema: pa.Schema

    @property
    def block_refs(self) -> list[mobula.ObjectRef[Batch]]:
        """The ref of each block."""
        return [ref for ref, _ in self.blocks]

    @property
    def metadata(self) -> list[BlockMetadata]:
        """The rows and the bytes of each block."""
        return [metadata for _, metadata in self.blocks]

    def num_rows(self) -> int:
        """Returns the rows of all blocks."""
        return sum(each.num_rows or 0 for each in self.metadata)

    def size_bytes(self) -> int:
        """Returns the bytes of all blocks."""
        return sum(each.size_bytes or 0 for each in self.metadata)

    def __len__(self) -> int:
        return len(self.blocks)
