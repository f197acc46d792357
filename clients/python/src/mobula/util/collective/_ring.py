"""The algorithms that move arrays over direct connections, from each rank to the next one in the circle.

A rank passes on each byte as soon as it has arrived, so all links are busy at the same time. For an array of size s
and n ranks, each link carries the least that is possible:

| Operation | Bytes on each link |
|---|---|
| broadcast, reduce | s |
| allgather, reducescatter | (n - 1) s |
| allreduce, which is a reducescatter and an allgather of n parts | 2 (n - 1) / n s |
"""

from __future__ import annotations

import contextlib
from collections import deque
from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

from mobula.util.collective._arrays import Combine, pieces
from mobula.util.collective._link import LinkError, wait
from mobula.util.collective._mesh import Mesh

PIECE_BYTES = 4 << 20
"""A rank is at most about one piece ahead of the next rank. That fills a link of 400 MB/s with a delay of 10 ms."""
_BATCH_BYTES = 256 << 10
"""This much is still in the CPU's cache when it is combined and forwarded. It is a multiple of every element's size."""


class _Step(NamedTuple):
    """An array that a rank receives."""

    target: Any
    forward: bool  # whether the target is sent to the next rank
    own: Any = None  # If it is given, the target gets its combination with the received array.


class Ring:
    """The operations of one rank. All arrays have one dimension."""

    def __init__(self, mesh: Mesh, timeout: float) -> None:
        self._mesh = mesh
        self._circle = mesh.circle
        self._size = len(mesh.circle)
        self._next = mesh.outgoing[0]
        self._previous = mesh.incoming[0]
        self._timeout = timeout

    @contextlib.contextmanager
    def zero_copy(self) -> Iterator[None]:
        """Lets the kernel read what one operation sends directly from its array. The links must not use TLS.

        The array must not change until the next rank has received it, so the ranks pass two barriers afterwards. The
        first shows that all ranks have received their data. The second shows that no rank had failed by then. The
        caller of a failed rank may have changed its array while the next rank was still reading it.
        """
        with self._next.zero_copy():
            yield
        for _ in range(2):
            self._mesh.share(0, b"", self._timeout, _time_out)

    def allreduce(self, flat: Any, combine: Combine) -> None:
        """Replaces an array by the combination of the arrays of all ranks."""
        import numpy

        for piece in pieces(flat, PIECE_BYTES * self._size):
            parts = self._arrange(numpy.array_split(flat[piece], self._size))
            steps = [_Step(part, True, part) for part in parts[2:] + parts[:1]]
            # A complete element proves that the next rank has received the element that it replaces.
            self._relay(parts[1], steps + _gathering(parts), combine)

    def reduce(self, flat: Any, target: int, combine: Combine) -> None:
        """Combines the arrays of all ranks in that of the target. The other arrays become undefined."""
        for piece in pieces(flat, PIECE_BYTES):
            if self._previous.peer == target:
                self._relay(flat[piece], [])
            else:
                self._relay(None, [_Step(flat[piece], self._circle[0] != target, flat[piece])], combine)

    def broadcast(self, flat: Any, source: int) -> None:
        """Fills an array from one rank."""
        for piece in pieces(flat, PIECE_BYTES):
            if self._circle[0] == source:
                self._relay(flat[piece], [])
            else:
                self._relay(None, [_Step(flat[piece], self._next.peer != source)])

    def allgather(self, flats: list[Any]) -> None:
        """Fills array i from rank i, except for this rank's own array."""
        import numpy

        # A caller that does not need the result may pass one array several times, but other ranks need its contents.
        apart = len({flat.ctypes.data for flat in flats}) == len(flats)
        for piece in pieces(flats[0], PIECE_BYTES):
            targets = self._arrange([flat[piece] for flat in flats])
            parts = targets if apart else [numpy.array(target) for target in targets]
            self._relay(parts[0], _gathering(parts))
            if not apart:
                for target, part in zip(targets, parts, strict=True):
                    target[...] = part

    def reducescatter(self, flat: Any, sources: list[Any], combine: Combine) -> None:
        """Combines source r of all ranks in the array of rank r."""
        import numpy

        apart = not any(numpy.may_share_memory(flat, source) for source in sources)
        for piece in pieces(flat, PIECE_BYTES):
            parts = self._arrange([source[piece] for source in sources])
            result = flat[piece] if apart else numpy.empty_like(flat[piece])
            # A partial sum is created when its step begins, and freed when it has been sent.
            steps = (
                _Step(numpy.empty_like(result), True, parts[i]) if i < self._size else _Step(result, False, parts[0])
                for i in range(2, self._size + 1)
            )
            self._relay(parts[1], steps, combine)
            if not apart:
                flat[piece] = result

    def _arrange(self, parts: list[Any]) -> list[Any]:
        """Takes a part for each rank, and returns this rank's part, that of the previous rank, and so on."""
        return [parts[rank] for rank in self._circle]

    def _relay(self, first: Any, steps: Iterable[_Step], combine: Combine | None = None) -> None:
        """Sends an array, or None, and meanwhile receives the arrays of the steps and forwards them."""
        import numpy

        unsent = deque([_bytes(first)] if first is not None and first.size else [])
        scratch: Any = numpy.empty(_BATCH_BYTES, "uint8")
        for target, forward, own in steps:
            width = target.itemsize
            for batch in pieces(target, _BATCH_BYTES):
                result = target[batch]
                landing = result if own is None else scratch[: result.nbytes].view(result.dtype)
                buffer = _bytes(landing)
                filled = 0
                while filled < len(buffer):
                    before = filled
                    filled += self._move(unsent, buffer[filled:])
                    new = slice(before // width, filled // width)
                    if new.start == new.stop:
                        continue
                    if own is not None and combine is not None:
                        combine(landing[new], own[batch][new], out=result[new])
                    if forward:
                        unsent.append(_bytes(result[new]))
        while unsent:
            self._move(unsent, memoryview(b""))

    def _move(self, unsent: deque[memoryview], into: memoryview) -> int:
        """Sends and receives what is possible, or else waits. Returns the number of bytes received."""
        while unsent and (sent := self._next.send(unsent[0])):
            unsent[0] = unsent[0][sent:]
            if not unsent[0]:
                unsent.popleft()
        received = self._previous.receive(into)
        if received or not (unsent or into):
            return received
        if not wait(self._next if unsent else None, self._previous if into else None, self._timeout):
            _time_out((self._previous if into else self._next).peer)
        return 0


def _time_out(peer: int) -> None:
    raise LinkError(peer, silent=True)


def _gathering(parts: list[Any]) -> list[_Step]:
    """Returns the steps that receive the parts of the other ranks. The last part comes from the next rank."""
    return [_Step(part, i < len(parts) - 1) for i, part in enumerate(parts) if i]


def _bytes(array: Any) -> memoryview:
    return memoryview(array.view("uint8"))
