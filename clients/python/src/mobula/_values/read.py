"""Bytes to values."""

from __future__ import annotations

import io
import pickle
from collections.abc import Sequence
from functools import partial
from typing import Any

from mobula._values import collector, msgpack
from mobula._values.msgpack import Buffer
from mobula._values.packed import ERROR, MSGPACK, PICKLE5
from mobula._values.refs import load_ref, local
from mobula._wire.hot import decode_scalar

_MANY = 16
"""From so many refs in a value on, they are made together."""
_LARGE = 16 << 10
"""From so many bytes of metadata on, the garbage collector is deferred."""


def unpack(format: int, meta: Buffer, buffers: Sequence[Buffer], refs: Sequence[bytes]) -> object:
    """Return the value that was packed; for format ERROR the exception that get raises.

    Arrays alias their buffers, read-only if those are. A value that cannot be unpickled is a RaySystemError.
    """
    if format == PICKLE5:
        return _loads(meta, buffers, refs)
    if format == MSGPACK:
        if (scalar := decode_scalar(meta)) is not ...:
            return scalar
        if len(meta) >= _LARGE:
            return collector.deferred(partial(msgpack.decode, meta, buffers, refs))
        return msgpack.decode(meta, buffers, refs)
    if format == ERROR:
        from mobula._values.errors import unpack_error

        return unpack_error(meta)
    raise msgpack.FormatError(f"a value of format {format}, which this version does not know")


def unpack_all(stored: Sequence[tuple[int, Buffer, Sequence[Buffer], Sequence[bytes], object]]) -> list[object]:
    """Unpack values whose first fields are the arguments of `unpack`.

    The garbage collector also stays deferred between large values.
    """

    def each() -> list[object]:
        return [unpack(format, meta, buffers, refs) for format, meta, buffers, refs, _ in stored]

    return collector.deferred(each) if len(stored) > 1 and len(stored[0][1]) >= _LARGE else each()


def unpack_args(format: int, meta: Buffer, buffers: Sequence[Buffer], refs: Sequence[bytes]) -> list[object]:
    """Return the arguments of a call as a list of the caller's own, None where a resolved ref belongs."""
    args = unpack(format, meta, buffers, refs)
    if not isinstance(args, list):
        raise msgpack.FormatError("the arguments of a call that are not a list")
    return args


class _ManyRefs(pickle.Unpickler):
    """Opens a value with many refs.

    They are created and held together, and looked up by number without a call in Python.
    """

    def __init__(self, meta: Buffer, buffers: Sequence[Buffer], refs: Sequence[bytes]) -> None:
        super().__init__(io.BytesIO(meta), buffers=buffers)
        self._refs = msgpack.HOOKS.many_from_wire(refs)

    def find_class(self, module_name: str, global_name: str, /) -> Any:
        """Returns what a name stands for."""
        if global_name == "load_ref" and module_name == load_ref.__module__:
            return self._refs.__getitem__
        return super().find_class(module_name, global_name)


def _load_many(meta: Buffer, buffers: Sequence[Buffer], refs: Sequence[bytes]) -> object:
    return _ManyRefs(meta, buffers, refs).load()


def _loads(meta: Buffer, buffers: Sequence[Buffer], refs: Sequence[bytes]) -> object:
    outer = local.unpacking
    if refs or outer is not None:
        local.unpacking = refs
    try:
        if len(refs) >= _MANY:
            return collector.deferred(partial(_load_many, meta, buffers, refs))
        if len(meta) >= _LARGE:
            return collector.deferred(partial(pickle.loads, meta, buffers=buffers))
        return pickle.loads(meta, buffers=buffers)
    except Exception as e:
        raise _unpickling_failed(e) from e
    finally:
        if refs or outer is not None:
            local.unpacking = outer


def _unpickling_failed(e: Exception) -> Exception:
    import traceback

    from mobula.exceptions import RaySystemError

    if isinstance(e, RaySystemError):
        return e
    return RaySystemError(e, "".join(traceback.format_exception(e)))


def _open_pickle(stream: Buffer, buffers: list[Buffer]) -> object:
    """Open a Python object inside a portable value."""
    return _loads(stream, buffers, local.unpacking or ())


msgpack.HOOKS.loads = _open_pickle
