"""Reads and writes the bits of NumPy arrays and torch tensors, whatever their types, strides and devices."""

from __future__ import annotations

import math
import sys
from collections.abc import Mapping
from typing import Any, NamedTuple

import numpy as np

Words = Any
"""A flat array of unsigned integers with the bits of a tensor's elements, in row-major order."""


class Spec(NamedTuple):
    """What a trainer and a sampler must agree on for a tensor. NumPy and torch have the same names for types."""

    name: str
    dtype: str
    shape: tuple[int, ...]


class Place(NamedTuple):
    """Where a tensor's elements are. The address, the strides and the item size are in bytes."""

    device: str
    address: int
    shape: tuple[int, ...]
    strides: tuple[int, ...]
    itemsize: int

    def extent(self) -> tuple[int, int]:
        """Returns the address of the lowest byte, and the address after the highest byte."""
        spans = [(length - 1) * stride for length, stride in zip(self.shape, self.strides, strict=True)]
        low, high = sum(span for span in spans if span < 0), sum(span for span in spans if span > 0)
        return self.address + low, self.address + high + self.itemsize

    def may_overlap_itself(self) -> bool:
        """Reports whether two elements may share memory, as after ``expand``."""
        covered = self.itemsize
        for stride, length in sorted(zip(map(abs, self.strides), self.shape, strict=True)):
            if length > 1 and stride < covered:
                return True
            covered += (length - 1) * stride
        return False


def bits_type(itemsize: int) -> Any:
    """Returns a NumPy type of this size whose copies keep every bit."""
    return np.dtype(f"u{itemsize}" if itemsize in (1, 2, 4, 8) else f"V{itemsize}")


def words_of(bits: Any) -> Words:
    """Returns the words of an array of a `bits_type`. They are a view if the array is contiguous."""
    return np.ascontiguousarray(bits).reshape(-1).view(f"u{math.gcd(bits.itemsize, 8)}")


class Tensor:
    """A tensor in this process's memory.

    Attributes:
        is_direct: whether `read` returns the tensor's own memory, so that a write to the words changes the tensor.
    """

    def __init__(self, spec: Spec, bits: Any, torch_tensor: Any = None) -> None:
        self.spec = spec
        self.place = Place("cpu", bits.__array_interface__["data"][0], bits.shape, bits.strides, bits.itemsize)
        self.is_direct: bool = bits.flags.c_contiguous
        self.is_writable: bool = bits.flags.writeable
        self._bits = bits
        self._torch_tensor = torch_tensor

    def read(self) -> Words:
        """Returns the tensor's words."""
        return words_of(self._bits)

    def write(self, words: Words) -> None:
        """Overwrites all elements."""
        np.copyto(self._bits, words.view(self._bits.dtype).reshape(self._bits.shape))

    def mark_changed(self) -> None:
        """Lets autograd refuse a backward pass that needs the old values, as it does after torch's own writes."""
        if self._torch_tensor is not None and not self._torch_tensor.is_inference():
            sys.modules["torch"].autograd.graph.increment_version(self._torch_tensor)


class DeviceTensor(Tensor):
    """A tensor on an accelerator. Each read and each write copies all of it through this process's memory."""

    def __init__(self, spec: Spec, tensor: Any) -> None:
        self.spec = spec
        self.place = _place_of(tensor)
        self.is_direct = False
        self.is_writable = not self.place.may_overlap_itself()
        self._torch_tensor = tensor

    def read(self) -> Words:
        """Returns a copy of the tensor's words."""
        return words_of(_bits_of(self._torch_tensor.detach().to("cpu", copy=True)))

    def write(self, words: Words) -> None:
        """Overwrites all elements."""
        torch = sys.modules["torch"]
        host = torch.empty(self.spec.shape, dtype=self._torch_tensor.dtype, device="cpu")
        Tensor(self.spec, _bits_of(host)).write(words)
        with torch.inference_mode():
            self._torch_tensor.detach().copy_(host)


