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
_HASH_TYPE = f"S{_HASH_BYTES}"
_INTEGER_TYPE = "<i8"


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
    if values.type not in (
        pa.string(),
        pa.large_string(),
        pa.binary(),
        pa.large_binary(),
    ) and not pa.types.is_fixed_size_binary(values.type):
        raise InvalidCheckpointingConfig(
            f"the id column {name!r} must have integers, strings or bytes, but its type is {values.type}"
        )
    hashes = bytearray()
    for start in range(0, len(values), _HASHED_AT_ONCE):
        texts = values.slice(start, _HASHED_AT_ONCE).cast(pa.large_binary()).to_pylist()
        hashes += b"".join([hashlib.blake2s(text).digest()[:_HASH_BYTES] for text in texts])
    return np.frombuffer(hashes, _HASH_TYPE)


def to_block(keys: Array) -> Block:
    """Returns keys in the form in which a task sends them."""
    return tables.table(
        {"key": pa.Array.from_buffers(pa.binary(keys.itemsize), len(keys), [None, pa.py_buffer(keys.tobytes())])}
    )


def from_block(block: Block) -> Array:
    """Returns a copy of the keys in a block from `to_block`."""
    values = columns.whole(block["key"])
    size = values.type.byte_width
    return from_bytes(values.buffers()[1].slice(size * values.offset, size * len(values)).to_pybytes(), size)


def from_bytes(data: bytes | bytearray, key_bytes: int) -> Array:
    """Returns the keys in a buffer, without a copy."""
    return np.frombuffer(data, _HASH_TYPE if key_bytes == _HASH_BYTES else _INTEGER_TYPE)


def _words(keys: Array) -> list[Array]:
    """Returns keys as one or two columns of integers.

    NumPy sorts and searches those several times faster than bytes.
    """
    return list(keys.view(_INTEGER_TYPE).reshape(-1, keys.itemsize // 8).T)


class KeySet:
    """Keys that are sorted by their first 8 bytes."""

    def __init__(self, arrays: Iterable[Array]) -> None:
        buffers: list[bytearray] = []  # A growing buffer needs half the memory of a concatenation.
        for words in map(_words, arrays):
            buffers = buffers or [bytearray() for _ in words]
            if len(words) != len(buffers):
                raise InvalidCheckpointingConfig("the id column has integers in some rows and strings in others")
            for buffer, word in zip(buffers, words, strict=True):
                buffer.extend(word.tobytes())
        self._words = [np.frombuffer(buffer, _INTEGER_TYPE) for buffer in buffers or [bytearray()]]
        if len(self._words) > 1:
            self._words[1] = self._words[1][np.argsort(self._words[0])]
        self._words[0].sort()

    def __len__(self) -> int:
        return len(self._words[0])

    def clear(self) -> None:
        """Removes all keys, and frees their memory."""
        self._words = [np.empty(0, _INTEGER_TYPE)]

    def repeated(self) -> KeySet:
        """Returns the keys that were given more than once."""
        ties = np.flatnonzero(self._words[0][1:] == self._words[0][:-1])
        candidates = np.column_stack([word[np.union1d(ties, ties + 1)] for word in self._words])
        keys, counts = np.unique(from_bytes(candidates.tobytes(), 8 * len(self._words)), return_counts=True)
        return KeySet([keys[counts > 1]])

    def contains(self, keys: Array) -> Array:
        """Returns for each key whether the set has it."""
        found: Array = np.zeros(len(keys), bool)
        words = _words(keys)
        if not len(self) or len(words) != len(self._words):
            return found
        rows = np.argsort(words[0])  # A search for sorted keys has far fewer cache misses.
        at = self._words[0].searchsorted(words[0][rows]).clip(max=len(self) - 1)
        while len(rows):  # It repeats only if different hashes have the same first half.
            begins_alike = self._words[0][at] == words[0][rows]
            found[rows] = is_equal = begins_alike & (self._words[-1][at] == words[-1][rows])
            goes_on = begins_alike & ~is_equal & (at + 1 < len(self))
            rows = rows[goes_on]
            at = at[goes_on] + 1
        return found
