"""Decides which views of one sent storage share a storage in the reader.

Views that have no element in common are independent even in one storage. So the rows or the columns of a tensor need
one copy or one mapping of its memory, and not one each. Views that may overlap, such as tied weights, get different
storages.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable
from typing import Any, NamedTuple


class _Range(NamedTuple):
    """A range that contains the positions of all elements of a view.

    If the period is not 0, the range contains those positions modulo the period.
    """

    period: int
    start: int
    end: int


class Shared:
    """A storage in the reader, and the ranges that its views use."""

    __slots__ = ("_dtype", "_ranges", "storage")

    def __init__(self, storage: Any, dtype: str, first: _Range) -> None:
        self.storage = storage
        self._dtype = dtype  # torch.save refuses one storage with two types
        self._ranges = [first]  # sorted and disjoint, and all with the same period

    def admit(self, dtype: str, new: _Range) -> bool:
        """Adds a range and returns True, unless it may overlap another."""
        ranges = self._ranges
        if dtype != self._dtype or new.period != ranges[0].period:
            return False
        at = bisect_left(ranges, new)
        if (at > 0 and ranges[at - 1].end > new.start) or (at < len(ranges) and ranges[at].start < new.end):
            return False
        ranges.insert(at, new)
        return True


def storage_for(
    known: list[Shared],
    create: Callable[[], Any],
    dtype: str,
    offset: int,
    shape: tuple[int, ...],
    strides: tuple[int, ...],
) -> Any:
    """Returns the storage for a view. ``known`` has the storages of the earlier views, the most recently used last.

    Only two storages are tried, so the time is linear. The last one suits rows, and the first one suits sliding
    windows.
    """
    new = _range_of(offset, shape, strides)
    for at in (-1, 0) if known else ():
        if known[at].admit(dtype, new):
            known.append(known.pop(at))
            break
    else:
        known.append(Shared(create(), dtype, new))
    return known[-1].storage


def _range_of(offset: int, shape: tuple[int, ...], strides: tuple[int, ...]) -> _Range:
    steps = sorted((stride, size) for size, stride in zip(shape, strides, strict=True) if size > 1)
    spans = [stride * (size - 1) for stride, size in steps]
    period = steps[-1][0] if steps else 0
    width = 1 + sum(spans[:-1])
    if width < period and offset % period + width <= period:  # the view selects some columns of a tensor
        return _Range(period, offset % period, offset % period + width)
    return _Range(0, offset, offset + 1 + sum(spans))
