"""Creates resizable torch storages over existing memory. The storages that pickle creates are resizable too.

torch resizes a storage by copying it into memory from the storage's allocator, regardless of who owns the old memory.
But its Python API gives no allocator to a storage over existing memory. So this module sets two fields of the C++
object ``StorageImpl``. Their offsets differ between versions of torch, and are found by examining storages with known
contents. If they are not found, nothing is written, and the caller copies instead.
"""

from __future__ import annotations

import ctypes
from functools import cache
from typing import Any, NamedTuple

import torch

_OBJECT_BYTES = 88
"""How much of a ``StorageImpl`` is examined."""
_WORD = 8
_DEFAULT_ALLOCATOR = "_ZN3c1022GetDefaultCPUAllocatorEv"


class _Layout(NamedTuple):
    resizable_offset: int
    allocator_offset: int
    allocator: int


def is_supported() -> bool:
    """Reports whether `over` works with this version of torch."""
    return _layout() is not None


def over(memory: memoryview) -> Any:
    """Returns a storage that uses the memory until the storage is resized. `is_supported` must be true."""
    layout = _layout()
    assert layout is not None
    storage = _fixed(memory)
    ctypes.c_void_p.from_address(storage._cdata + layout.allocator_offset).value = layout.allocator
    ctypes.c_bool.from_address(storage._cdata + layout.resizable_offset).value = True
    return storage


def _fixed(memory: memoryview) -> Any:
    return torch.frombuffer(memory, dtype=torch.uint8).untyped_storage()


def _bytes_of(storage: Any) -> bytes:
    return ctypes.string_at(storage._cdata, _OBJECT_BYTES)


@cache
def _layout() -> _Layout | None:
    try:
        get_allocator = ctypes.CDLL(torch._C.__file__)[_DEFAULT_ALLOCATOR]
    except (OSError, AttributeError):
        return None
    get_allocator.restype = ctypes.c_void_p
    allocator = get_allocator()
    size = 1237
    ordinary = _bytes_of(torch.UntypedStorage(size, device="cpu"))
    fixed = _bytes_of(_fixed(memoryview(bytearray(size))))
    words = memoryview(ordinary).cast("Q").tolist()
    if words.count(size) != 1 or words.count(allocator) != 1:
        return None
    flags = (words.index(size) + 1) * _WORD
    pointer = words.index(allocator) * _WORD
    resizable = flags + 1  # the first flag says whether the size is symbolic
    is_expected = (
        flags < pointer
        and ordinary[flags : flags + 3] == b"\0\1\0"
        and not any(fixed[flags : flags + 3] + fixed[pointer : pointer + _WORD])
    )
    return _Layout(resizable, pointer, allocator) if is_expected else None
