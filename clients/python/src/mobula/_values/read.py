"""Deserializes values."""

from __future__ import annotations

import io
import pickle
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from mobula._values import collector, msgpack
from mobula._values.msgpack import Buffer
from mobula._values.packed import ERROR, MSGPACK, PICKLE5
from mobula._values.refs import load_ref, local
from mobula._wire.hot import decode_scalar

_MANY = 16
"""If a value has at least this many refs, they are created in one batch."""
_LARGE = 16 << 10
"""If the metadata has at least this many bytes, the garbage collector is deferred."""


def unpack(format: int, meta: Buffer, buffers: Sequence[Buffer], refs: Sequence[bytes]) -> object:
    """Return the value that was packed. For the format ERROR, return the exception that get raises.

    Arrays alias their buffers, and are read-only if the buffers are. A value that cannot be unpickled raises
    RaySystemError.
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
    """Return a call's arguments as a list that the caller may change. None marks the place of a resolved ref."""
    args = unpack(format, meta, buffers, refs)
    if not isinstance(args, list):
        raise msgpack.FormatError("the arguments of a call that are not a list")
    return args


class _ManyRefs(pickle.Unpickler):
    """Unpickles a value with many refs.

    The refs are created and held in one batch. Each is then looked up by its index without a call of Python code.
    """

    def __init__(self, meta: Buffer, buffers: Sequence[Buffer], refs: Sequence[bytes]) -> None:
        super().__init__(io.BytesIO(meta), buffers=buffers)
        self._refs = msgpack.HOOKS.many_from_wire(refs)

    def find_class(self, module_name: str, global_name: str, /) -> Any:
        """Returns the global with this name, but replaces `load_ref` by a lookup in the list of refs."""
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


def unpickle_with(load: Callable[[], object], refs: Sequence[bytes]) -> object:
    """Is like `unpack` for a pickle that a function of the caller loads."""
    outer, local.unpacking = local.unpacking, refs
    try:
        return collector.deferred(load)
    except Exception as e:
        raise _unpickling_failed(e) from e
    finally:
        local.unpacking = outer


def _unpickling_failed(e: Exception) -> Exception:
    import traceback

    from mobula.exceptions import RaySystemError

    if isinstance(e, RaySystemError):
        return e
    return RaySystemError(e, "".join(traceback.format_exception(e)))


def _open_pickle(stream: Buffer, buffers: list[Buffer]) -> object:
    """Unpickle a Python object inside a portable value."""
    return _loads(stream, buffers, local.unpacking or ())


msgpack.HOOKS.loads = _open_pickle
