"""Sorts rows by keys that are encoded as unsigned integers.

Arrow sorts row numbers, and looks up two keys for each comparison. NumPy sorts plain integers several times as fast,
with vector instructions. So each key is encoded as a string of bits that has the key's order, and the row number is
appended to it. That also makes the sort stable. If the two together have more than 64 bits, the key is sorted in
several passes, from its least significant bits on.

The encoding depends on the values of a block, so the codes of two blocks cannot be compared.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from mobula.data._blocks import columns
from mobula.data._blocks.columns import Array, Column
from mobula.data._blocks.tables import Block
from mobula.data._lazy import np, pa, pc

_TEXT_BYTES_MAX = 96
"""The longest text that is encoded by its bytes.

All texts are padded to the longest, and about every five bytes take one pass, unless all texts have the same there.
"""
_SHORT_TEXT_BYTES_MAX = 24
"""If longer texts repeat often, it is faster to sort each of them once."""
_SAMPLE_ROWS = 1024
_ROWS_MIN = 2048
"""Arrow sorts fewer rows in less time than it takes to encode their keys."""
_COUNTING_RANGE_MAX = 4096
"""Arrow sorts a single column of integers within such a range by counting."""
_RUNS_MAX = 8
"""Arrow's merge sort is fast for a column that consists of so few sorted runs."""


class _Field(NamedTuple):
    """Some bits of each row's key, as ``uint64`` values below ``2**bits``."""

    codes: Array
    bits: int


class SortedKeys:
    """The stable order of a block of keys, which is not empty. NaN and then null come last, in either direction.

    Attributes:
        rows: the row numbers in that order.
    """

    def __init__(self, keys: Block, descending: Sequence[bool] = ()) -> None:
        ways = descending or [False] * keys.num_columns
        fields = [field for values, down in zip(keys.columns, ways, strict=True) for field in _fields(values, down)]
        self._row_bits = len(keys).bit_length()
        self.rows: Array = np.arange(len(keys), dtype=np.int64)
        numbers: Array = self.rows.view(np.uint64)
        self._words = list(_words(fields, 64 - self._row_bits))
        del fields
        self._packed: Array = numbers
        for at, word in enumerate(self._words):
            self._packed = (word.take(self.rows) if at else word) << np.uint64(self._row_bits)
            self._packed |= numbers
            self._packed.sort()
            places = self._packed.view(np.int64) & ((1 << self._row_bits) - 1)
            self.rows = self.rows.take(places) if at else places
        del self._words[-1:]  # which `_packed` has in sorted order

    def starts(self) -> Array:
        """Returns for each place in `rows` whether a new key starts there.

        All nulls are equal, and so are all NaNs and both zeros.
        """
        is_new: Array = np.ones(len(self.rows), np.bool_)
        is_new[1:] = (self._packed[1:] ^ self._packed[:-1]) >= np.uint64(1 << self._row_bits)
        for word in self._words:
            ordered = word.take(self.rows)
            is_new[1:] |= ordered[1:] != ordered[:-1]
        return is_new


def is_faster_than_arrow(keys: Block) -> bool:
    """Reports whether `SortedKeys` is expected to sort some keys faster than Arrow. Both give the same order."""
    if len(keys) < _ROWS_MIN or not has_direct_codes(keys):
        return False
    if keys.num_columns > 1:
        return True
    values = keys.column(0)
    if pa.types.is_integer(values.type) or pa.types.is_boolean(values.type):
        least, most = (end or 0 for end in pc.min_max(values).as_py().values())
        if most - least <= _COUNTING_RANGE_MAX:
            return False
    return (pc.sum(pc.less(values[1:], values[:-1])).as_py() or 0) >= _RUNS_MAX


def has_direct_codes(keys: Block) -> bool:
    """Reports whether all key columns are encoded by their bits.

    Other columns are encoded by their ranks, for which Arrow must sort them.
    """
    return all(is_number(values.type) or _is_encoded_text(values) for values in keys.columns)


def is_number(kind: pa.DataType) -> bool:
    """Reports whether Arrow stores the values of a type as integers, floats or bits."""
    is_time = pa.types.is_temporal(kind) and not pa.types.is_interval(kind)
    return bool(is_time or pa.types.is_integer(kind) or pa.types.is_floating(kind) or pa.types.is_boolean(kind))


