"""Cuts the files that appear in a folder into batches, oldest first.

A range is a list of paths below the folder. A position must not grow with the number of files, so it has:

- ``recent``: the hashes of the paths of the latest files that were read.
- ``horizon``: the time and the path of the latest file that was dropped from ``recent``, or None. All files up to the
  horizon have been read.
- ``older``: the number of the other files up to the horizon, and the XOR of their hashes. A file that arrives with a
  time before the horizon changes them, which is an error. So does a deletion, but it lowers the number.
"""

from __future__ import annotations

import hashlib
import operator
import os
from collections.abc import Callable, Mapping, Sequence
from functools import reduce
from typing import TYPE_CHECKING, Any, NamedTuple
from urllib.parse import quote

from mobula._library_api.storage import Uri
from mobula.data._engine.plan import Node, Stored
from mobula.data._errors import MessagesExpiredError, StreamError
from mobula.data._io.paths import Path, Places, has_extension, is_hidden
from mobula.data._streaming.feed import Cut
from mobula.data.context import DataContext

if TYPE_CHECKING:
    from mobula.data._dataset import Dataset

_BATCH_BYTES_MAX = 256 << 20  # limits.md: dataStreamBytes


class _Listed(NamedTuple):
    time_ns: int
    name: str
    size: int
    hash: str


def _summary(files: Sequence[_Listed]) -> list[int]:
    return [len(files), reduce(operator.xor, (int(file.hash, 16) for file in files), 0)]


class FileFeed:
    """The `Feed` of a folder. ``read`` gets the paths of a batch, and those ``options`` that do not choose files."""

    name = "NewFiles"
    interval_s = 0.5
    first_batch_size = 16  # limits.md: dataFirstFiles
    batch_size_max = 1_000  # limits.md: dataStreamFiles

    def __init__(self, folder: Path, read: Callable[..., Dataset], remembered: int, options: Mapping[str, Any]) -> None:
        self._options = dict(options)
        extensions = self._options.pop("file_extensions", None)
        self._extensions = [extensions] if isinstance(extensions, str) else extensions
        self._choose = self._options.pop("partition_filter", None)
        self._ignores_missing = self._options.pop("ignore_missing_paths", False)
        places = Places(options.get("filesystem"), DataContext.get_current().retried_io_errors)
        self._store, self._folder = places.resolve(folder)
        self._given = os.fspath(folder)
        self._read = read
        self._remembered = remembered
        self.identity = f"the files in {self._folder}"
        if self._store.is_local and not os.path.isdir(self._folder):
            raise FileNotFoundError(f"there is no folder {self._folder}: create it before the stream")

    def initial_position(self) -> dict[str, Any]:
        return {"recent": [], "horizon": None, "older": _summary([])}

    def _list(self) -> list[_Listed]:
        infos = [info for info in self._store.listing(self._folder, recursive=True) if info.is_file and info.size]
        if self._choose is not None:
            chosen = set(self._choose([info.path for info in infos]))
            infos = [info for info in infos if info.path in chosen]
        files = []
        for info in infos:
            name = info.path[len(self._folder) :].removeprefix("/")
            if any(map(is_hidden, name.split("/"))) or (self._extensions and not has_extension(name, self._extensions)):
                continue
            digest = hashlib.sha256(os.fsencode(name)).hexdigest()[:16]
            files.append(_Listed(info.mtime_ns or 0, name, info.size, digest))
        return sorted(files)

    def cut(self, position: Mapping[str, Any], limit: int) -> Cut:
        if not (files := self._list()):  # The folder may only be unmounted, so its files do not count as deleted.
            return Cut([], position, 0)
        recent = set(position["recent"])
        horizon = position["horizon"] and tuple(position["horizon"])
        others = [file for file in files if file.hash not in recent]
        older = [file for file in others if horizon and file[:2] <= horizon]
        self._check_older(older, position["older"])
        new = others[len(older) :]
        taken = _within_bytes(new[:limit])
        recent.update(file.hash for file in taken)
        if (excess := len(recent) - self._remembered) > 0:
            deleted = sorted(recent - {file.hash for file in files})[:excess]
            # The horizon must not pass a file that is still to be read.
            unread = new[len(taken) :]
            dropped = [file for file in files if file.hash in recent and (not unread or file < unread[0])]
            dropped = dropped[: excess - len(deleted)]
            recent -= {*deleted, *(file.hash for file in dropped)}
            older += dropped
            if dropped:
                horizon = max(horizon or dropped[-1][:2], dropped[-1][:2])
        reached = {"recent": sorted(recent), "horizon": horizon and list(horizon), "older": _summary(older)}
        return Cut([file.name for file in taken], reached, len(new) - len(taken))

    def _check_older(self, older: Sequence[_Listed], expected: Sequence[int]) -> None:
        count, checksum = _summary(older)
        if count < expected[0] or checksum == expected[1]:
            return
        late = next((file.name for file in older if int(file.hash, 16) == checksum ^ expected[1]), "some files")
        raise StreamError(
            f"the stream cannot tell whether it has read {late} in {self._folder}, because it remembers only "
            f"{self._remembered:,} files, which are all newer. Give new files the current time, for example with "
            "touch, and run the stream again. A larger remembered_files tolerates files that arrive later"
        )

    def size(self, batch: Sequence[str]) -> int:
        return len(batch)

    def _missing(self, names: Sequence[str]) -> set[str]:
        infos = self._store.infos([f"{self._folder}/{name}" for name in names])
        return {name for name, info in zip(names, infos, strict=True) if not info.is_file}

    def check(self, batch: Sequence[str]) -> None:
        if not self._ignores_missing and (missing := self._missing(batch)):
            raise MessagesExpiredError(
                f"{self._folder}/{min(missing)} was deleted before the stream has processed it. Restore the file, or "
                "give ignore_missing_paths=True to continue without it"
            )

    def reader(self, batch: Sequence[str]) -> Node:
        missing = self._missing(batch) if self._ignores_missing else set()
        if not (paths := [self._path(name) for name in batch if name not in missing]):
            return Stored([])
        try:
            return self._read(paths, **self._options)._plan
        except FileNotFoundError:
            self.check(batch)
            raise

    def _path(self, name: str) -> str:
        """Returns the path of a file in the form in which the program has given the folder."""
        if self._given.startswith("local://"):
            return f"local://{self._folder}/{name}"
        if "://" not in self._given or self._options.get("filesystem") is not None:
            return f"{self._folder}/{name}"
        settings = f"?{options}" if (options := Uri.parse(self._given).options) else ""
        return f"{self._given.removesuffix(settings).rstrip('/')}/{quote(name)}{settings}"

    def close(self) -> None:
        """Does nothing, because a listing leaves nothing open."""


def _within_bytes(files: Sequence[_Listed]) -> Sequence[_Listed]:
    """Returns the first files that fit a batch, but at least one."""
    size = 0
    for at, file in enumerate(files):
        size += file.size
        if at and size > _BATCH_BYTES_MAX:
            return files[:at]
    return files
