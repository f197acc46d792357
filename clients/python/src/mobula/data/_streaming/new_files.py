"""Cuts the files that appear in a folder into batches, oldest first.

A range is a list of paths below the folder. A position must not grow with the number of files, so it has:

- ``recent``: the hashes of the paths of the latest files that were read.
- ``sizes``: the sizes with which those files were listed, in the same order. Another size later is an error. It may be
  missing.
- ``horizon``: the time and the path of the latest file that was dropped from ``recent``, or None. All files up to the
  horizon have been read.
- ``older``: the number of the other files up to the horizon, and the XOR of their hashes. A file that arrives with a
  time before the horizon changes them, which is an error. So does a deletion, but it lowers the number.
- ``arrived``: the latest time at which one of those other files has come into a local folder. It reveals a late file
  when a deletion hides it. It may be missing. In a bucket, the time of a file is already that of its upload.
"""

from __future__ import annotations

import contextlib
import glob
import hashlib
import math
import operator
import os
from collections.abc import Callable, Mapping, Sequence
from functools import cache, reduce
from posixpath import dirname
from typing import Any, NamedTuple, TypeAlias
from urllib.parse import quote

from mobula._library_api.storage import Store, Uri
from mobula.data._dataset import Dataset
from mobula.data._engine.plan import Node, Stored
from mobula.data._errors import MessagesExpiredError, StreamError
from mobula.data._io.paths import Path, Places, has_extension, is_hidden
from mobula.data._streaming.feed import Cut
from mobula.data.context import DataContext

_BATCH_BYTES_MAX = 256 << 20  # limits.md: dataStreamBytes
_SERVICES = {"abfss": "abfs", "gs": "gcs", "s3a": "s3", "s3n": "s3"}
"""The schemes of URIs that differ from `Store.service`."""

