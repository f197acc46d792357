"""Brings a sampler's tensors to a new version, completely or not at all.

An update first works out and verifies every new value, without a write to the tensors. The writes then only assign
those values, so they can be repeated after an interruption.
"""

from __future__ import annotations

import math
import zlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

import numpy as np

from mobula.util.weights import _formats
from mobula.util.weights._formats import Checksums, Manifest, Patch, Whole, blocks, checksums_of
from mobula.util.weights._tensors import Place, Spec, Tensor, Words, bits_type, words_of, wrap

_WRITE_ATTEMPTS = 5

_Assignment = tuple[int, Any, Words]
"""The number of a block, an index into that block, and the words to assign there."""


class Target:
    """The tensors of one update.

    Attributes:
        digest: identifies their contents before the update.
    """

    def __init__(self, tensors: Mapping[str, object]) -> None:
        self._tensors = wrap(tensors)
        for tensor in self._tensors:
            if not tensor.is_writable:
                raise ValueError(f"{tensor.spec.name!r} is read-only, so it cannot be updated in place. Pass a copy.")
        if not isinstance(tensors, dict):
            _refuse_copies(self._tensors, wrap(tensors))
        first_at: dict[Place, int] = {}
        # Tied tensors are read and written once, under the first of their names.
        self._firsts = [first_at.setdefault(tensor.place, i) for i, tensor in enumerate(self._tensors)]
        self._distinct = list(first_at.values())
        sums = {i: checksums_of(self._tensors[i].read()) for i in self._distinct}
        self._manifest = Manifest([tensor.spec for tensor in self._tensors], [sums[i] for i in self._firsts])
        self.digest = self._manifest.digest()

    def copy(self, whole: Whole) -> None:
        """Writes a whole copy."""
        _compare_specs(self._manifest.specs, whole.manifest.specs)
        sums = [checksums_of(words) for words in whole.contents]
        for spec, source, expected in zip(whole.manifest.specs, whole.sources, whole.manifest.checksums, strict=True):
            if sums[source] != expected:
                raise RuntimeError(
                    f"The published {spec.name!r} does not match its checksums, so nothing was updated. "
                    "Publish again, and let no thread change the tensors during publish."
                )

        def new_words(i: int) -> Words:
            return whole.contents[whole.sources[i]]

        self._check_shared_memory(whole.manifest.checksums, new_words)
        self._write(self._distinct, lambda i: self._tensors[i].write(new_words(i)))

    def apply(self, patches: Sequence[Patch]) -> bool:
        """Applies a chain of patches. If the result would not match its checksums, it writes nothing and says False."""
        checksums = patches[-1].checksums
        staged: dict[int, list[_Assignment]] = {}
        for i in self._distinct:
            assignments = self._stage(i, [patch.changes[i] for patch in patches], checksums[i])
            if assignments is None:
                return False
            staged[i] = assignments

        def write(i: int) -> None:
            tensor = self._tensors[i]
            words = _assign(tensor.read(), staged[i])
            if not tensor.is_direct:
                tensor.write(words)

        self._check_shared_memory(checksums, lambda i: _assign(self._tensors[i].read().copy(), staged[i]))
        self._write([i for i in self._distinct if staged[i]], write)
        return True

    def _stage(self, i: int, changes: list[dict[int, bytes]], expected: Checksums) -> list[_Assignment] | None:
        """Returns the assignments that give a tensor the expected checksums, or None if the changes do not."""
        numbers = sorted(set().union(*changes))
        old = blocks(self._tensors[i].read()) if numbers else []
        sums = list(self._manifest.checksums[i])
        assignments: list[_Assignment] = []
        for number in numbers:
            block = old[number].copy()
            try:
                positions = np.concatenate([_formats.apply(each[number], block) for each in changes if number in each])
            except ValueError:
                return None
            sums[number] = zlib.crc32(block)
            if len(positions) * (4 + block.itemsize) < block.nbytes:
                assignments.append((number, positions.astype(np.uint32), block[positions]))
            else:
                assignments.append((number, slice(None), block))
        return assignments if tuple(sums) == expected else None

    def _check_shared_memory(self, checksums: list[Checksums], new_words: Callable[[int], Words]) -> None:
        """Refuses a version that gives different values to elements which share memory here."""
        for i, first in enumerate(self._firsts):
            if checksums[i] != checksums[first]:
                raise self._conflict([first, i])
        places = {i: self._tensors[i].place for i in self._distinct}
        for group, start, end in _overlapping(places):
            trial: Any = np.empty(end - start, np.uint8)
            views = {}
            for i in group:
                _, address, shape, strides, itemsize = places[i]
                views[i] = np.ndarray(shape, bits_type(itemsize), trial, address - start, strides)
                Tensor(self._tensors[i].spec, views[i]).write(new_words(i))
            if any(checksums_of(words_of(views[i])) != checksums[i] for i in group):
                raise self._conflict(group)

    def _conflict(self, group: list[int]) -> ValueError:
        return ValueError(
            f"Elements of {_some([self._tensors[i].spec.name for i in group])} share memory here, but their published "
            "values differ. Tie the same tensors in the trainer and in the sampler."
        )

    def _write(self, indices: list[int], write: Callable[[int], None]) -> None:
        """Writes all these tensors. An exception, such as that of Ctrl-C, is raised only after the last write."""

        def write_all() -> None:
            for i in indices:
                write(i)
                self._tensors[i].mark_changed()

        _finish(write_all, _WRITE_ATTEMPTS)