def _is_encoded_text(values: Column) -> bool:
    if values.type not in (pa.string(), pa.large_string(), pa.binary(), pa.large_binary()):
        return False
    longest = pc.max(pc.binary_length(values)).as_py() or 0
    if not _SHORT_TEXT_BYTES_MAX < longest <= _TEXT_BYTES_MAX:
        return longest <= _SHORT_TEXT_BYTES_MAX
    sample = columns.take(values, np.arange(0, len(values), len(values) // _SAMPLE_ROWS + 1))
    return bool(len(sample.unique()) > 0.9 * len(sample))


def _words(fields: Sequence[_Field], width: int) -> Iterator[Array]:
    """Yields the bits of all fields in words of at most so many bits, the least significant word first."""
    word = None
    used = 0
    for codes, bits in reversed(fields):
        while bits:
            taken = min(bits, width - used)
            low = codes
            if taken < bits:
                low, codes = codes & np.uint64((1 << taken) - 1), codes >> np.uint64(taken)
            word = low if word is None else word | (low << np.uint64(used))
            bits = bits - taken
            used = used + taken
            if used == width:
                yield word
                word = None
                used = 0
    if word is not None:
        yield word


def _fields(values: Column, descending: bool) -> list[_Field]:
    """Encodes a column. The most significant field comes first."""
    if values.null_count == len(values):
        return []
    if values.null_count:
        return _with_last(values, values.is_null(), descending)
    if pa.types.is_floating(values.type) and pc.any(is_nan := pc.is_nan(values)).as_py():
        return _with_last(values, is_nan, descending)
    return [_narrowed(integers, descending) for integers in _integers(values)]


def _with_last(values: Column, is_last: Column, descending: bool) -> list[_Field]:
    """Encodes a column in which some rows are equal to each other and come after all others."""
    flags = columns.to_mask(is_last)
    fields = [_Field(flags.astype(np.uint64), 1)]
    others = np.flatnonzero(~flags)
    for codes, bits in _fields(values.filter(pc.invert(is_last)), descending):
        fields.append(_Field(np.zeros(len(values), np.uint64), bits))
        fields[-1].codes[others] = codes
    return fields


def _narrowed(integers: Array, descending: bool) -> _Field:
    """Encodes integers by their distance from the first in the order.

    A signed difference may wrap around, and is right as an unsigned one.
    """
    wide: Array = integers.astype(np.uint64 if integers.dtype.kind == "u" else np.int64, copy=False)
    least = wide.min()
    most = wide.max()
    return _Field((most - wide if descending else wide - least).view(np.uint64), (int(most) - int(least)).bit_length())


def _integers(values: Column) -> list[Array]:
    """Returns arrays of integers that together have the order of a column without null and NaN."""
    kind = values.type
    if pa.types.is_floating(kind):
        bits = (columns.to_numpy(values) + 0.0).view(f"i{kind.byte_width}")  # the sum turns -0.0 into 0.0
        # negative floats descend as their bits ascend
        return [bits ^ ((bits >> (kind.bit_width - 1)) & np.iinfo(bits.dtype).max)]
    if is_number(kind):
        return [columns.to_numpy(values if pa.types.is_integer(kind) else values.cast(f"int{max(8, kind.bit_width)}"))]
    if _is_encoded_text(values):
        return _text_integers(values)
    encoded = columns.whole(values).dictionary_encode()  # so that a repeated key is sorted once
    return [columns.to_numpy(pc.rank(encoded.dictionary).take(encoded.indices))]


def _text_integers(values: Column) -> list[Array]:
    """Returns each eight bytes of texts as an integer.

    The lengths come last, to tell a text's own zero bytes from the padding.
    """
    texts = columns.whole(values.cast(pa.large_binary()))
    _, ends, data = texts.buffers()
    offsets = np.frombuffer(ends, np.int64, len(texts) + 1, 8 * texts.offset)
    lengths = np.diff(offsets)
    shortest, longest = int(lengths.min()), int(lengths.max())
    if not longest:
        return []
    padded: Array = np.zeros(offsets[-1] - offsets[0] + longest + 8, np.uint8)
    padded[: offsets[-1] - offsets[0]] = np.frombuffer(data, np.uint8, offsets[-1] - offsets[0], offsets[0])
    starts = offsets[:-1] - offsets[0]
    masks = np.array([(1 << 8 * count) - 1 for count in range(9)], "<u8")
    words = []
    for at in range(0, longest, 8):
        # These are the eight bytes from each position on.
        word = np.ndarray(len(padded) - at - 7, "<u8", padded, at, (1,))[starts]
        if shortest < at + 8:
            word &= masks.take(lengths - at, mode="clip")
        if (word != word[0]).any():
            words.append(_without_common_end(word.view(">u8").astype(np.uint64)))
    return [*words, lengths]


def _without_common_end(words: Array) -> Array:
    """Shifts out the lowest bits in which all words agree. Some words must differ."""
    differing = int(np.bitwise_or.reduce(words) ^ np.bitwise_and.reduce(words))
    words >>= np.uint64((differing & -differing).bit_length() - 1)
    return words
