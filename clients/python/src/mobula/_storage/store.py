"""The operations on a file system of Arrow, with retries."""

from __future__ import annotations

import contextlib
import errno
import glob
import io
import itertools
import os
import posixpath
import shutil
import tempfile
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager
from dataclasses import dataclass
from functools import partial
from typing import IO, TYPE_CHECKING, Any, TypeVar

from mobula._storage.gcs import with_hidden_outages, with_retry_limit
from mobula._storage.listings import list_folder, one_level
from mobula._storage.lookup import LISTED_FROM, trees_to_list
from mobula._storage.resuming import ResumingReader
from mobula._storage.retries import TRANSIENT_ERRORS, is_transient, retry
from mobula._storage.temporary import Collector, has_room

if TYPE_CHECKING:
    from pyarrow import NativeFile
    from pyarrow.fs import FileInfo, FileSystem

_T = TypeVar("_T")
_Item = TypeVar("_Item")

_REQUESTS_AT_ONCE = 32
_CHUNK_BYTES = 8 << 20
_BUFFER_BYTES = 64 << 10
_LISTS_TREES_AT_ONCE = ("gcs", "s3")
"""These file systems of Arrow list a tree without a request for each folder."""
_CODECS = {".bz2": "bz2", ".gz": "gzip", ".lz4": "lz4", ".zst": "zstd"}
"""The endings by which Arrow detects a compression."""


def at_once(function: Callable[[_Item], _T], items: Sequence[_Item]) -> list[_T]:
    """Returns the results of a function that waits for requests, in order.

    After an error, the calls that have not started are dropped.
    """
    if len(items) < 2:
        return list(map(function, items))
    with ThreadPoolExecutor(_REQUESTS_AT_ONCE, "mobula-storage") as threads:
        return list(threads.map(function, items))


