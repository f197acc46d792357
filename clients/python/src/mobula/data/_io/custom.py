"""Base classes for user-defined file formats."""

from __future__ import annotations

import copy
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from typing import TYPE_CHECKING, Unpack

from mobula._library_api.ray_options import ray_keywords, refuse_attributes
from mobula._library_api.storage import Store
from mobula.data._arguments import check_known, refuse_hooks
from mobula.data._blocks import formats, tables
from mobula.data._blocks.formats import Batch, Row
from mobula.data._blocks.tables import Block
from mobula.data._engine.compute import ComputeOptions
from mobula.data._io.encoders import Append
from mobula.data._io.files import FileOptions, Files, FileSource, Opener, ReadOptions
from mobula.data._io.paths import File, Path, Paths
from mobula.data._io.sink import FileSink, WriteOptions, one_row_per_file
from mobula.data._lazy import pa
from mobula.data.datasource import BlockAccessor, BlockMetadata, Datasource, ReadTask

if TYPE_CHECKING:
    from pyarrow.fs import FileSystem


@refuse_attributes("resolve_compression")
# Both hints are unnecessary: listing the files gives their sizes, and each block has its own schema.
@ray_keywords(hints="meta_provider schema")
class FileBasedDatasource(Datasource):
    """The base class of file readers.

    A subclass defines ``_read_stream``. Pass the options of its tasks to `read_datasource`.
    """

    def __init__(
        self, paths: Paths, *, open_stream_args: Mapping[str, object] | None = None, **options: Unpack[FileOptions]
    ) -> None:
        check_known(
            type(self).__name__, options, FileOptions.__annotations__.keys() - ReadOptions.__annotations__.keys()
        )
        options.setdefault("arrow_open_stream_args", open_stream_args)
        refuse_hooks(self, "resolve_compression")
        self._found_files = Files(paths, options)
        self._retried_io_errors = self._found_files.retried
        if self._found_files.is_node_local:
            self.supports_distributed_reads = False

    def _open_input_source(self, filesystem: FileSystem, path: str, **open_args: object) -> pa.NativeFile:
        """Opens a file for `_read_stream`. By default it is a stream, which is decompressed."""
        return Opener(File(Store(filesystem, self._retried_io_errors), path, 0), open_args)()

    def _read_stream(self, f: pa.NativeFile, path: str) -> Iterable[Batch]:
        """Yields the rows of an open file, as batches of any format."""
        raise NotImplementedError

    def _decode_file(self, open_file: Opener) -> Iterator[Block]:
        path = open_file.file.path_here()
        with self._open_input_source(open_file.file.store.filesystem, path, **open_file.stream_args) as stream:
            yield from map(formats.from_batch, self._read_stream(stream, path))

    # These hints only let a source read less, or choose the size of its tasks.
    @ray_keywords(hints="per_task_row_limit data_context")
    def get_read_tasks(self, parallelism: int) -> list[ReadTask]:
        reader = copy.copy(self)
        del reader._found_files  # Otherwise each task would carry the list of all files.
        pieces = FileSource(self.get_name(), self._found_files, reader._decode_file).pieces(parallelism, 0)
        return [ReadTask(work.make, BlockMetadata(size_bytes=size)) for work, size in pieces]


@refuse_attributes("open_output_stream write_block")
@ray_keywords(refused={"dataset_uuid": None})
class BlockBasedFileDatasink(FileSink):
    """The base class of file writers.

    A subclass defines `write_block_to_file`. Pass the options of its tasks to `Dataset.write_datasink`.
    """

    def __init__(
        self,
        path: Path,
        *,
        file_format: str = "bin",
        open_stream_args: Mapping[str, object] | None = None,
        **options: Unpack[WriteOptions],
    ) -> None:
        check_known(
            type(self).__name__, options, WriteOptions.__annotations__.keys() - ComputeOptions.__annotations__.keys()
        )
        options.setdefault("arrow_open_stream_args", open_stream_args)
        refuse_hooks(self, "open_output_stream", "write_block")
        super().__init__(path, file_format, self._encode_file, options)

    def write_block_to_file(self, block: BlockAccessor, file: pa.NativeFile) -> None:
        """Writes all the rows of one file."""
        raise NotImplementedError

    @contextmanager
    def _encode_file(self, stream: pa.NativeFile, first: Block) -> Iterator[Append]:
        blocks: list[Block] = []
        yield lambda block: blocks.append(tables.detached(block))
        self.write_block_to_file(BlockAccessor(tables.concat(blocks)), stream)


@ray_keywords(refused={"dataset_uuid": None})
class RowBasedFileDatasink(BlockBasedFileDatasink):
    """The base class of writers that write one file per row. A subclass defines `write_row_to_file`."""

    def __init__(
        self,
        path: Path,
        *,
        file_format: str = "bin",
        open_stream_args: Mapping[str, object] | None = None,
        **options: Unpack[WriteOptions],
    ) -> None:
        super().__init__(path, file_format=file_format, open_stream_args=open_stream_args, **one_row_per_file(options))

    def write_row_to_file(self, row: Row, file: pa.NativeFile) -> None:
        """Writes one file."""
        raise NotImplementedError

    def write_block_to_file(self, block: BlockAccessor, file: pa.NativeFile) -> None:
        self.write_row_to_file(next(block.iter_rows()), file)
