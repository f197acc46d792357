"""The bytes that the patterns send. A receiver creates them again from their description, and compares each byte."""

from __future__ import annotations

import secrets
from typing import Any, NamedTuple


class WrongBytesError(Exception):
    """A receiver has other bytes than those that were sent."""


class Payload(NamedTuple):
    """Describes random bytes, which no link can compress."""

    seed: int
    size: int

    def array(self) -> Any:
        """Returns the bytes as a new array."""
        import numpy as np

        return np.random.PCG64(self.seed).random_raw(-(-self.size // 8)).view(np.uint8)[: self.size]

    def summand(self, rank: int) -> Any:
        """Returns a rank's input of an allreduce. Its elements are small whole numbers, so every sum is exact."""
        import numpy as np

        return Payload(self.seed, max(self.size // 4, 1)).array().astype(np.float32) + rank

    def total(self, ranks: int) -> Any:
        """Returns the sum of the summands of all ranks."""
        return self.summand(0) * ranks + ranks * (ranks - 1) // 2


def payloads(count: int, size: int) -> list[Payload]:
    """Returns payloads that no node has seen, so that no cache has them."""
    return [Payload(secrets.randbits(63), size) for _ in range(count)]


def compare(got: Any, expected: Any) -> None:
    """Raises WrongBytesError unless two arrays have the same bytes."""
    import numpy as np

    if got.nbytes != expected.nbytes:
        raise WrongBytesError(f"a value has {got.nbytes:,} bytes instead of {expected.nbytes:,}")
    differs = got.view(np.uint8) != expected.view(np.uint8)
    if differs.any():
        raise WrongBytesError(f"a value of {got.nbytes:,} bytes is wrong at byte {int(differs.argmax()):,}")
