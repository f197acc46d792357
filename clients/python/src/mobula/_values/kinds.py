"""Classifies values by their class, to tell plain values, arrays and refs from values that must be pickled."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from mobula._values.msgpack import forms
from mobula._values.msgpack.writer import plain_dtype

ATOM = 1
TEXT = 2
BYTES = 3
FLAT = 4
ARRAY = 5
REF = 6
"""The kinds of values. All other values have the kind 0."""

KINDS: dict[type, int] = {
    type(None): ATOM,
    bool: ATOM,
    int: ATOM,
    float: ATOM,
    complex: ATOM,
    str: TEXT,
    bytes: BYTES,
    bytearray: BYTES,
    tuple: FLAT,
    list: FLAT,
    dict: FLAT,
}
"""The kind of each class. An entry does not apply to subclasses."""

arguments: list[type] = []
"""The class of the refs that the node resolves when they are arguments. The list is empty until `ref_hooks` runs."""

serializers: dict[type, tuple[Callable[[Any], object], Callable[[Any], object]]] = {}
"""The serializer and the deserializer of the classes that have them."""


def learn(t: type) -> int:
    """Return the kind of a class that is not in KINDS. Add the class if it is a ref or an array."""
    if t in serializers:
        return 0
    if arguments and issubclass(t, arguments[0]):
        kind = REF
    elif t.__name__ == "ndarray" and t.__module__ == "numpy":
        kind = ARRAY
    else:
        return 0  # not remembered: a class of the user must not be kept alive
    KINDS[t] = kind
    return kind


def is_plain_array(v: Any) -> bool:
    """Report whether a numpy array is the same array after it was sent in the portable form.

    That holds for numbers in row-major order.
    """
    return plain_dtype(v.dtype) != 0 and v.flags.c_contiguous and v.ndim <= forms.DIMENSIONS_MAX


def register_serializer(
    cls: type, *, serializer: Callable[[Any], object], deserializer: Callable[[Any], object]
) -> None:
    """Registers a custom serializer for instances of exactly `cls`, in this process.

    An instance is sent as the result of `serializer`, and is restored by `deserializer`. The deserializer is sent with
    each value, so the reader does not need to register anything.
    """
    serializers[cls] = (serializer, deserializer)
    KINDS.pop(cls, None)


def deregister_serializer(cls: type) -> None:
    """Undoes `register_serializer`. Does nothing if the class has no serializer."""
    serializers.pop(cls, None)
