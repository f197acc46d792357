"""The two forms in which a version travels: a whole copy, and a patch against the version before it.

Tensors are divided into blocks. Each block has a checksum, and its changes are compressed by themselves. So the work
on a block stays in the processor's cache, and needs little memory.
"""

from __future__ import annotations

import hashlib
import zlib
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np

from mobula.util.weights._tensors import Place, Spec, Tensor, Words

BLOCK_BYTES = 1 << 20
_CHANGED_SHARE_MAX = 0.25
"""A change is dense if it affects more than this share of the bytes. Its patch would cost much time and save little."""

Checksums = tuple[int, ...]


def blocks(words: Words) -> list[Words]:
    """Returns views of the blocks of a tensor."""
    step = BLOCK_BYTES // words.itemsize
    return [words[start : start + step] for start in range(0, len(words), step)]


def checksums_of(words: Words) -> Checksums:
    """Returns the CRC-32 of each block."""
    return tuple(zlib.crc32(block) for block in blocks(words))


@dataclass(frozen=True, slots=True)
class Manifest:
    """The names, types, shapes and checksums of a version's tensors, in the order of the names."""

    specs: list[Spec]
    checksums: list[Checksums]

    def digest(self) -> bytes:
        """Returns a short value that identifies the version's contents."""
        return hashlib.sha256(ascii(([tuple(spec) for spec in self.specs], self.checksums)).encode()).digest()


@dataclass(frozen=True, slots=True)
class Whole:
    """All values of a version. The words of tensor ``i`` are ``contents[sources[i]]``.

    Equal tensors share their contents. That covers tied weights, also after a cast has given each name its own copy.
    """

    manifest: Manifest
    contents: list[Words]
    sources: list[int]

    @classmethod
    def of(cls, tensors: Sequence[Tensor]) -> Whole:
        """Returns the present values. The contents may be views of the tensors."""
        contents: list[Words] = []
        sums: list[Checksums] = []
        by_place: dict[Place, int] = {}
        by_checksums: dict[tuple[int, Checksums], int] = {}
        for tensor in tensors:
            if tensor.place in by_place:
                continue
            words = tensor.read()
            checksums = checksums_of(words)
            source = by_checksums.get((words.itemsize, checksums))
            if source is None or not _are_equal(words, contents[source]):
                source = by_checksums[words.itemsize, checksums] = len(contents)
                contents.append(words)
                sums.append(checksums)
            by_place[tensor.place] = source
        sources = [by_place[tensor.place] for tensor in tensors]
        return cls(Manifest([tensor.spec for tensor in tensors], [sums[i] for i in sources]), contents, sources)

    @property
    def size_bytes(self) -> int:
        """The size of the contents."""
        return sum(words.nbytes for words in self.contents)


def _are_equal(first: Words, second: Words) -> bool:
    return len(first) == len(second) and all(map(np.array_equal, blocks(first), blocks(second)))


@dataclass(frozen=True, slots=True)
class Patch:
    """The changes between two versions with the same specs.

    Attributes:
        checksums: those of the new version.
        changes: for each tensor, the encoded changes of each changed block. Equal tensors share one dict.
        size_bytes: the size of the encoded changes.
    """

    checksums: list[Checksums]
    changes: list[dict[int, bytes]]
    size_bytes: int

    @classmethod
    def between(cls, old: Whole, new: Whole) -> Patch | None:
        """Returns the patch, or None if the specs differ or the change is dense."""
        if old.manifest.specs != new.manifest.specs:
            return None
        pairs = list(zip(old.sources, new.sources, strict=True))
        changed: dict[tuple[int, int], list[tuple[int, Words, Words]]] = {pair: [] for pair in pairs}
        allowed_bytes = new.size_bytes * _CHANGED_SHARE_MAX
        for (i, j), found in changed.items():  # Counting is much cheaper than encoding, so all of it comes first.
            for number, (before, after) in enumerate(
                zip(blocks(old.contents[i]), blocks(new.contents[j]), strict=True)
            ):
                if count := np.count_nonzero(before != after):
                    found.append((number, before, after))
                    allowed_bytes -= count * after.itemsize
                    if allowed_bytes < 0:
                        return None
        encoded = {pair: {n: encode(before, after) for n, before, after in found} for pair, found in changed.items()}
        size = sum(len(data) for changes in encoded.values() for data in changes.values())
        return cls(new.manifest.checksums, [encoded[pair] for pair in pairs], size)


def encode(before: Words, after: Words) -> bytes:
    """Returns the changes of a block: the gaps between the changed words, and the differences of their bits.

    A small step of a weight is a small difference of its bits. Zigzag coding moves the sign to the lowest bit, and the
    bytes are grouped by their significance. Most groups are then runs of zeros.
    """
    positions = np.flatnonzero(before != after)
    gaps = np.diff(positions, prepend=0).astype(np.uint32)
    signed = (after[positions] - before[positions]).view(f"i{after.itemsize}")
    zigzag = (signed << 1) ^ (signed >> (8 * after.itemsize - 1))
    compressor = zlib.compressobj(1, strategy=zlib.Z_RLE)
    parts = []
    for numbers in (gaps, zigzag):
        for plane in numbers.view(np.uint8).reshape(-1, numbers.itemsize).T:
            parts += [compressor.compress(plane.tobytes()), compressor.flush(zlib.Z_BLOCK)]  # Each gets its own codes.
    return b"".join([*parts, compressor.flush()])


def apply(data: bytes, block: Words) -> Any:
    """Applies encoded changes to a block, and returns their positions.

    Raises:
        ValueError: if the data is not a change of such a block.
    """
    try:
        planes = np.frombuffer(zlib.decompress(data), np.uint8).reshape(4 + block.itemsize, -1)
        positions = np.cumsum(_join(planes[:4]), dtype=np.intp)
        zigzag = _join(planes[4:])
        block[positions] += (zigzag >> 1) ^ -(zigzag & 1)
    except (zlib.error, IndexError) as error:
        raise ValueError("the patch is corrupt") from error
    return positions


def _join(planes: Any) -> Any:
    return np.stack(list(planes), axis=1).view(f"u{len(planes)}").reshape(-1)
