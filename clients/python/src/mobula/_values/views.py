"""Pickles the arrays and tensors of an actor's state so that those which share memory still share it in the reader.

The pickles call only functions of numpy and torch, so every version of this package reads them.
"""

from __future__ import annotations

import pickle
import sys
from bisect import bisect_right
from typing import Any


class _Span:
    """The memory of arrays that overlap. It is pickled once, as an array of bytes."""

    def __init__(self, start: int, end: int) -> None:
        self.start = start
        self.end = end
        self.arrays: list[Any] = []  # They keep the memory alive.

    @property
    def __array_interface__(self) -> dict[str, object]:
        return {"version": 3, "typestr": "|u1", "shape": (self.end - self.start,), "data": (self.start, False)}

    def __reduce__(self) -> tuple[Any, ...]:
        numpy = sys.modules["numpy"]
        return numpy.frombuffer, (pickle.PickleBuffer(numpy.asarray(self)), "u1")

    def is_worth_sharing(self) -> bool:
        """Reports whether a write may change several arrays, and the span is no larger than their copies."""
        arrays = self.arrays
        return (
            len(arrays) > 1
            and any(array.flags.writeable for array in arrays)
            and self.end - self.start <= sum(array.nbytes for array in arrays)
        )


class Views:
    """Finds the shared memory in one value.

    Tensors name their storage, so one pass suffices for them. Arrays are collected in a first pass. If some of them
    overlap, the value must be pickled again.
    """

    def __init__(self) -> None:
        self._arrays: list[Any] = []
        self._spans: list[_Span] = []  # sorted; empty in the first pass
        self._storages: dict[tuple[int, object], Any] = {}

    def find_overlaps(self) -> bool:
        """Ends the first pass, and reports whether a second one is needed."""
        if len(self._arrays) < 2 or all(array.base is None for array in self._arrays):
            return False
        spans: list[_Span] = []
        for (start, end), array in sorted(((_bounds(a), a) for a in self._arrays), key=lambda pair: pair[0]):
            if not spans or start >= spans[-1].end:
                spans.append(_Span(start, end))
            spans[-1].end = max(spans[-1].end, end)
            spans[-1].arrays.append(array)
        self._spans = [span for span in spans if span.is_worth_sharing()]
        return bool(self._spans)

    def reduce_array(self, array: Any) -> Any:
        """Returns the reduction of a numpy array that overlaps another, and otherwise None."""
        if array.dtype.hasobject or not array.nbytes:
            return None
        if not self._spans:
            self._arrays.append(array)
            return None
        start, end = _bounds(array)
        span = self._spans[bisect_right(self._spans, start, key=lambda s: s.start) - 1]
        if not span.start <= start < end <= span.end:
            return None
        kind = type(array)
        reduced = kind, (array.shape, array.dtype, span, _address(array) - span.start, array.strides)
        return reduced if array.flags.writeable else (*reduced, False, None, None, kind.setflags)

    def reduce_tensor(self, tensor: Any) -> Any:
        """Returns the reduction of a torch tensor with one object for each storage, or None if it has no storage."""
        torch = sys.modules["torch"]
        if type(tensor) is not torch.Tensor:
            return None
        match tensor.__reduce_ex__(5):
            case (create, (storage, *others)) if type(storage) is torch.TypedStorage:
                key = storage._untyped_storage._cdata, storage.dtype
                return create, (self._storages.setdefault(key, storage), *others)
            case _:
                return None


def _address(array: Any) -> int:
    return int(array.__array_interface__["data"][0])


def _bounds(array: Any) -> tuple[int, int]:
    """Returns the lowest address of an array's bytes, and the address after the highest."""
    reaches = [(length - 1) * stride for length, stride in zip(array.shape, array.strides, strict=True)]
    first = _address(array)
    return first + sum(r for r in reaches if r < 0), first + sum(r for r in reaches if r > 0) + array.itemsize
