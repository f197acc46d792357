"""The algorithms that move arrays through the object store.

A reduction uses a ring of n ranks, and divides the array into n parts. In each of n - 1 steps, a rank adds its own data
to a partial result, and passes the sum to the next rank. Rank r then has the complete part r, which the other ranks
read from the object store in one step. Each rank therefore receives 2 (n - 1) / n times the array's size, which is
optimal.

Large arrays move piece by piece, so the store holds only a few pieces for each rank.
"""

from __future__ import annotations

from typing import Any

from mobula.util.collective._arrays import Combine, pieces
from mobula.util.collective._group import INLINE_BYTES, Group

PIECE_BYTES = 16 << 20
"""Copying a piece of this size takes milliseconds, so the round trip of an exchange adds little."""


class Store:
    """The operations of one rank. All arrays have one dimension."""

    def __init__(self, group: Group) -> None:
        self._group = group

    def allreduce(self, flat: Any, combine: Combine) -> None:
        """Replaces an array by the combination of the arrays of all ranks."""
        self.reduce(flat, self._group.rank, combine)

    def reduce(self, flat: Any, target: int, combine: Combine) -> None:
        """Combines the arrays of all ranks in that of the target. The other arrays become undefined."""
        import numpy

        group = self._group
        if flat.nbytes <= INLINE_BYTES:  # Latency dominates here, so one exchange is fastest.
            flat[...], *others = group.exchange(flat, list(range(group.world_size)))
            for other in others:
                combine(flat, other, out=flat)
            return
        for piece in pieces(flat, PIECE_BYTES * group.world_size):
            parts = numpy.array_split(flat[piece], group.world_size)
            self._go_round(parts, parts, combine)
            self._gather(parts, wanted=group.rank == target)

    def broadcast(self, flat: Any, source: int) -> None:
        """Fills an array from one rank. That rank stores a piece while the others read the piece before."""
        for piece in pieces(flat, PIECE_BYTES):
            if self._group.rank == source:
                self._group.exchange(flat[piece], [])
            else:
                (flat[piece],) = self._group.exchange(None, [source])

    def allgather(self, flats: list[Any]) -> None:
        """Fills array i from rank i, except for this rank's own array."""
        for piece in pieces(flats[0], PIECE_BYTES):
            self._gather([flat[piece] for flat in flats])

    def reducescatter(self, flat: Any, sources: list[Any], combine: Combine) -> None:
        """Combines source r of all ranks in the array of rank r."""
        import numpy

        apart = not any(numpy.may_share_memory(flat, source) for source in sources)
        for piece in pieces(flat, PIECE_BYTES):
            sums = flat[piece] if apart else numpy.empty_like(flat[piece])
            flat[piece] = self._go_round([source[piece] for source in sources], [sums] * len(sources), combine)

    def _go_round(self, parts: list[Any], sums: list[Any], combine: Combine) -> Any:
        """Returns this rank's part, reduced over all ranks. Partial results of part i are written to sums[i]."""
        size = self._group.world_size
        rank = self._group.rank
        passed = parts[rank - 1]
        for step in range(2, size + 1):
            (received,) = self._group.exchange(passed, [(rank - 1) % size])
            passed = combine(received, parts[rank - step], out=sums[rank - step])
        return passed

    def _gather(self, parts: list[Any], wanted: bool = True) -> None:
        group = self._group
        others = [(group.rank + step) % group.world_size for step in range(1, group.world_size)] if wanted else []
        for rank, part in zip(others, group.exchange(parts[group.rank], others), strict=True):
            parts[rank][...] = part
