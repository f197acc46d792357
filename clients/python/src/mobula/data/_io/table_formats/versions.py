"""The versions of tables that a plan has read, and the retries of a commit that another program has preceded."""

from __future__ import annotations

import os
import random
import time
from collections.abc import Hashable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import unquote

COMMIT_ATTEMPTS = 20  # limits.md: dataCommitAttempts
_PAUSE_MIN_S = 0.02
_PAUSE_MAX_S = 2.0

READ_AGAIN = (
    "The write has changed nothing, because it would undo that change. Read the table again, and repeat the write"
)


@dataclass(frozen=True, slots=True, eq=False)
class TableRead:
    """A version of a table that one call of a reader has found. All datasets that come from that call share the object.

    Attributes:
        place: the result of `place_of` for the table.
        state: what the format needs to find out later whether the table has changed.
        branches: the branches whose latest version this was. There are none if the program has asked for an earlier
            version, and so knows that the table has changed since.
        blobs: the columns that Lance stores as blobs.
        overwritten: for each branch, the state that the last overwrite from this read has made. It is set only if no
            other write has changed the rows between the read and that overwrite.
    """

    place: Hashable
    state: Any
    branches: frozenset[str]
    blobs: frozenset[str] = frozenset()
    overwritten: dict[str, Any] = field(default_factory=dict)

    def known_states(self, branch: str = "main") -> list[Any]:
        """Returns the states that rows from this read may replace without undoing another write, the latest first."""
        return [self.overwritten[branch], self.state] if branch in self.overwritten else [self.state]


def main_if(is_latest: bool) -> frozenset[str]:
    """Returns `TableRead.branches` for a format in which Mobula writes no other branch."""
    return frozenset(["main"] if is_latest else [])


def place_of(kind: str, uri: str, storage_options: Mapping[str, str] | None = None) -> Hashable:
    """Returns a value that is equal for the usual ways to name one table of a format."""
    scheme, _, path = uri.rpartition("://")
    if scheme in ("", "file"):
        return kind, os.path.realpath(unquote(path) if scheme else path)
    # Two servers may have buckets of the same name.
    servers = {value for name, value in (storage_options or {}).items() if "endpoint" in name.lower()}
    return kind, scheme.replace("s3a", "s3"), path.rstrip("/"), frozenset(servers)


def reads_of(reads: Iterable[TableRead], place: Hashable, branch: str = "main") -> list[TableRead]:
    """Returns the reads in which a plan has taken a version of one table for the latest."""
    return [each for each in reads if each.place == place and branch in each.branches]


def attempts() -> Iterator[bool]:
    """Yields for each attempt of a commit whether it is the last, and pauses between them."""
    for number in range(1, COMMIT_ATTEMPTS + 1):
        yield number == COMMIT_ATTEMPTS
        time.sleep(random.uniform(0, min(_PAUSE_MAX_S, _PAUSE_MIN_S * 2**number)))


def deleted_file(path: str) -> FileNotFoundError:
    """Returns the error for a data file that has disappeared before its commit."""
    return FileNotFoundError(
        f"the write has changed nothing, because its new file {path} was deleted before the commit. "
        "Do not delete a table, or clean up its recent files, while it is written"
    )
