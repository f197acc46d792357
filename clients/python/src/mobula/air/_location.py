"""A file or a directory in the storage of a run, which is on this machine or in a file system of pyarrow."""

from __future__ import annotations

import abc
import contextlib
import io
import os
import posixpath
import shutil
import tempfile
from collections.abc import Callable, Collection, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO, Any

from mobula._library_api import whole_files
from mobula._library_api.environments import warn_if_temporary
from mobula._library_api.runtime import gateway, shares_directory
from mobula._library_api.storage import Resolver, Store
from mobula.air._storage import StrPath, local_path, writable_directory, write_whole

_COPY_THREADS = 8
_COPY_BYTES = 8 << 20
_EMPTY_MARK = ".mobula-empty"
"""A hidden file that keeps an empty directory in a storage that has no directories."""


def is_uri(path: StrPath) -> bool:
    """Reports whether a path is the URI of something that is not on this machine."""
    return "://" in os.fspath(path).removeprefix("file://").removeprefix("local://")


def is_remote(filesystem: object) -> bool:
    """Reports whether a file system is other than the local one.

    Raises TypeError unless it is None or a file system of pyarrow.
    """
    if filesystem is not None and not hasattr(filesystem, "type_name"):
        raise TypeError(
            f"a file system must be a pyarrow.fs.FileSystem, not a {type(filesystem).__name__}; "
            "wrap an fsspec file system as pyarrow.fs.PyFileSystem(pyarrow.fs.FSSpecHandler(filesystem))"
        )
    return getattr(filesystem, "type_name", "local") != "local"


def locate(path: StrPath, filesystem: object = None) -> Location:
    """Returns the location of a local path, a URI, a path within a file system, or a checkpoint."""
    if isinstance(own := getattr(path, "location", None), Location):
        return own
    if is_remote(filesystem):
        if is_uri(path):
            raise ValueError("with a file system, give the path within it, such as bucket/folder, and not a URI")
        return RemoteLocation(os.fspath(path).rstrip("/"), filesystem)
    if not is_uri(path):
        return LocalLocation(local_path(path))
    filesystem, within = Resolver().resolve(os.fspath(path))
    return locate(within, filesystem)


