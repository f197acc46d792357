"""Implements the portable form of values, which docs/internals/values.md specifies.

``encode`` turns plain data into metadata, buffers and ref ids, and ``decode`` reads them back. Both use loops instead
of recursion, so that neither deep data nor a hostile sender reaches the interpreter's recursion limit. Large buffers
are not copied where that is possible. An encoded value may alias the user's memory until it has been sent, and a
decoded array aliases the store. Decoded bytes and text are copies.

The reader treats its input as hostile. No input makes it recurse, or allocate memory out of proportion to the input's
size. It raises only `FormatError`, or an error of the user's own classes.
"""

from mobula._values.msgpack.forms import (
    HOOKS,
    Array,
    Buffer,
    Duration,
    FormatError,
    Hooks,
    NotPortableError,
    RemoteError,
    Time,
)
from mobula._values.msgpack.reader import decode
from mobula._values.msgpack.writer import Writer, culprit, encode

__all__ = [
    "HOOKS",
    "Array",
    "Buffer",
    "Duration",
    "FormatError",
    "Hooks",
    "NotPortableError",
    "RemoteError",
    "Time",
    "Writer",
    "culprit",
    "decode",
    "encode",
]
