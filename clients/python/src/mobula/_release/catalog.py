"""Sends the classes and functions of a program that an actor's class does not refer to.

A state may contain them anyway, because calls have passed them. The catalog is the last buffer of the actor's
definition. The pickle of the definition does not use that buffer, so a worker of an earlier version ignores it.

The buffer has `_HEADER`, and then a compressed pickle of a list of `Entry` tuples. A worker unpickles only the entries
that a state needs.
"""

from __future__ import annotations

import io
import pickle
import zlib
from collections.abc import Sequence
from typing import Any, NamedTuple

from mobula._release import code
from mobula._values import Packed, pickling
from mobula._values.msgpack import Buffer
from mobula._values.refs import Frame, local

_HEADER = b"mobula catalog 1\n"
_ENTRY_BYTES_MAX = 256 << 10
"""A class or function is left out if its pickle is larger, which means that it captures data."""
_BYTES_MAX = 4 << 20
"""The entries beyond this size are left out. Classes come before functions."""


class Entry(NamedTuple):
    """A class or a function of the program."""

    module: str
    qualified: str
    is_class: bool
    data: bytes
    """Its pickle. It is empty if a worker can import it."""


def attach(definition: Packed, actor_class: type) -> Packed:
    """Returns the definition of an actor's class with the catalog of this program."""
    sent = code.reached_from(actor_class)
    sent_ids = set(map(id, sent))
    others = [c for module in code.program_modules(actor_class) for c in code.defined_in(module)]
    entries: list[tuple[object, ...]] = []
    room = _BYTES_MAX
    for other in sorted(others, key=lambda c: not isinstance(c, type)):
        is_class, by_value = isinstance(other, type), code.is_by_value(other)
        if id(other) in sent_ids or not (is_class or by_value):
            continue
        data = _pickle(other, min(room, _ENTRY_BYTES_MAX)) if by_value else b""
        if data is not None:
            room -= len(data)
            entries.append((*code.name_of(other), is_class, data))
    if not entries:
        return definition
    buffer = _HEADER + zlib.compress(pickle.dumps(entries, 5))
    return definition._replace(buffers=[*definition.buffers, buffer], size=definition.size + len(buffer))


def read(buffers: Sequence[Buffer]) -> list[Entry]:
    """Returns the catalog among the buffers of a definition. It is empty if there is none."""
    if not buffers or bytes(buffers[-1][: len(_HEADER)]) != _HEADER:
        return []
    return [Entry(*entry) for entry in pickle.loads(zlib.decompress(buffers[-1][len(_HEADER) :]))]


class _LimitedFile(io.BytesIO):
    """A file that refuses to grow beyond a size."""

    def __init__(self, size_max: int) -> None:
        super().__init__()
        self._size_max = size_max

    def write(self, data: Any, /) -> int:
        if self.tell() + memoryview(data).nbytes > self._size_max:
            raise OverflowError("the pickle is too large")
        return super().write(data)


def _pickle(other: object, size_max: int) -> bytes | None:
    """Returns None if the code captures a ref, too much data, or an object that cannot be pickled."""
    file, frame, outer = _LimitedFile(size_max), Frame(), local.packing
    local.packing = frame
    try:
        pickling.dump(other, file)
    except Exception:
        return None
    finally:
        local.packing = outer
    return None if frame.ids else file.getvalue()