@dataclass(frozen=True)
class Location(abc.ABC):
    """A path in a file system. filesystem is None on this machine, so that a local run does not need pyarrow."""

    path: str
    filesystem: Any = field(default=None, compare=False)

    def __truediv__(self, name: str) -> Location:
        return type(self)(posixpath.join(self.path, name) if name else self.path, self.filesystem)

    @property
    def name(self) -> str:
        """The last part of the path."""
        return posixpath.basename(self.path)

    @property
    def parent(self) -> Location:
        """The directory that contains this location."""
        return type(self)(posixpath.dirname(self.path), self.filesystem)

    @property
    def remote(self) -> bool:
        """Whether the files can only be reached through pyarrow."""
        return self.filesystem is not None

    def arrow_filesystem(self) -> Any:
        """Returns the file system as a pyarrow object, or None if pyarrow is not installed."""
        if self.remote:
            return self.filesystem
        try:
            import pyarrow.fs
        except ImportError:
            return None
        return pyarrow.fs.LocalFileSystem()

    def contains(self, other: Location) -> bool:
        """Reports whether another location is this one or lies below it."""
        return type(self) is type(other) and Path(other.path).is_relative_to(self.path)

    @abc.abstractmethod
    def is_dir(self) -> bool:
        """Reports whether there is a directory."""

    @abc.abstractmethod
    def is_file(self) -> bool:
        """Reports whether there is a file."""

    @abc.abstractmethod
    def entries(self) -> dict[str, int | None]:
        """Returns the names in a directory, each with the size of the file, or None for a directory.

        A local directory that is missing raises FileNotFoundError. A remote one is empty.
        """

    @abc.abstractmethod
    def open(self) -> IO[bytes]:
        """Opens a file for reading. Raises FileNotFoundError."""

    @abc.abstractmethod
    def write(self, data: bytes) -> None:
        """Replaces a file atomically, so that a reader finds either the old content or the new."""

    @abc.abstractmethod
    def make(self) -> None:
        """Creates the directory and its parents, unless they exist."""

    @abc.abstractmethod
    def make_writable(self) -> None:
        """Creates the directory. Raises an OSError that names storage_path if no file can be written there."""

    @abc.abstractmethod
    def delete(self) -> None:
        """Deletes the file, or the directory with its contents, if it exists."""

    @abc.abstractmethod
    def read(self) -> bytes:
        """Returns the content of a file. Raises FileNotFoundError."""

    @abc.abstractmethod
    def _stream(self) -> Any:
        """Opens a file that may be larger than the memory."""

    @abc.abstractmethod
    def _fill(self, source: Callable[[], Any]) -> None:
        """Creates a file with the content of the stream that a function opens."""

    def _all_entries(self) -> dict[str, int | None]:
        """Like ``entries``, but raises OSError if the result would leave out any content."""
        return self.entries()

    def walk(self, skip: Collection[str] = (), prefix: str = "") -> dict[str, int | None]:
        """Returns ``entries`` for the whole tree, by relative path, without the paths in skip.

        A directory precedes its contents.
        """
        found: dict[str, int | None] = {}
        for name, size in self._all_entries().items():
            if prefix + name not in skip:
                found[prefix + name] = size
                if size is None:
                    found.update((self / name).walk(skip, f"{prefix}{name}/"))
        return found

    def copy_to(
        self, target: Location, skip: Collection[str] = (), copy_local: Callable[[str, str], object] = shutil.copy2
    ) -> None:
        """Copies the contents of a directory into another, except for the relative paths in skip.

        Symbolic links are followed.
        """
        if not (self.remote or target.remote):

            def ignored(parent: str, names: list[str]) -> list[str]:
                return [name for name in names if os.path.relpath(os.path.join(parent, name), self.path) in skip]

            shutil.copytree(
                self.path, target.path, ignore=ignored if skip else None, copy_function=copy_local, dirs_exist_ok=True
            )
            return
        tree = self.walk(skip)
        if not tree and not self.is_dir():
            raise FileNotFoundError(f"there is no directory {self}")
        filled = set(map(posixpath.dirname, tree))
        for directory in ("", *(name for name, size in tree.items() if size is None)):
            (target / directory).make()
            if directory not in filled and not (target / directory).is_dir():
                (target / directory / _EMPTY_MARK)._fill(io.BytesIO)

        def copy(name: str) -> None:
            # An empty file may be the result of an interrupted write. In that case only ``read`` finds the content.
            if tree[name] == 0:
                (target / name)._fill(lambda: io.BytesIO((self / name).read()))
            else:
                (self / name)._copy_file(target / name)

        with ThreadPoolExecutor(_COPY_THREADS) as threads:
            list(threads.map(copy, [name for name, size in tree.items() if size is not None]))

    def _copy_file(self, target: Location) -> None:
        target._fill(self._stream)

    @contextlib.contextmanager
    def reading(self) -> Iterator[str]:
        """Gives a local directory with the contents of this one.

        A remote directory is downloaded, and the copy is deleted afterwards.
        """
        if not self.remote:
            yield self.path
            return
        with tempfile.TemporaryDirectory(prefix="checkpoint_") as directory:
            self.copy_to(LocalLocation(directory))
            yield directory

    @contextlib.contextmanager
    def writing(self) -> Iterator[str]:
        """Creates this directory, and gives a local directory to write its contents into.

        If this directory is remote, the contents are uploaded afterwards.
        """
        if not self.remote:
            self.make()
            yield self.path
            return
        with tempfile.TemporaryDirectory(prefix="checkpoint_") as directory:
            yield directory
            LocalLocation(directory).copy_to(self)


