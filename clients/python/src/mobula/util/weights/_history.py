"""The actor that lists the versions. It holds only refs, so no weights pass through it and no call waits."""

from __future__ import annotations

from typing import Any, NamedTuple

_FORMAT = 1


class Plan(NamedTuple):
    """What a sampler must read to reach version ``number``: a whole copy, or else any number of patches."""

    number: int
    whole: Any
    patches: list[Any]
    size_bytes: int


class History:
    """The newest whole copy, and an unbroken chain of patches that ends at it.

    A sampler is identified by the digest of its tensors, and not by what it has read before. So the same rule covers
    samplers that are new, restarted or behind, and tensors that something else has changed.

    The actor is durable so that a number is never used twice. Its state has only built-in types and refs.
    """

    def __init__(self, max_patches: int) -> None:
        self._max_patches = max_patches
        self._number = 0
        self._publisher = ""
        self._digest = b""
        self._whole: Any = None
        self._whole_bytes = 0
        self._patches: list[tuple[bytes, Any, int]] = []  # The digest of the base, the ref and the size; oldest first.
        self._changed = False

    def number(self) -> int:
        """Returns the number of the newest version."""
        return self._number

    def newest_of(self, publisher: str) -> list[Any]:
        """Returns a list with the ref of the newest whole copy, if it is from this publisher."""
        return [self._whole] if publisher == self._publisher else []

    def add(
        self, publisher: str, digest: bytes, whole: list[Any], whole_bytes: int, patch: tuple[bytes, Any, int] | None
    ) -> int:
        """Adds a version, and returns its number. ``whole`` is a list so that its ref arrives without the value."""
        if digest != self._digest:
            # The base is not the newest version if two publishers overlap.
            self._patches = [*self._patches, patch] if patch and patch[0] == self._digest else []
        while len(self._patches) > self._max_patches or sum(size for *_, size in self._patches) > whole_bytes / 2:
            del self._patches[0]
        self._number += 1
        self._publisher, self._digest, self._whole, self._whole_bytes = publisher, digest, whole[0], whole_bytes
        self._changed = True
        return self._number

    def plan(self, digest: bytes | None) -> Plan | None:
        """Returns the plan for tensors with this digest, or None before the first version."""
        if not self._number:
            return None
        if digest == self._digest:
            return Plan(self._number, None, [], 0)
        for first in reversed(range(len(self._patches))):
            if self._patches[first][0] == digest:
                _, refs, sizes = zip(*self._patches[first:], strict=True)
                return Plan(self._number, None, list(refs), sum(sizes))
        return Plan(self._number, self._whole, [], self._whole_bytes)

    def __checkpoint__(self) -> tuple[Any, ...] | None:
        if not self._changed:
            return None
        self._changed = False
        return _FORMAT, self._number, self._publisher, self._digest, self._whole, self._whole_bytes, self._patches

    def __restore__(self, state: tuple[Any, ...]) -> None:
        if state[0] != _FORMAT:
            raise ValueError(f"This store of weights has format {state[0]}, which needs a newer version of Mobula.")
        _, self._number, self._publisher, self._digest, self._whole, self._whole_bytes, self._patches = state
