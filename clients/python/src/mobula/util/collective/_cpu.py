"""The collectives on the CPU, and the choice of the way in which their arrays travel.

Every operation begins with a meeting, which also carries small arrays. A larger array goes around the ring of direct
connections. It goes through the object store if the ranks cannot connect, if it holds more than numbers, or if it is
large and all ranks are on one node.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Any

from mobula.util.collective._arrays import Combine, flattened, is_plain
from mobula.util.collective._group import INLINE_BYTES, Group
from mobula.util.collective._link import LinkError
from mobula.util.collective._meeting import Meetings
from mobula.util.collective._ring import Ring
from mobula.util.collective._store import Store
from mobula.util.collective.types import ReduceOp

LARGE_BYTES = 4 << 20
"""From this size on, saving a copy gains more than the messages cost that shared memory and zero-copy sending need."""
_FUNCTIONS = {ReduceOp.SUM: "add", ReduceOp.PRODUCT: "multiply", ReduceOp.MIN: "minimum", ReduceOp.MAX: "maximum"}


class _Inline:
    """The operations of one rank on small arrays, which have all arrived in the meeting."""

    def __init__(self, rank: int, payloads: list[Any]) -> None:
        self._rank = rank
        self._payloads = payloads

    def allreduce(self, flat: Any, combine: Combine) -> None:
        self._combine(flat, combine, 0)

    def reduce(self, flat: Any, target: int, combine: Combine) -> None:
        if self._rank == target:
            self._combine(flat, combine, 0)

    def broadcast(self, flat: Any, source: int) -> None:
        if self._rank != source:
            flat[...] = self._array(source, flat)

    def allgather(self, flats: list[Any]) -> None:
        for rank, flat in enumerate(flats):
            flat[...] = self._array(rank, flat)

    def reducescatter(self, flat: Any, sources: list[Any], combine: Combine) -> None:
        self._combine(flat, combine, self._rank)

    def _combine(self, flat: Any, combine: Combine, index: int) -> None:
        """Combines in the order of ranks, so that every rank gets the same bits."""
        flat[...] = self._array(0, flat, index)
        for rank in range(1, len(self._payloads)):
            combine(flat, self._array(rank, flat, index), out=flat)

    def _array(self, rank: int, like: Any, index: int = 0) -> Any:
        import numpy

        return numpy.frombuffer(self._payloads[rank], like.dtype, like.size, index * like.nbytes)


class CPUCollectives:
    """A rank's operations on NumPy arrays in one group."""

    def __init__(self, group: Group) -> None:
        self._group = group
        self._meetings = Meetings(group)

    def close(self) -> None:
        """Closes the connections to the other ranks."""
        self._meetings.close()

    def barrier(self) -> None:
        self._group.begin("barrier", None)
        self._meetings.meet(b"", needs_links=False)

    def allreduce(self, array: Any, op: ReduceOp) -> None:
        with flattened(array) as flat, self._transport(f"allreduce with {op.name}", array, [flat]) as transport:
            transport.allreduce(flat, _function(op))

    def reduce(self, array: Any, target: int, op: ReduceOp) -> None:
        """Writes the result into the array of the target. The other arrays become undefined."""
        operation = f"reduce to {target} with {op.name}"
        with flattened(array) as flat, self._transport(operation, array, [flat]) as transport:
            transport.reduce(flat, target, _function(op))

    def broadcast(self, array: Any, source: int) -> None:
        with flattened(array) as flat:
            inputs = [flat] if self._group.rank == source else []
            with self._transport(f"broadcast from {source}", array, inputs) as transport:
                transport.broadcast(flat, source)

    def allgather(self, targets: list[Any]) -> None:
        """Fills target i from rank i. This rank's own target is its input."""
        rank = self._group.rank
        with contextlib.ExitStack() as stack:
            flats = [stack.enter_context(flattened(target)) for target in targets]
            plain = all(map(is_plain, targets))
            with self._transport("allgather", targets[rank], [flats[rank]], plain=plain, lend=False) as transport:
                transport.allgather(flats)

    def reducescatter(self, target: Any, sources: list[Any], op: ReduceOp) -> None:
        flats = [source.ravel() for source in sources]
        operation = f"reducescatter with {op.name}"
        with flattened(target) as flat, self._transport(operation, target, flats, lend=False) as transport:
            transport.reducescatter(flat, flats, _function(op))

    @contextlib.contextmanager
    def _transport(
        self, operation: str, array: Any, inputs: list[Any], *, plain: bool = True, lend: bool = True
    ) -> Iterator[_Inline | Ring | Store]:
        """Meets the other ranks, and yields the transport for an operation. All ranks choose the same one.

        Args:
            operation: the description that must be the same on all ranks.
            array: the array whose form must be the same on all ranks.
            inputs: the arrays that this rank contributes.
            plain: false if the operation has another array that cannot be copied as bytes.
            lend: false if the ring may send temporary arrays, which the kernel must not read later.
        """
        group, meetings = self._group, self._meetings
        group.begin(operation, array)
        small = array.nbytes * max(1, len(inputs)) <= INLINE_BYTES
        large = array.nbytes >= LARGE_BYTES
        payload = None
        if plain and is_plain(array) and all(map(is_plain, inputs)):
            payload = b"".join(each.tobytes() for each in inputs) if small else b""
        payloads = meetings.meet(payload, needs_links=not (small or (large and meetings.one_node)))
        mesh = meetings.mesh
        if None in payloads:
            yield Store(group)
        elif small:
            yield _Inline(group.rank, payloads)
        elif mesh is None or group.world_size == 1 or (large and meetings.one_node):
            yield Store(group)
        else:
            ring = Ring(mesh, group.timeout)
            try:
                with ring.zero_copy() if large and lend and not mesh.encrypted else contextlib.nullcontext():
                    yield ring
            except BaseException as e:
                with contextlib.closing(meetings):  # Bytes of this operation may still be in the links.
                    if isinstance(e, LinkError):
                        raise group.failure(e.peer, e.silent) from e
                    raise


def _function(op: ReduceOp) -> Combine:
    import numpy

    function: Combine = getattr(numpy, _FUNCTIONS[op])
    return function