class LocalLocation(Location):
    """An absolute path on this machine."""

    def is_dir(self) -> bool:
        return os.path.isdir(self.path)

    def is_file(self) -> bool:
        return os.path.isfile(self.path)

    def entries(self) -> dict[str, int | None]:
        found: dict[str, int | None] = {}
        with os.scandir(self.path) as listed:
            for entry in listed:
                with contextlib.suppress(FileNotFoundError):  # The entry may be deleted after the listing.
                    if entry.is_dir() or entry.is_file():
                        found[entry.name] = None if entry.is_dir() else entry.stat().st_size
        return found

    def open(self) -> IO[bytes]:
        return open(self.path, "rb")

    def write(self, data: bytes) -> None:
        write_whole(self.path, data)

    def make(self) -> None:
        os.makedirs(self.path, exist_ok=True)

    def make_writable(self) -> None:
        warn_if_temporary(self.path)
        if not shares_directory(writable_directory(self.path)):
            raise OSError(
                f"the cluster at {gateway()} does not share {self.path} with this machine, "
                "so workers could not store their results there: "
                "set storage_path to a URI such as s3://bucket/folder, "
                "or to a directory that this machine and all nodes mount at the same path"
            )

    def delete(self) -> None:
        if self.is_dir():
            shutil.rmtree(self.path, ignore_errors=True)
        else:
            Path(self.path).unlink(missing_ok=True)

    def read(self) -> bytes:
        return Path(self.path).read_bytes()

    def _stream(self) -> Any:
        return self.open()

    def _fill(self, source: Callable[[], Any]) -> None:
        with source() as content, open(self.path, "wb") as file:
            shutil.copyfileobj(content, file, _COPY_BYTES)

    def __str__(self) -> str:
        return self.path


def _by_name(listed: Sequence[Any]) -> dict[str, int | None]:
    """Returns the entries of a listing. In a bucket, a folder takes precedence over a file of the same name."""
    named = [info for info in listed if not info.path.endswith("/")]
    folders = {info.base_name for info in named if not info.is_file}
    return {
        info.base_name: None if info.base_name in folders else info.size
        for info in named
        if info.base_name != _EMPTY_MARK and not whole_files.is_spare(info.base_name)
    }


class RemoteLocation(Location):
    """A path in a file system of pyarrow."""

    @property
    def _store(self) -> Store:
        return Store(self.filesystem)

    def is_dir(self) -> bool:
        return self._store.is_folder(self._store.info(self.path))

    def is_file(self) -> bool:
        info = self._store.info(self.path)
        return bool(info.is_file) and not self._store.is_folder(info)

    def entries(self) -> dict[str, int | None]:
        return _by_name(self._store.listing(self.path))

    def _all_entries(self) -> dict[str, int | None]:
        listed = self._store.listing(self.path)
        found = _by_name(listed)
        for info in listed:
            if info.path.endswith("/"):
                raise OSError(f"{self} has files whose keys contain '//', which a directory cannot hold: rename them")
            if info.is_file and info.size and found.get(info.base_name, 0) is None:
                raise OSError(f"{self / info.base_name} is both a file and a folder: rename or delete one of them")
        return found

    def open(self) -> IO[bytes]:
        return io.BytesIO(self.read())

    def read(self) -> bytes:
        return whole_files.read(self._store, self.path)

    def write(self, data: bytes) -> None:
        whole_files.write(self._store, self.path, data)

    def make(self) -> None:
        self._store.make_folder(self.path)

    def make_writable(self) -> None:
        probe = self / f".probe-{os.urandom(4).hex()}"
        try:
            self.make()
            probe.write(b"")
            probe.delete()
        except OSError as e:
            raise OSError(
                f"results cannot be written to {self} ({e}): check the credentials, or choose another storage_path"
            ) from None

    def delete(self) -> None:
        info = self._store.info(self.path)
        is_folder = self._store.is_folder(info)
        if info.is_file:
            whole_files.delete(self._store, self.path)
        if is_folder:
            self._store.delete_folder(self.path)

    def _stream(self) -> Any:
        return self._store.open(self.path)

    def _fill(self, source: Callable[[], Any]) -> None:
        self._store.upload(source, self.path)

    def __str__(self) -> str:
        return f"{self.path} ({self.filesystem.type_name})"
