"""Serializes values and the arguments of calls."""

from __future__ import annotations

import pickle
import struct
from collections.abc import Callable
from typing import Any, cast

from mobula._values import msgpack
from mobula._values.kinds import ARRAY, ATOM, BYTES, FLAT, KINDS, REF, TEXT, is_plain_array, learn
from mobula._values.msgpack import forms
from mobula._values.packed import MSGPACK, PICKLE5, Packed
from mobula._values.pickling import pack_pickle
from mobula._wire.hot import encode_scalar

_FLAT_MAX = 32
"""The maximum length of a list, tuple or dict that `_is_flat` examines."""

_new_tuple = tuple.__new__  # creates a Packed in half the time of its constructor
_NO_ARGUMENTS = Packed(PICKLE5, pickle.dumps([], 5), [], [], len(pickle.dumps([], 5)))


def pack(value: object, *, portable: bool = False) -> Packed:
    """Serialize a task's result or the value of a put.

    None, bool, int, float, str, bytes and numeric numpy arrays take the portable form. Other values are pickled, unless
    `portable` is true. A value that cannot be sent raises TypeError, with the path to the offending part.
    """
    if (meta := encode_scalar(value)) is not None:
        return _new_tuple(Packed, (MSGPACK, meta, [], [], len(meta), None))
    t = type(value)
    kind = KINDS.get(t)
    if kind is None:
        kind = learn(t)
    if kind == ATOM:
        meta = _ATOMS[t](value)
        return Packed(MSGPACK, meta, [], [], len(meta))
    if portable or (kind == TEXT and _is_unicode(cast(str, value))) or (kind == ARRAY and is_plain_array(value)):
        return _pack_portable(value)
    if kind == BYTES:
        if t is bytes and len(cast(bytes, value)) < 256:
            meta = b"\xc4%c%b" % (len(cast(bytes, value)), cast(bytes, value))
            return Packed(MSGPACK, meta, [], [], len(meta))
        return _pack_portable(value) if t is bytes else pack_pickle(_LargeBytes(cast(bytearray, value)), "the value")
    if kind == FLAT and _is_flat(value):
        meta = pickle.dumps(value, 5)
        return Packed(PICKLE5, meta, [], [], len(meta))
    return pack_pickle(value, "the value")


_ATOMS: dict[type, Callable[[Any], bytes]] = {
    type(None): lambda v: b"\xc0",
    bool: lambda v: b"\xc3" if v else b"\xc2",
    int: forms.integer,
    float: lambda v: forms.PACK_F64(0xCB, v),
    complex: lambda v: forms.extension(forms.EXT_COMPLEX, struct.pack("<2d", v.real, v.imag)),
}
"""The encoders of the portable form for scalar values."""


def pack_args(
    args: tuple[object, ...], kwargs: dict[str, object], *, portable: bool = False, function: str = ""
) -> tuple[Packed, list[tuple[int, bytes]], list[str]]:
    """Return a call's arguments as one value, the refs among them, and the names of the keyword arguments.

    The value is a list that begins with the positional arguments. A top-level ref is replaced by None, and the second
    result has its position and its object id. Between Python processes, a ref from a generated stub is replaced by
    True, so that the worker converts its value to the parameter's type. `function` is used only in error messages.
    """
    names = list(kwargs) if kwargs else []
    items = [*args, *kwargs.values()] if kwargs else list(args)
    if not items and not portable:
        return _NO_ARGUMENTS, [], names
    refs: list[tuple[int, bytes]] = []
    owners: list[object] = []
    plain = True
    for i, x in enumerate(items):
        kind = KINDS.get(type(x))
        if kind is None:
            kind = learn(type(x))
        if kind == ATOM:
            continue
        if kind == REF:
            refs.append((i, msgpack.HOOKS.to_wire(x)[0]))
            owners.append(x)
            items[i] = None if portable or getattr(x, "_read", None) is None else True
        elif kind == TEXT:
            continue
        elif kind == BYTES:
            if len(cast(bytes, x)) >= forms.BYTES_OUT_OF_BAND and not portable:
                items[i] = _LargeBytes(cast(bytes, x))
                plain = False
        elif plain:
            plain = kind == FLAT and _is_flat(x)
    if portable:
        packed = _pack_portable(items, function)
    elif plain:
        meta = pickle.dumps(items, 5)
        packed = Packed(PICKLE5, meta, [], [], len(meta))
    else:
        packed = pack_pickle(items, function or "the call", names)
    if owners:
        packed = packed._replace(keep=(packed.keep, owners))
    return packed, refs, names


def pack_state(state: object) -> Packed:
    """Is like `pack`, but arrays and tensors that share memory also share it when the state is unpacked."""
    kind = KINDS.get(type(state)) or learn(type(state))
    if kind in (ATOM, TEXT, BYTES, ARRAY) or (kind == FLAT and _is_flat(state)):
        return pack(state)
    from mobula._values.views import Views

    views = Views()
    packed = pack_pickle(state, "the value", views=views)
    # pandas shares memory until the first write, and its pickles do not record that.
    if views.find_overlaps() and b"pandas." not in packed.meta:
        return pack_pickle(state, "the value", views=views)
    return packed


def pack_definition(obj: object, *, name: str = "") -> Packed:
    """Serialize the code of a function or a class, including the refs that it has captured."""
    return pack_pickle(obj, name or getattr(obj, "__qualname__", "the definition"), separate_classes=False)


def _is_flat(items: Any) -> bool:
    """Report whether a list, tuple or dict has only a few plain values, so that the standard pickler suffices."""
    if len(items) > _FLAT_MAX:
        return False
    for x in items:
        kind = KINDS.get(type(x))
        if kind != ATOM and kind != TEXT and not (kind == BYTES and len(x) < forms.BYTES_OUT_OF_BAND):
            return False
    return type(items) is not dict or _is_flat(tuple(items.values()))


def _is_unicode(s: str) -> bool:
    """Report whether a string can be encoded as UTF-8. A Python string may contain lone surrogates, which cannot."""
    if s.isascii():
        return True
    try:
        s.encode()
    except UnicodeEncodeError:
        return False
    return True


def _pack_portable(value: object, function: str = "") -> Packed:
    w = msgpack.Writer()
    try:
        w.write(value)
    except msgpack.NotPortableError as e:
        path = msgpack.culprit(value)
        raise msgpack.NotPortableError(e.reason, f"argument {path} of {function}" if function else path) from None
    meta = w.parts[0] if len(w.parts) == 1 else b"".join(w.parts)
    size = len(meta)
    for b in w.buffers:
        size += len(b)
    return Packed(MSGPACK, meta, w.buffers, w.refs, size, w.keep or None)


class _LargeBytes:
    """Wraps bytes that are long enough to be pickled out of band."""

    __slots__ = ("data",)

    def __init__(self, data: bytes | bytearray) -> None:
        self.data = data

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self.data), (pickle.PickleBuffer(self.data),)
