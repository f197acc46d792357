"""The ids of rows as keys of a fixed size: 8 bytes for an integer, and a hash of 16 bytes for a string."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable

from mobula.data._blocks import columns, tables
from mobula.data._blocks.columns import Array
from mobula.data._blocks.tables import Block
from mobula.data._lazy import np, pa
from mobula.data.checkpoint import InvalidCheckpointingConfig

_HASH_BYTES = 16
_HASHED_AT_ONCE = 1 << 16
_HASH_TYPE, _INTEGER_TYPE = f"S{_HASH_BYTES}", "<i8"


def keys_of(name: str, block: Block) -> Array:
    """Returns the key of each row. Raises InvalidCheckpointingConfig if the column cannot identify rows."""
    if name not in block.column_names:
        raise InvalidCheckpointingConfig(f"the input has no id column {name!r}; its columns are {block.column_names}")
    values = columns.decoded(columns.whole(block[name]))
    values = values.storage if isinstance(values, pa.ExtensionArray) and not columns.special(values.type) else values
    if values.null_count:
        raise InvalidCheckpointingConfig(f"the id column {name!r} has nulls")
    if pa.types.is_integer(values.type):
        values = values.cast(pa.int64(), safe=False)
        return np.frombuffer(values.buffers()[1], _INTEGER_TYPE, len(values), 8 * values.offset)
    if values.type not in (pa.string(), pa.large_string(), pa.binary(), pa.large_binary()) and not pa.types.is_fixed_size_binary(values.type):
        raise InvalidCheckpointingConfig(f"the id column {name!r} must have integers, strings or bytes, but its type is {values.type}")
    hashes = bytearray()
    for start in range(0, len(values), _HASHED_AT_ONCE):
        texts = values.slice(start, _HASHED_AT_ONCE).cast(pa.large_binary()).to_pylist()
        hashes += b"".join([hashlib.blake2s(text).digest()[:_HASH_BYTES] for text in texts])
    return np.frombuffer(hashes, _HASH_TYPE)


def to_block(keys: Array) -> Block:
    """Returns keys in the form in which a task sends them."""
    return tables.table({"key": pa.Array.from_buffers(pa.binary(keys.itemsize), len(keys), [None, pa.py_buffer(keys.tobytes())])})


def from_block(block: Block) -> Array:
    """Returns a copy of the keys in a block from `to_block`."""
    values = columns.whole(block["key"])
    size = values.type.byte_width
    return from_bytes(values.buffers()[1].slice(size * values.offset, size * len(values)).to_pybytes(), size)


def from_bytes(data: bytes | bytearray, key_bytes: int) -> Array:
    """Returns the keys in a buffer, without a copy."""
    return np.frombuffer(data, _HASH_TYPE if key_bytes == _HASH_BYTES else _INTEGER_TYPE)


class KeySet:
    """Keys in one sorted array."""

    def __init__(self, arrays: Iterable[Array]) -> None:
        data, sizes = bytearray(), set()
        for keys in arrays:  # One growing buffer needs half the memory of a concatenation.
            data += keys.tobytes()
            sizes.add(keys.itemsize)
        if len(sizes) > 1:
            raise InvalidCheckpointingConfig("the id column has integers in some rows and strings in others")
        self._keys = from_bytes(data, max(sizes, default=0))
        self._keys.sort()

    def __len__(self) -> int:
        return len(self._keys)

    def repeated(self) -> KeySet:
        """Returns the keys that were given more than once."""
        return KeySet([self._keys[1:][self._keys[1:] == self._keys[:-1]]])

    def contains(self, keys: Array) -> Array:
        """Returns for each key whether the set has it."""
        if not len(self) or keys.dtype != self._keys.dtype:
            return np.zeros(len(keys), bool)
        found: Array = self._keys.take(self._keys.searchsorted(keys), mode="clip") == keys
        return found
