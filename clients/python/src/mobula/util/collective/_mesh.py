"""A rank's direct connections, and the exchange of small messages over them.

The ranks stand in a circle. Each sends to the ranks that are 1, 2, 4, ... places after it, and receives from those that
are as far before it. If each rank passes on all messages that it has, all n ranks have all messages after log2(n)
steps. That is Bruck's algorithm for allgather.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from dataclasses import dataclass

from mobula.util.collective._link import Link, LinkError, wait

_HEADER = struct.Struct("<QQ")  # the number of the operation, and the size of the rest


def distances(world_size: int) -> list[int]:
    """Returns how many places away the ranks are to which a rank is connected."""
    return [1 << step for step in range((world_size - 1).bit_length())]


@dataclass(slots=True, frozen=True)
class Mesh:
    """The links of one rank. Both lists of links are in the order of `distances`."""

    circle: list[int]  # all ranks, starting with this rank and going backwards
    outgoing: list[Link]
    incoming: list[Link]
    encrypted: bool  # whether any link of the group uses TLS

    def close(self) -> None:
        """Closes all links. A rank that waits for this rank then fails."""
        for link in self.outgoing + self.incoming:
            link.close()

    def share(self, operation: int, message: bytes, patience: float, stalled: Callable[[int], None]) -> list[bytes]:
        """Returns the messages of all ranks, in the order of ranks.

        Whenever nothing has moved for ``patience`` seconds, it calls ``stalled`` with the rank for which it waits. That
        function may raise.
        """
        messages = [message]  # in the order of the circle
        for outgoing, incoming in zip(self.outgoing, self.incoming, strict=True):
            passed = messages[: len(self.circle) - len(messages)]
            sizes = struct.Struct(f"<{len(passed)}I")
            body = sizes.pack(*map(len, passed)) + b"".join(passed)
            body = _swap(outgoing, incoming, operation, body, patience, stalled)
            start = sizes.size
            for size in sizes.unpack_from(body):
                messages.append(body[start : start + size])
                start += size
        return [message for _, message in sorted(zip(self.circle, messages, strict=True))]


def _swap(
    outgoing: Link, incoming: Link, operation: int, body: bytes, patience: float, stalled: Callable[[int], None]
) -> bytes:
    """Sends one frame while it receives another, because a frame may be larger than the buffers of the sockets."""
    unsent = memoryview(_HEADER.pack(operation, len(body)) + body)
    header = bytearray(_HEADER.size)
    received: bytearray | None = None
    unfilled = memoryview(header)
    while unsent or unfilled:
        sent = outgoing.send(unsent) if unsent else 0
        filled = incoming.receive(unfilled)
        unsent = unsent[sent:]
        unfilled = unfilled[filled:]
        if received is None and not unfilled:
            theirs, size = _HEADER.unpack(header)
            if theirs != operation:
                raise LinkError(incoming.peer)  # The frame is left from an operation that has failed.
            unfilled = memoryview(received := bytearray(size))
        if not sent and not filled and not wait(outgoing if unsent else None, incoming if unfilled else None, patience):
            stalled(incoming.peer if unfilled else outgoing.peer)
    return bytes(received or b"")
