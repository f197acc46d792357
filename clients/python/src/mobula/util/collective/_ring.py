"""The algorithms of the collectives.

A reduction uses a ring of n ranks, and divides the array into n parts. In each of n - 1 steps, a rank adds its own data
to a partial result, and passes the sum to the next rank. Rank r then has the complete part r, which the other ranks
read from the object store in one step. Each rank therefore receives 2 (n - 1) / n times the array's size, which is
optimal.

Large arrays move piece by piece, so the store holds only a few pieces for each rank.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Any

from mobula.util.collective._group import INLINE_BYTES, Group
from mobula.util.collective._tcp import Connector
from mobula.util.collective.types import ReduceOp

PIECE_BYTES = 16 << 20
"""Copying a piece of this size takes milliseconds, so the round trip of an exchange adds little."""
_FUNCTIONS = {ReduceOp.SUM: "add", ReduceOp.PRODUCT: "multiply", ReduceOp.MIN: "minimum", ReduceOp.MAX: "maximum"}


@contextlib.contextmanager
def _flat(array: Any) -> Iterator[Any]:
    """Yields the array in one dimension. If that needs a copy, the copy is written back afterwards."""
    flat = array.ravel()
    yield flat
    if array.flags.writeable and not array.flags.c_contiguous:
        array[...] = flat.reshape(array.shape)


def _pieces(flat: Any, size_bytes: int) -> list[slice]:
    """Returns at least one slice, so that the ranks synchronize even for an empty array."""
    length = max(1, size_bytes // flat.itemsize)
    return [slice(start, start + length) for start in range(0, max(1, flat.size), length)]


def _go_round(group: Group, parts: list[Any], sums: list[Any], op: ReduceOp) -> Any:
    """Returns this rank's part, reduced over all ranks. Partial results of part i are written to sums[i]."""
    import numpy

    size = group.world_size
    rank = group.rank
    passed = parts[rank - 1]
    for step in range(2, size + 1):
        (received,) = group.exchange(passed, [(rank - 1) % size])
        passed = getattr(numpy, _FUNCTIONS[op])(received, parts[rank - step], out=sums[rank - step])
    return passed


def _gather(group: Group, parts: list[Any], wanted: bool = True) -> None:
    others = [(group.rank + step) % group.world_size for step in range(1, group.world_size)] if wanted else []
    for rank, part in zip(others, group.exchange(parts[group.rank], others), strict=True):
        parts[rank][...] = part


def reduce(group: Group, array: Any, op: ReduceOp, wanted: bool) -> None:
    """Reduces the arrays of all ranks in place.

    On a rank that does not need the result, the array's contents become undefined.
    """
    import numpy

    with _flat(array) as flat:
        if flat.nbytes <= INLINE_BYTES:  # Latency dominates here, so one exchange is fastest.
            flat[...], *others = group.exchange(flat, list(range(group.world_size)))
            for other in others:
                getattr(numpy, _FUNCTIONS[op])(flat, other, out=flat)
            return
        for piece in _pieces(flat, PIECE_BYTES * group.world_size):
            parts = numpy.array_split(flat[piece], group.world_size)
            _go_round(group, parts, parts, op)
            _gather(group, parts, wanted)


def allreduce(group: Group, tcp: Connector, array: Any, op: ReduceOp) -> None:
    """Reduces the arrays of all ranks, and gives every rank the result in place."""
    import numpy

    with tcp.ring(array) as ring:
        if ring is None:
            reduce(group, array, op, wanted=True)
            return
        with _flat(array) as flat:
            ring.allreduce(flat, getattr(numpy, _FUNCTIONS[op]))


def reducescatter(group: Group, target: Any, sources: list[Any], op: ReduceOp) -> None:
    """Reduces source r of all ranks into the target of rank r."""
    import numpy

    flats = [source.ravel() for source in sources]
    with _flat(target) as flat:
        apart = not any(numpy.may_share_memory(flat, source) for source in flats)
        for piece in _pieces(flat, PIECE_BYTES):
            sums = flat[piece] if apart else numpy.empty_like(flat[piece])
            flat[piece] = _go_round(group, [source[piece] for source in flats], [sums] * group.world_size, op)


def allgather(group: Group, targets: list[Any]) -> None:
    """Fills target i from rank i, except for this rank's own target."""
    with contextlib.ExitStack() as stack:
        flats = [stack.enter_context(_flat(target)) for target in targets]
        for piece in _pieces(flats[0], PIECE_BYTES):
            _gather(group, [flat[piece] for flat in flats])


def broadcast(group: Group, tcp: Connector, array: Any, source: int) -> None:
    """Fills the array from one rank. Without TCP, that rank stores a piece while the others read the piece before."""
    with tcp.ring(array) as ring, _flat(array) as flat:
        if ring is not None:
            ring.broadcast(flat, source)
            return
        for piece in _pieces(flat, PIECE_BYTES):
            if group.rank == source:
                group.exchange(flat[piece], [])
            else:
                (flat[piece],) = group.exchange(None, [source])