def _place_of(tensor: Any) -> Place:
    size = tensor.element_size()
    strides = tuple(stride * size for stride in tensor.stride())
    return Place(str(tensor.device), tensor.data_ptr(), tuple(tensor.shape), strides, size)


class _Memory:
    """Shows NumPy the memory of a torch tensor, and keeps the tensor alive.

    ``Tensor.numpy`` would refuse bfloat16, and would forbid every later resize of the tensor's storage.
    """

    def __init__(self, tensor: Any) -> None:
        self._tensor = tensor
        place = _place_of(tensor)
        self.__array_interface__ = {
            "version": 3,
            "data": (place.address, False),
            "shape": place.shape,
            "strides": place.strides,
            "typestr": bits_type(place.itemsize).str,
        }


def _bits_of(tensor: Any) -> Any:
    if not tensor.numel():
        return np.empty(tuple(tensor.shape), bits_type(tensor.element_size()))
    return np.asarray(_Memory(tensor))


def _is_on_cpu(tensor: Any) -> bool:
    return bool(tensor.device.type == "cpu")


def _wrap_torch(name: str, tensor: Any) -> Tensor:
    torch = sys.modules["torch"]
    if type(tensor).__torch_dispatch__ is not torch.Tensor.__torch_dispatch__:
        raise TypeError(f"{name!r} is a {type(tensor).__name__}. Pass a plain tensor, such as its local or full one.")
    if tensor.layout != torch.strided or tensor.is_nested or tensor.is_quantized or tensor.is_meta:
        raise TypeError(f"{name!r} is a sparse, nested, quantized or meta tensor. Pass a dense tensor with values.")
    if tensor.is_conj() or tensor.is_neg():
        raise TypeError(f"{name!r} is a conjugated or negated view. Pass the tensor that it shows.")
    place = _place_of(tensor)
    needed = tensor.storage_offset() * place.itemsize + place.extent()[1] - place.address
    if tensor.numel() and tensor.untyped_storage().nbytes() < needed:
        raise TypeError(f"The storage of {name!r} has been freed, as for a sharded parameter. Gather it first.")
    spec = Spec(name, str(tensor.dtype).removeprefix("torch."), place.shape)
    return Tensor(spec, _bits_of(tensor), tensor) if _is_on_cpu(tensor) else DeviceTensor(spec, tensor)


def _wrap_numpy(name: str, value: Any) -> Tensor:
    masked = sys.modules.get("numpy.ma")
    if masked and isinstance(value, masked.MaskedArray):
        raise TypeError(f"{name!r} is a masked array. Pass its data and its mask as two arrays.")
    array = np.asarray(value)
    if array.dtype.hasobject or array.dtype.fields is not None or not array.itemsize:
        raise TypeError(f"{name!r} has the type {array.dtype}. Pass an array of numbers or booleans.")
    tensor = Tensor(Spec(name, str(array.dtype), array.shape), array.view(bits_type(array.itemsize)))
    tensor.is_writable &= isinstance(value, np.ndarray)  # A NumPy scalar is immutable.
    return tensor


def wrap(tensors: Mapping[str, object]) -> list[Tensor]:
    """Returns the tensors in the order of their names."""
    if not isinstance(tensors, Mapping):
        raise TypeError(f"Pass a dict of tensors or arrays, such as model.state_dict(), not {type(tensors).__name__}.")
    torch = sys.modules.get("torch")
    wrapped = []
    for name, value in tensors.items():
        if not isinstance(name, str):
            raise TypeError(f"The name of a tensor must be a string, but one is {name!r}.")
        name = str.__str__(name)  # A subclass, such as NumPy's, would change the digest.
        if isinstance(value, np.ndarray | np.generic):
            wrapped.append(_wrap_numpy(name, value))
        elif torch and isinstance(value, torch.Tensor):
            wrapped.append(_wrap_torch(name, value))
        else:
            raise TypeError(f"{name!r} is a {type(value).__name__}. Pass only torch tensors and NumPy arrays.")
    return sorted(wrapped, key=lambda tensor: tensor.spec.name)
