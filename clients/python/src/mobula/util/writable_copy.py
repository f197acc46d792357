"""Sends a value so that the receiver gets a writable copy, as with plain pickle.

Arrays in shared memory are otherwise read-only.
"""

from __future__ import annotations

import math
import pickle
from typing import Any

from mobula import _values

__all__: list[str] = []


class WritableCopy:
    """Wraps a value for sending. The receiver gets the value itself, and may modify its arrays.

    Args:
        value: the value to send.
        bytes_max: a larger array is not copied. It stays in shared memory and is read-only.

    Attributes:
        size: the size of the value in bytes, once it has been pickled.
    """

    __slots__ = ("_bytes_max", "_value", "size")

    def __init__(self, value: object, bytes_max: float = math.inf) -> None:
        self._value = value
        self._bytes_max = bytes_max
        self.size = 0

    def __reduce__(self) -> tuple[Any, ...]:
        buffers: list[pickle.PickleBuffer] = []
        pickled = _values.dumps(self._value, buffers)
        self.size = len(pickled) + sum(b.raw().nbytes for b in buffers)
        return (_open, (self._bytes_max, pickled, *buffers)) if buffers else (pickle.loads, (pickled,))


def _open(bytes_max: float, pickled: bytes, *buffers: Any) -> object:
    return pickle.loads(pickled, buffers=[b if memoryview(b).nbytes > bytes_max else bytearray(b) for b in buffers])