Location: TypeAlias = tuple[Store, str] | str
"""A store and a path there, or the URI of a file that another library opens with its own settings."""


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
        return {"recent": [], "sizes": [], "horizon": None, "older": _summary([]), "arrived": 0}

    def _list(self) -> list[_Listed]:
        files = {}
        for info in self._store.listing(self._folder, recursive=True):
            if not (info.is_file and info.size):
                continue
            name = info.path[len(self._folder) :].removeprefix("/")
            if not self._accepts(name):
                continue
            digest = hashlib.sha256(os.fsencode(name)).hexdigest()[:16]
            files[info.path] = _Listed(info.mtime_ns or 0, name, info.size, digest)
        chosen = files.keys() if self._choose is None else files.keys() & set(self._choose(list(files)))
        return sorted(files[path] for path in chosen)

    def cut(self, position: Mapping[str, Any], limit: int) -> Cut:
        if not (files := self._list()):  # The folder may only be unmounted, so its files do not count as deleted.
            return Cut([], position, 0)
        recent = set(position["recent"])
        sizes = dict(zip(position["recent"], position.get("sizes", ()), strict=False))
        self._check_sizes(files, sizes)
        horizon = position["horizon"] and tuple(position["horizon"])
        others = [file for file in files if file.hash not in recent]
        older = [file for file in others if horizon and file[:2] <= horizon]
        self._check_older(older, position)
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
        sizes |= {file.hash: file.size for file in files if file.hash in recent}
        reached = {
            "recent": (hashes := sorted(recent)),
            "sizes": [sizes.get(each) for each in hashes],
            "horizon": horizon and list(horizon),
            "older": _summary(older),
            "arrived": max(self._arrivals(older).values(), default=0),
        }
        return Cut([file.name for file in taken], reached, len(new) - len(taken))

    def _check_sizes(self, files: Sequence[_Listed], sizes: Mapping[str, int | None]) -> None:
        for file in files:
            if (size := sizes.get(file.hash)) not in (None, file.size):
                raise StreamError(
                    f"{self._folder}/{file.name} had {size:,} bytes when the stream took it, and now has "
                    f"{file.size:,}, so the committed rows of that file may not be all of its rows. Move it out of the "
                    "folder. If you only rename it, the sink gets the committed rows again. Write each file under a "
                    "name that starts with a dot, and then give it a name that no file has had"
                )

    def _arrivals(self, files: Sequence[_Listed]) -> dict[str, int]:
        """Returns for each local file a time that is not before it came into the folder. A rename sets the ctime."""

        @cache
        def moved(folder: str) -> int:
            if not folder:
                return 0
            status = os.stat(f"{self._folder}/{folder}")
            # A file that is added or deleted sets both times of its folder, but a move of the folder sets only one.
            return max(status.st_ctime_ns if status.st_ctime_ns != status.st_mtime_ns else 0, moved(dirname(folder)))

        arrivals = {}
        for file in files if self._store.is_local else ():
            with contextlib.suppress(FileNotFoundError):
                arrivals[file.name] = max(os.stat(f"{self._folder}/{file.name}").st_ctime_ns, moved(dirname(file.name)))
        return arrivals

    def _check_older(self, older: Sequence[_Listed], position: Mapping[str, Any]) -> None:
        count, checksum = _summary(older)
        expected_count, expected_checksum = position["older"]
        if checksum == expected_checksum:
            return
        if count < expected_count:
            arrived = position.get("arrived", math.inf)
            if not (late := next((name for name, at in self._arrivals(older).items() if at > arrived), None)):
                return
        else:
            difference = checksum ^ expected_checksum
            late = next((file.name for file in older if int(file.hash, 16) == difference), "some files")
        raise StreamError(
            f"the stream cannot tell whether it has read {late} in {self._folder}, because it remembers only "
            f"{self._remembered:,} files, which are all newer. Give new files the current time, for example with "
            "touch, or delete files that were read, and run the stream again. A larger remembered_files tolerates "
            "files that arrive later"
        )

    def reads(self, file: Location) -> bool:
        """Reports whether a file would be a message. With a ``partition_filter``, that is not known."""
        if isinstance(file, str):  # The endpoint is not known, so the name of the bucket must identify it.
            uri = Uri.parse(file)
            is_same_store, path = _SERVICES.get(uri.scheme, uri.scheme) == self._store.service, uri.path
        else:
            is_same_store, path = file[0].filesystem == self._store.filesystem, file[1]
        if not is_same_store or self._choose is not None:
            return False
        spellings = [(self._folder, path)]
        if self._store.is_local:
            spellings.append((os.path.realpath(self._folder), os.path.realpath(path)))
        return any(
            path.startswith(f"{folder}/") and self._accepts(path.removeprefix(f"{folder}/"))
            for folder, path in spellings
        )

    def _accepts(self, name: str) -> bool:
        is_visible = not any(map(is_hidden, name.split("/")))
        return is_visible and (not self._extensions or has_extension(name, self._extensions))

    def size(self, batch: Sequence[str]) -> int:
        return len(batch)

    def _missing(self, names: Sequence[str]) -> set[str]:
        infos = self._store.infos([f"{self._folder}/{name}" for name in names])
        return {name for name, info in zip(names, infos, strict=True) if not info.is_file}

    def check(self, batch: Sequence[str]) -> None:
        if not self._ignores_missing:
            self._check_ignored(self._missing(batch))

    def _check_ignored(self, missing: set[str]) -> None:
        if missing and not self._ignores_missing:
            raise MessagesExpiredError(
                f"{self._folder}/{min(missing)} was deleted before the stream has processed it. Restore the file, or "
                "give ignore_missing_paths=True to continue without it"
            )

    def without_deleted(self, batch: Sequence[str], error: FileNotFoundError) -> Sequence[str]:
        missing = self._missing(batch)
        is_cause = self._ignores_missing and any(f"{self._folder}/{name}" in str(error) for name in missing)
        return [name for name in batch if name not in missing] if is_cause else batch

    def reader(self, batch: Sequence[str]) -> Node:
        missing = self._missing(batch) if self._ignores_missing else set()
        while batch := [name for name in batch if name not in missing]:
            try:
                dataset = self._read(list(map(self._path, batch)), **self._options)
            except FileNotFoundError:
                if not (missing := self._missing(batch)):
                    raise
            else:
                if not isinstance(dataset, Dataset):
                    raise TypeError(f"the reader of read_new_files must return a dataset, not {type(dataset).__name__}")
                # A reader takes the path of a missing local file for a pattern, which may match other files.
                patterns = [name for name in batch if self._store.is_local and glob.has_magic(f"{self._folder}/{name}")]
                if not (missing := self._missing(patterns)):
                    return dataset._plan
            self._check_ignored(missing)
        return Stored([])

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
