"""Flat views and pieces of NumPy arrays."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from typing import Any

from mobula._session import private_arguments

Combine = Callable[..., Any]
"""A NumPy function of two arrays, such as ``add``."""


@contextlib.contextmanager
def flattened(array: Any) -> Iterator[Any]:
    """Yields the array in one dimension. If that needs a copy, the copy is written back afterwards."""
    flat = array.ravel()
    yield flat
    if array.flags.writeable and not array.flags.c_contiguous:
        array[...] = flat.reshape(array.shape)


def writable(array: Any) -> Any:
    """Returns an array through which an array can be changed. Raises ValueError if that is not allowed."""
    import numpy

    if array.flags.writeable:
        return array
    memory = private_arguments.memory_of(array)
    repeats = any(stride == 0 and length > 1 for stride, length in zip(array.strides, array.shape, strict=True))
    if array.size == 0:
        return array.copy()
    if memory is None or repeats:
        raise ValueError(
            "the array is read-only: pass a copy. An argument of a task or method needs no copy if the process had "
            "imported the collectives before that call"
        )
    offset = array.ctypes.data - numpy.frombuffer(memory, "uint8").ctypes.data
    return numpy.ndarray(array.shape, array.dtype, memory, offset, array.strides).view(type(array))


def pieces(flat: Any, size_bytes: int) -> list[slice]:
    """Returns slices that cover an array, each of at most this size or of one element."""
    length = max(1, size_bytes // flat.itemsize)
    return [slice(start, start + length) for start in range(0, flat.size, length)]


def is_plain(array: Any) -> bool:
    """Reports whether an array's bytes are all that it holds. They are not for objects, or for a masked array."""
    import numpy

    return type(array) in (numpy.ndarray, numpy.memmap) and array.dtype.kind in "biufc"
