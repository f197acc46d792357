"""Pickles torch's CPU tensors with their bytes out of band.

Import this module only after the program has imported torch.

The result equals that of plain pickle. In particular, a write to one tensor never changes another, even if the two
shared memory in the sender. The bytes of a large storage are sent only once, and its views share a storage in the
reader too unless they overlap (`tensor_views`).
"""

from __future__ import annotations

import ctypes
import pickle
from collections.abc import Callable
from functools import cache, lru_cache, partial
from typing import Any

import torch

from mobula._values import tensor_storage, tensor_views
from mobula._values.loaders import with_fallback

_OUT_OF_BAND_MIN = 8 << 10
"""A smaller storage is copied into the pickle."""
_MAPPED_MIN = 256 << 10  # limits.md: sharedTensorMin
"""A smaller storage is copied by its reader, which is faster than a mapping."""
_CPU = torch.device("cpu")

Contents = dict[tuple[int, int], tuple[object, ...]]
"""The large storages in one pickle, by address and length.

An entry keeps its storage alive, so that no other storage gets the address.
"""


def _reduce_tensor(tensor: Any, contents: Contents) -> Any:
    """Reduces an ordinary tensor. torch reduces all other tensors, either to ordinary tensors or to typed storages."""
    if (
        not tensor.is_cpu
        or tensor.layout is not torch.strided
        or tensor.is_quantized
        or tensor.is_nested
        or tensor.is_conj()
        or tensor.is_neg()
        or tensor.__dict__
        or tensor._backward_hooks
        or any(getattr(tensor, "names", ()))
    ):
        return NotImplemented
    content = _content(tensor.untyped_storage(), contents)
    if content is None:
        return NotImplemented
    return _LOAD_TENSOR, (
        content,
        _name_of(tensor.dtype),
        tensor.storage_offset(),
        tuple(tensor.shape),
        tensor.stride(),
        tensor.requires_grad,
    )


def _reduce_storage(typed: Any, contents: Contents) -> Any:
    storage = typed._untyped_storage
    content = _content(storage, contents) if storage.device == _CPU else None
    return NotImplemented if content is None else (_LOAD_STORAGE, (content, _name_of(typed.dtype)))


REDUCERS: dict[type, Callable[[Any, Contents], Any]] = {
    torch.Tensor: _reduce_tensor,
    torch.TypedStorage: _reduce_storage,
}


@cache
def _name_of(dtype: object) -> str:
    return str(dtype).removeprefix("torch.")


@lru_cache(maxsize=256)
def _array_type(size: int) -> Any:
    return ctypes.c_ubyte * size


def _content(storage: Any, contents: Contents) -> tuple[object, ...] | None:
    """Returns the bytes of a storage in a tuple, because pickle memoizes a tuple but not a buffer.

    Returns None if the storage has no memory.

    The tuple of a large storage also has an empty list, in which the reader keeps the storages that it has created for
    these bytes.
    """
    address, size = key = storage.data_ptr(), storage.nbytes()
    if size and not address:
        return None
    if size < _OUT_OF_BAND_MIN:
        return (ctypes.string_at(address, size),)
    if key not in contents:  # Tensor.numpy would be simpler, but it forbids the sender to resize the tensor afterwards
        array = _array_type(size).from_address(address)
        array.storage = storage
        # The buffer must not wrap a memoryview. The garbage collector of Python 3.11 crashes on such a pair.
        contents[key] = (pickle.PickleBuffer(array), [])
    return contents[key]


def load_tensor(
    content: tuple[Any, ...],
    dtype: str,
    offset: int,
    shape: tuple[int, ...],
    strides: tuple[int, ...],
    requires_grad: bool,
) -> object:
    """Creates the tensor that `_reduce_tensor` has reduced."""
    create = partial(_writable_storage, content[0])
    storage = (
        tensor_views.storage_for(content[1], create, dtype, offset, shape, strides) if len(content) > 1 else create()
    )
    tensor = torch.empty(0, dtype=getattr(torch, dtype), device=_CPU).set_(storage, offset, shape, strides)
    if requires_grad:
        tensor.requires_grad = True
    return tensor


def load_storage(content: tuple[Any, ...], dtype: str) -> object:
    """Creates the storage that `_reduce_storage` has reduced."""
    return torch.TypedStorage(wrap_storage=_writable_storage(content[0]), dtype=getattr(torch, dtype), _internal=True)


# Every pickle contains these expressions, so their names are short: c is the content, d is the dtype, and a has the
# other arguments.
_TORCH = "t=__import__('torch')"
_COPY = "(t.UntypedStorage.from_buffer(c[0],dtype=t.uint8) if len(c[0]) else t.UntypedStorage(0))"
_LOAD_TENSOR = with_fallback(
    load_tensor,
    f"lambda c,d,*a,{_TORCH}:t.empty(0,dtype=getattr(t,d),device='cpu').set_({_COPY},*a[:3]).requires_grad_(a[3])",
)
_LOAD_STORAGE = with_fallback(
    load_storage, f"lambda c,d,{_TORCH}:t.TypedStorage(wrap_storage={_COPY},dtype=getattr(t,d),_internal=True)"
)


def _writable_storage(data: Any) -> Any:
    """Returns a storage with these bytes. A write to it changes nothing else."""
    view = memoryview(data)
    size = view.nbytes
    if size >= _MAPPED_MIN and tensor_storage.is_supported():
        map_private = getattr(view.obj, "map_private", None)  # the client of the object store sets it
        if map_private is not None and (mapped := map_private(view)) is not None:
            return tensor_storage.over(mapped)
    storage = torch.UntypedStorage(size, device=_CPU)
    if size:
        memoryview(_array_type(size).from_address(storage.data_ptr())).cast("B")[:] = view
    return storage