def _refuse_copies(first: list[Tensor], second: list[Tensor]) -> None:
    """Compares two readings of a mapping. Writes would be lost if it makes new arrays for each, like an npz file."""
    for one, other in zip(first, second, strict=True):
        if one.place != other.place and 0 not in one.place.shape:
            raise ValueError(
                f"The mapping returns a new copy of {one.spec.name!r} each time, so it cannot be updated in place. "
                "Make a dict of it, and keep that."
            )


def _finish(write_all: Callable[[], None], attempts: int) -> None:
    try:
        write_all()
    except BaseException as error:
        if attempts == 1:
            error.add_note("The tensors may mix two versions. Do not use them until an update has succeeded.")
        else:
            _finish(write_all, attempts - 1)
        raise


def _assign(words: Words, assignments: list[_Assignment]) -> Words:
    parts = blocks(words)
    for number, index, values in assignments:
        parts[number][index] = values
    return words


def _overlapping(places: dict[int, Place]) -> Iterator[tuple[list[int], int, int]]:
    """Yields each group of tensors whose elements may share memory, and the range of its addresses."""
    extents = sorted((place.device, *place.extent(), i) for i, place in places.items() if math.prod(place.shape))
    groups: list[tuple[str, int, int, list[int]]] = []
    for device, start, end, i in extents:
        if groups and groups[-1][0] == device and start < groups[-1][2]:
            _, first, last, members = groups.pop()
            members.append(i)
            groups.append((device, first, max(last, end), members))
        else:
            groups.append((device, start, end, [i]))
    for _, start, end, members in groups:
        if len(members) > 1 or places[members[0]].may_overlap_itself():
            yield members, start, end


def _compare_specs(own: list[Spec], published: list[Spec]) -> None:
    own_names, published_names = {spec.name for spec in own}, {spec.name for spec in published}
    problems = []
    if missing := published_names - own_names:
        problems.append(f"The tensors lack {_some(sorted(missing))}.")
    if extra := own_names - published_names:
        problems.append(f"The published version lacks {_some(sorted(extra))}.")
    if problems:
        raise ValueError(f"{' '.join(problems)} Pass the same names to publish and to update.")
    for here, there in zip(own, published, strict=True):
        if here != there:
            raise ValueError(
                f"{here.name!r} is {here.dtype} with shape {here.shape} here, but was published as {there.dtype} with "
                f"shape {there.shape}. Publish the types and shapes that the samplers use."
            )


def _some(names: list[str]) -> str:
    return ", ".join(map(repr, names[:5])) + (f" and {len(names) - 5} more" if len(names) > 5 else "")
