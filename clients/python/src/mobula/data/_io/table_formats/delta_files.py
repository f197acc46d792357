"""Access to the data files of a Delta Lake table."""

from __future__ import annotations

import posixpath
from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from mobula._library_api.storage import Store, at_once
from mobula.data._io.paths import Places
from mobula.data._lazy import pa
from mobula.data.context import DataContext

if TYPE_CHECKING:
    from pyarrow.fs import FileSystem


@dataclass(frozen=True, slots=True)
class DeltaFolder:
    """The folder of a table. Without a ``store``, its files are opened by deltalake, with the storage options."""

    uri: str
    storage_options: dict[str, str] | None
    store: Store | None
    root: str

    @classmethod
    def of(cls, uri: str, storage_options: Mapping[str, str] | None, filesystem: FileSystem | None) -> DeltaFolder:
        """Returns the folder at a URI. A file system may be a SubTreeFileSystem whose root is that folder."""
        options = None if storage_options is None else dict(storage_options)
        # deltalake opens a local folder only if it exists.
        if filesystem is None and "://" in uri and not uri.startswith("file://"):
            return cls(uri, options, None, "")
        store, root = Places(filesystem, DataContext.get_current().retried_io_errors).resolve(uri)
        is_rooted = getattr(filesystem, "base_path", "").rstrip("/") == root
        return cls(uri, options, store, "" if is_rooted else root)

    def table(self, version: int | None = None) -> Any:
        """Loads a version of the table from its log."""
        from deltalake import DeltaTable

        return DeltaTable(self.uri, version=version, storage_options=self.storage_options)

    def latest(self) -> Any:
        """Loads the latest version of the table, or returns None if there is no table."""
        from deltalake import DeltaTable

        return self.table() if DeltaTable.is_deltatable(self.uri, self.storage_options) else None

    def open(self, path: str) -> pa.NativeFile:
        """Opens a file for reading."""
        if (store := self.store) is None:
            return self.handler().open_input_file(path)
        whole = posixpath.join(self.root, path)
        return store.retry(lambda: store.open_once(whole, seekable=True), whole)

    def create(self, path: str) -> AbstractContextManager[pa.NativeFile]:
        """Opens a new file for writing."""
        if self.store is None:
            stream: AbstractContextManager[pa.NativeFile] = self.handler().open_output_stream(path)
            return stream
        path = posixpath.join(self.root, path)
        if self.store.service not in ("s3", "gcs", "abfs") and (parent := posixpath.dirname(path)):
            self.store.make_folder(parent)
        return self.store.create(path, compression=None)

    def missing(self, paths: Sequence[str]) -> list[str]:
        """Returns the paths at which there is no file."""
        if not paths:
            return []
        if self.store is None:
            handler = self.handler()
            infos = at_once(lambda path: handler.get_file_info([path])[0], paths)
        else:
            infos = self.store.infos([posixpath.join(self.root, path) for path in paths])
        return [path for path, info in zip(paths, infos, strict=True) if not info.is_file]

    def delete(self, path: str) -> None:
        """Deletes a file."""
        (self.store or self.handler()).delete_file(posixpath.join(self.root, path))

    def handler(self) -> Any:
        """Returns deltalake's own access to the folder, which retries its requests itself."""
        from deltalake.fs import DeltaStorageHandler

        return DeltaStorageHandler(self.uri, self.storage_options)