@dataclass(frozen=True, slots=True)
class Store:
    """A file system whose operations outlast transient errors. ``retried`` has the texts by which those are known."""

    filesystem: FileSystem
    retried: tuple[str, ...] = TRANSIENT_ERRORS

    def __post_init__(self) -> None:
        object.__setattr__(self, "filesystem", with_retry_limit(self.filesystem))

    def __reduce__(self) -> tuple[object, ...]:
        return Store, (self.filesystem,) if self.retried == TRANSIENT_ERRORS else (self.filesystem, self.retried)

    @property
    def is_local(self) -> bool:
        """Whether the paths are those of this machine."""
        return bool(self.filesystem.type_name == "local")

    @property
    def service(self) -> str:
        """Arrow's name for what stores the files, such as "s3", "gcs" or "abfs".

        The name is the same if fsspec or a subtree is in between.
        """
        base, _ = self._unwrapped("")
        protocol = getattr(self._fsspec(), "protocol", base.type_name)
        name = protocol if isinstance(protocol, str) else protocol[0]
        return "gcs" if name == "gs" else name

    @property
    def transient(self) -> tuple[str, ...]:
        """The texts of ``retried``, and those by which this file system reports the same errors."""
        return with_hidden_outages(self.retried) if self._is_gcs() else self.retried

    def retry(self, operation: Callable[[], _T], path: str) -> _T:
        """Returns the result of an operation on a path that can be repeated."""
        if (client := self._fsspec()) is not None:
            client.invalidate_cache()  # fsspec keeps listings, which lack what other processes have written since.
        return retry(operation, path, self.transient)

    def info(self, path: str) -> FileInfo:
        """Returns the type, size and time of a path."""
        return self.retry(lambda: self.filesystem.get_file_info(path), path)

    def is_folder(self, info: FileInfo) -> bool:
        """Reports whether the result of `info` is a folder.

        Some tools mark a folder of a bucket with an empty object of the same name.
        """
        if not info.is_file or info.size or self.is_local:
            return bool(info.type.name == "Directory")
        return any(each.path != info.path for each in self._try_listing(info.path, recursive=self._is_gcs()))

    def infos(self, paths: Sequence[str]) -> list[FileInfo]:
        """Returns ``info`` for each path, with few round trips."""
        if self.is_local:
            return list(map(self.info, paths))
        crowded = {
            folder
            for folder, count in Counter(map(posixpath.dirname, paths)).items()
            if folder and count >= LISTED_FROM
        }
        listings = at_once(self._try_listing, list(crowded))
        if self._unwrapped("")[0].type_name in _LISTS_TREES_AT_ONCE:
            scattered = [path for path in dict.fromkeys(paths) if posixpath.dirname(path) not in crowded]
            listings += at_once(
                partial(self._try_listing, recursive=True),
                trees_to_list(scattered, partial(at_once, self._try_listing)),
            )
        known = {info.path: info for listed in listings for info in listed if info.is_file}
        others = [path for path in dict.fromkeys(paths) if path not in known]
        known.update(zip(others, at_once(self.info, others), strict=True))
        return [known[path] for path in paths]

    def _try_listing(self, folder: str, *, recursive: bool = False) -> list[FileInfo]:
        try:
            return self._listed(folder, recursive)
        except OSError as error:
            if is_transient(error, self.retried):
                raise
            return []  # The credentials may allow only reading, and a storage with real folders cannot list a file.

    def listing(self, folder: str, *, recursive: bool = False) -> list[FileInfo]:
        """Returns what is in a folder, sorted. A folder that does not exist is empty.

        In a bucket, a file and a folder may have the same name, and a folder may have an empty name. A recursive
        listing may leave out the folders.
        """
        if recursive or not (self._is_gcs() or self._fsspec() is not None):
            return self._listed(folder, recursive)
        # On one level of GCS, Arrow shows only the folders that an object marks, and most tools write no such objects.
        return one_level(folder, self._listed(folder, self._is_gcs()))

    def _listed(self, folder: str, recursive: bool) -> list[FileInfo]:
        from pyarrow import fs

        if (client := self._fsspec()) is None:
            found = self.retry(
                lambda: self.filesystem.get_file_info(
                    fs.FileSelector(folder, allow_not_found=True, recursive=recursive)
                ),
                folder,
            )
        else:
            found = []
            folders = [folder]
            while folders:
                listings = at_once(
                    lambda path: self.retry(lambda: list_folder(client, self._unwrapped(path)[1], path), path), folders
                )
                level = [info for listed in listings for info in listed]
                found += level
                folders = [info.path for info in level if recursive and info.type == fs.FileType.Directory]
        try:
            return sorted(found, key=lambda info: info.path)
        except UnicodeDecodeError as error:  # Arrow lists such a name, but cannot give it to Python.
            shown = error.object.decode(errors="backslashreplace")
            raise ValueError(f"cannot list {folder}, because the path {shown} is not UTF-8: rename it") from None

    def open_once(self, path: str, *, seekable: bool) -> NativeFile:
        """Opens a file as it is stored, without retries. Raises FileNotFoundError."""
        with self._doubting_absence(path):
            return (
                self.filesystem.open_input_file(path)
                if seekable
                else self.filesystem.open_input_stream(path, compression=None)
            )

    @contextlib.contextmanager
    def _doubting_absence(self, path: str) -> Iterator[None]:
        """Raises ConnectionError if fsspec reports a file as missing that exists. It does that if a request fails."""
        try:
            yield
        except FileNotFoundError:
            if self._fsspec() is not None and self.filesystem.get_file_info(path).is_file:
                raise ConnectionError(f"fsspec did not find {path}, although the file exists") from None
            raise

    def read(self, path: str) -> bytes:
        """Returns the content of a file as it is stored. Raises FileNotFoundError."""

        def attempt() -> bytes:
            with self.open_once(path, seekable=False) as stream:
                return b"".join(iter(lambda: stream.read(_CHUNK_BYTES), b""))

        return self.retry(attempt, path)

    def open(self, path: str, compression: str | None = None, buffer_size: int | None = None) -> NativeFile:
        """Opens a file as a stream, which continues at its position after a transient error.

        Raises FileNotFoundError.
        """
        import pyarrow as pa

        if self._is_plain():
            return self.filesystem.open_input_stream(path, compression=compression, buffer_size=buffer_size)
        raw = pa.PythonFile(ResumingReader(partial(self.open_once, path), partial(self.retry, path=path)), mode="r")
        return pa.input_stream(raw, compression=_codec(path, compression), buffer_size=buffer_size or _CHUNK_BYTES // 2)

    @contextlib.contextmanager
    def open_seekable(self, path: str) -> Iterator[NativeFile]:
        """Opens a file for random access. A remote file is copied first, so that its reads cannot fail.

        If the temporary directory has no room for the copy, the file is read in place, and reads are not retried.
        """
        import pyarrow as pa

        with contextlib.ExitStack() as closer:
            if not self.is_local and (copy := self._copy_here(path)) is not None:
                yield pa.PythonFile(closer.enter_context(copy), mode="r")
            else:
                yield closer.enter_context(self.retry(lambda: self.open_once(path, seekable=True), path))

    def _copy_here(self, path: str) -> IO[bytes] | None:
        """Returns a temporary copy of a file, or None if there is no room for it."""
        if not has_room(self.info(path).size or 0):
            return None
        try:
            with contextlib.ExitStack() as undo, self.open(path) as stream:
                copy = undo.enter_context(tempfile.TemporaryFile())
                shutil.copyfileobj(stream, copy)
                copy.flush()
                undo.pop_all()
        except OSError as error:
            if error.errno not in (errno.ENOSPC, errno.EDQUOT):
                raise
            return None
        return copy

    @contextlib.contextmanager
    def create(
        self,
        path: str,
        compression: str | None = "detect",
        buffer_size: int | None = None,
        metadata: Mapping[str, str] | None = None,
    ) -> Iterator[NativeFile]:
        """Gives a stream for a new file.

        A remote file is collected in a temporary file, because a failed upload must start again. If the temporary
        directory has no room, the file is uploaded while it is written, and that upload is not retried.
        """
        import pyarrow as pa

        open_output = partial(self.filesystem.open_output_stream, path, metadata=metadata)
        if self._is_plain():
            with open_output(compression=compression, buffer_size=buffer_size) as stream:
                yield stream
            return
        closer = contextlib.ExitStack()
        collector = Collector(lambda: self.retry(lambda: open_output(compression=None), path), closer)
        try:
            with closer:
                with io.BufferedWriter(collector, _BUFFER_BYTES) as file:
                    raw = pa.PythonFile(file, mode="w")
                    with pa.output_stream(
                        raw, compression=_codec(path, compression), buffer_size=buffer_size
                    ) as stream:
                        yield stream
                if collector.stream is None:
                    self.retry(lambda: self._send(_from_start(collector.file), path, metadata), path)
        except BaseException:
            if collector.stream is not None:  # Arrow cannot abort an upload, so a part of the content has been stored.
                self.delete_file(path)
            raise

    def upload(
        self, source: Callable[[], AbstractContextManager[Any]], path: str, metadata: Mapping[str, str] | None = None
    ) -> None:
        """Creates or overwrites a file. ``source`` opens the content at its beginning, once for each attempt.

        If the content cannot be read, an earlier remote file stays, unless the temporary directory has no room for a
        copy of the content.
        """

        def attempt() -> None:
            with source() as content:
                rest = _chunks(content)
                first = list(itertools.islice(rest, 2))
                chunks = itertools.chain(first, rest)
                if len(first) < 2 or not self._may_exist(path):
                    self._send(chunks, path, metadata)
                    return
                with self.create(path, compression=None, metadata=metadata) as stream:
                    for chunk in chunks:
                        stream.write(chunk)

        self.retry(attempt, path)

    def _may_exist(self, path: str) -> bool:
        try:
            return bool(self.info(path).is_file)
        except OSError as error:
            if is_transient(error, self.retried):
                raise
            return True  # The credentials may allow only writing.

    def _send(self, chunks: Iterator[bytes], path: str, metadata: Mapping[str, str] | None) -> None:
        stream = self.filesystem.open_output_stream(path, compression=None, metadata=metadata)
        try:
            with stream:
                unread = _copy(chunks, stream)
        except FileNotFoundError as error:
            if self._is_gcs():  # The session of an upload has ended, for example because the last answer was lost.
                raise ConnectionError(f"the upload of {path} was interrupted: {error}") from None
            raise
        # Arrow cannot abort an upload, so closing the stream has stored a part of the content.
        if unread is not None:
            self.delete_file(path)
            raise unread

    def rename(self, source: str, target: str) -> bool:
        """Moves a file with the service's own operation. Returns False if the service refuses that."""
        if self._is_pattern(source) or self._is_pattern(target):
            return False
        has_failed = False

        def attempt() -> None:
            nonlocal has_failed
            if (
                has_failed
                and not self.filesystem.get_file_info(source).is_file
                and self.filesystem.get_file_info(target).is_file
            ):
                return  # Only the answer was lost.
            has_failed = True
            self.filesystem.move(source, target)

        try:
            self.retry(attempt, source)
        except NotImplementedError:  # Azure cannot move without a hierarchical namespace.
            return False
        except OSError as error:  # S3 copies at most 5 GB in one request.
            if self.is_local or is_transient(error, self.retried) or not self.info(source).is_file:
                raise
            return False
        return True

    def move(self, source: str, target: str) -> None:
        """Moves a file, if necessary by copying it. The source exists until the target is complete."""
        if not self.rename(source, target):
            self.upload(lambda: self.open(source), target)
            self.delete_file(source)

    def make_folder(self, path: str, *, recursive: bool = True) -> None:
        """Creates a folder. On an object store, it may still not exist until it has a file."""
        if not self._is_gcs():
            self.retry(lambda: self.filesystem.create_dir(path, recursive=recursive), path)
        elif recursive:
            self._make_bucket(path)

    def _make_bucket(self, path: str) -> None:
        """Creates the bucket of a path, if it is known to be missing.

        Arrow's own way to create a folder fails for a role that may write objects but may not read the bucket.
        """
        base, whole = self._unwrapped(path)
        bucket = whole.partition("/")[0]
        try:
            is_missing = self.retry(lambda: base.get_file_info(bucket), path).type.name == "NotFound"
        except OSError as error:
            if is_transient(error, self.retried):
                raise
            return
        if is_missing:
            self.retry(lambda: base.create_dir(bucket), path)

    def delete_file(self, path: str) -> None:
        """Deletes a file if it exists."""

        def attempt() -> None:
            with self._doubting_absence(path):
                if self._is_pattern(path):
                    self._fsspec().rm_file(self._unwrapped(path)[1])
                else:
                    self.filesystem.delete_file(path)

        with contextlib.suppress(FileNotFoundError):
            self.retry(attempt, path)

    def delete_folder(self, path: str) -> None:
        """Deletes a folder with its contents, if it exists."""
        with contextlib.suppress(FileNotFoundError):
            if self._fsspec() is None:
                self.retry(lambda: self.filesystem.delete_dir(path), path)
                return
            found = self.listing(path, recursive=True)
            at_once(self.delete_file, [info.path for info in found if info.is_file])
            for folder in [*(info.path for info in reversed(found) if not info.is_file), path]:
                # On an object store, it has gone with its files unless an object marks it.
                if self.info(folder).type.name == "Directory":
                    with contextlib.suppress(OSError):
                        self._remove_empty(self._unwrapped(folder)[1])

    def _remove_empty(self, path: str) -> None:
        client = self._fsspec()
        if glob.has_magic(path):
            client.rmdir(path)
        else:
            client.rm(path, recursive=True)

    def _is_gcs(self) -> bool:
        """Reports whether the file system is Arrow's own for GCS."""
        return bool(self._unwrapped("")[0].type_name == "gcs")

    def _is_plain(self) -> bool:
        """Reports whether streams need no retries."""
        return self.is_local and self.retried == TRANSIENT_ERRORS

    def _is_pattern(self, path: str) -> bool:
        """Reports whether fsspec would take a path as a pattern, and so move or delete other files."""
        return self._fsspec() is not None and glob.has_magic(self._unwrapped(path)[1])

    def _unwrapped(self, path: str) -> tuple[FileSystem, str]:
        """Returns the file system below any subtrees, and the path there."""
        base = self.filesystem
        while base.type_name == "subtree":
            base, path = base.base_fs, base.base_path + path
        return base, path

    def _fsspec(self) -> Any:
        client = getattr(getattr(self._unwrapped("")[0], "handler", None), "fs", None)
        return client if hasattr(client, "invalidate_cache") else None


def _codec(path: str, compression: str | None) -> str | None:
    return _CODECS.get(os.path.splitext(path)[1]) if compression == "detect" else compression


def _chunks(content: Any) -> Iterator[bytes]:
    while chunk := content.read(_CHUNK_BYTES):
        yield chunk


def _from_start(file: IO[bytes] | None) -> Iterator[bytes]:
    if file is not None:
        file.seek(0)
        yield from _chunks(file)


def _copy(chunks: Iterator[bytes], stream: NativeFile) -> Exception | None:
    """Copies a file. Returns the error of a read, and raises the error of a write."""
    while True:
        try:
            chunk = next(chunks, b"")
        except Exception as error:  # A file system that is written in Python raises the errors of its own client.
            return error
        if not chunk:
            return None
        stream.write(chunk)
