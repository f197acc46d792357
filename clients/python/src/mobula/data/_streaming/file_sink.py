"""The sink that writes each batch as one Parquet file.

A folder has no transactions, but one file can appear atomically. Its name depends only on the stream and the batch, so
two attempts of a batch never leave two files. Each attempt writes into a hidden folder of its own first.
"""

from __future__ import annotations

import contextlib
import errno
import os
from typing import TYPE_CHECKING, Any, Unpack

from mobula._library_api.disk import sync, sync_folders
from mobula.data._arguments import check_known
from mobula.data._engine.compute import Compute, ComputeOptions
from mobula.data._errored_rows import ErrorFolder
from mobula.data._errors import StreamError
from mobula.data._io.paths import Path, Places, files_below
from mobula.data._io.placement import is_node_local, on_this_node
from mobula.data._streaming.exactly_once import ExactlyOnceSink
from mobula.data._streaming.sink import BatchInfo

if TYPE_CHECKING:
    import pyarrow as pa
    from pyarrow.fs import FileSystem

    from mobula.data._dataset import Dataset
    from mobula.data._streaming.new_files import Location

_NO_HARD_LINKS = (errno.EPERM, errno.ENOTSUP, errno.ENOSYS)


class ParquetSink(ExactlyOnceSink):
    """Writes each batch of a stream exactly once, as one Parquet file in a folder.

    Args:
        path: the folder or its URI. Its storage must be able to rename a file.
        filesystem: a file system of Arrow or fsspec. By default, the path or the URI determines it.
        schema: all files get exactly these columns and types. By default each file has those of its batch.
        compression: the codec within the files, such as "zstd", or None. The default is "snappy".
        **options: the resources of the task that writes a file. See `ComputeOptions`.

    Examples:
        >>> from mobula import data
        >>> from mobula.data import streaming
        >>> data.range(3).write_json("arrivals")
        >>> rows = data.read_new_files("arrivals", data.read_json)
        >>> streaming.Stream(rows, streaming.ParquetSink("archive"), "archive-position").run(until_caught_up=True)
        >>> data.read_parquet("archive").count()
        3
    """

    def __init__(
        self,
        path: Path,
        *,
        filesystem: FileSystem | None = None,
        schema: pa.Schema | None = None,
        compression: str | None = "snappy",
        **options: Unpack[ComputeOptions],
    ) -> None:
        check_known("ParquetSink", options, ComputeOptions.__annotations__)
        Compute.of("ParquetSink", options, writes=True)
        self._store, self._folder = Places(filesystem).resolve_target(path)
        self._is_node_local = is_node_local(path)
        self._format: dict[str, Any] = {"schema": schema, "compression": compression}
        self._options = options

    def _example_files(self) -> list[Location]:
        return [(self._store, f"{self._folder}/batch.parquet")]

    def _path(self, batch: BatchInfo) -> str:
        return f"{self._folder}/{batch.stream_id}_{batch.batch_id:012}.parquet"

    def _written_id(self, batch: BatchInfo) -> int | None:
        if not self._store.info(self._path(batch)).is_file:
            return None
        if self._store.is_local:  # The run that has written the file may have died before it synced the name.
            sync_folders([self._path(batch)])
        return batch.batch_id

    def _publish(self, stored: Dataset, batch: BatchInfo) -> None:
        ErrorFolder(stored.context).check_outside(self._folder)
        attempts = f"{self._folder}/.writing-{batch.stream_id}"
        self._delete_earlier(attempts, batch.batch_id)
        own = f"{attempts}/{batch.batch_id:012}-{os.urandom(8).hex()}"
        options: dict[str, Any] = {
            **self._format,
            **(on_this_node(self._options) if self._is_node_local else self._options),
        }
        try:
            stored.write_parquet(own, filesystem=self._store.filesystem, min_rows_per_file=stored.count(), **options)
            files = files_below(self._store, own)
            if len(files) != 1:
                raise StreamError(
                    f"batch {batch.batch_id} has given {len(files)} files instead of one, so nothing was written. "
                    "Give each column one type"
                )
            if self._store.is_local:
                sync([files[0].path])
            batch.check_owner()
            self._rename(files[0].path, self._path(batch))
        finally:
            with contextlib.suppress(OSError):  # The next batch tries again.
                self._store.delete_folder(own)

    def _delete_earlier(self, attempts: str, batch_id: int) -> None:
        """Deletes what killed runs have left of committed batches. A later run never works on those batches."""
        for info in self._store.listing(attempts):
            number = info.base_name.partition("-")[0]
            if number.isdecimal() and int(number) < batch_id:
                with contextlib.suppress(OSError):  # A run that was taken over may still be writing there.
                    self._store.delete_folder(info.path)

    def _rename(self, source: str, target: str) -> None:
        """Gives a file its final name. Without hard links, it may replace another attempt's file as a whole."""
        if not (self._store.is_local and _link(source, target)) and not self._store.rename(source, target):
            raise StreamError(
                f"the storage of {self._folder} refuses to rename a file, so a batch cannot appear atomically. "
                "Use DeltaSink or IcebergSink. On S3, lower max_batch_size if a file exceeds 5 GB"
            )
        if self._store.is_local:
            sync_folders([target])


def _link(source: str, target: str) -> bool:
    """Gives a local file a second name, unless that name exists. Returns False if there are no hard links."""
    try:
        with contextlib.suppress(FileExistsError):
            os.link(source, target)
    except OSError as error:
        if error.errno not in _NO_HARD_LINKS:
            raise
        return False
    return True
