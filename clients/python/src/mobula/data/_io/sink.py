"""Writing a folder of files.

On a local disk, tasks write into a hidden folder. The files are moved out of it when all tasks have succeeded, so a
failed write adds nothing. Object stores have no cheap move, so tasks write directly into the target folder, and the
files are deleted if the write fails. After a successful write, the files that only failed attempts wrote are deleted.
"""

from __future__ import annotations

import contextlib
import enum
import itertools
import logging
import os
import posixpath
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, Literal
from urllib.parse import quote

from mobula._library_api.environments import warn_if_temporary
from mobula._library_api.ray_options import unsupported
from mobula._library_api.storage import Store, at_once
from mobula.data._arguments import check_count, refuse_hooks
from mobula.data._blocks import formats, tables, tensors, unify
from mobula.data._blocks.keys import Groups
from mobula.data._blocks.tables import Block
from mobula.data._engine.compute import ComputeOptions
from mobula.data._engine.parts import Work
from mobula.data._engine.task import TaskContext
from mobula.data._io.encoders import Append, Decoder, Encoder, with_schema, without_pickles
from mobula.data._io.filenames import FilenameProvider, default_name, provided_names
from mobula.data._io.paths import COMPRESSIONS, NULL_FOLDER, Path, Places, files_below
from mobula.data._io.placement import is_node_local
from mobula.data._lazy import pa
from mobula.data.datasource import Datasink, WriteResult

if TYPE_CHECKING:
    from pyarrow.fs import FileSystem

logger = logging.getLogger("mobula.data")

_OPEN_FILES_MAX = 64
_UNFINISHED = ".writing-"
"""The prefix of the hidden folder's name. The folder remains if the program is killed."""


class SaveMode(enum.StrEnum):
    """What a write does if its folder already has files.

    It can append, overwrite them after it has succeeded, do nothing, or raise ValueError.

    CREATE is for Lance, and UPSERT is for Iceberg.
    """

    APPEND = "append"
    OVERWRITE = "overwrite"
    IGNORE = "ignore"
    ERROR = "error"
    CREATE = "create"
    UPSERT = "upsert"


class WriteOptions(ComputeOptions, total=False):
    """The options of all writers of files. All keys of `ComputeOptions` are accepted too.

    Attributes:
        mode: what happens if the folder has files: "append", which is the default, "overwrite", "ignore" or "error".
            See `SaveMode`.
        min_rows_per_file: each task but the last gets at least this number of rows to write. By default there is no
            minimum.
        num_rows_per_file: another name for ``min_rows_per_file``.
        max_rows_per_file: the greatest number of rows in a file. By default there is no limit.
        filesystem: a file system of Arrow or fsspec. By default, the path or the URI determines it.
        filename_provider: chooses the names that the files get when the write has succeeded. By default, the names are
            unique, and sort in the order of the rows.
        try_create_dir: by default, the folder is created. With False, it must exist.
        arrow_open_stream_args: arguments of Arrow's ``open_output_stream``, such as a "compression".
    """

    mode: SaveMode | Literal["append", "overwrite", "ignore", "error"]
    min_rows_per_file: int | None
    num_rows_per_file: int | None
    max_rows_per_file: int | None
    filesystem: FileSystem | None
    filename_provider: FilenameProvider | None
    try_create_dir: bool
    arrow_open_stream_args: Mapping[str, object] | None


def new_write_id() -> str:
    """Returns the prefix for the file names of a new write. The names sort after those of earlier writes."""
    return f"{time.time_ns():x}{os.urandom(2).hex()}"


def one_row_per_file(options: WriteOptions) -> WriteOptions:
    """Returns the options for a format whose files have one row each."""
    if options.get("max_rows_per_file") not in (None, 1):
        raise ValueError("this writer makes one file for each row, so max_rows_per_file must be 1 or left out")
    return {**options, "max_rows_per_file": 1}


def _differs(own: pa.Schema, common: pa.Schema) -> bool:
    """Reports whether a block changes when it gets the common schema."""
    return not unify.conform_for_files(tables.empty(own), common).schema.equals(own)


def _check_folder_names(name: str, blocks: Iterable[unify.BlockSchema]) -> None:
    """Raises ValueError if a column has types that write equal values differently, such as 1 and 1.0."""
    kinds = {
        kind.value_type if pa.types.is_dictionary(kind) else kind
        for block in blocks
        if (kind := block.known_types().get(name)) is not None
    }
    if (
        len(kinds) > 1
        and not all(map(pa.types.is_integer, kinds))
        and not kinds <= {pa.string(), pa.large_string(), pa.string_view()}
    ):
        raise ValueError(
            f"column {name!r} of partition_cols has the types {' and '.join(sorted(map(str, kinds)))}, "
            "so the names of its folders would depend on "
            "how the rows are cut into blocks. Cast the column to one type, or call materialize() before the write"
        )


@dataclass(slots=True)
class _OpenFile:
    closer: contextlib.ExitStack
    append: Append
    schema: pa.Schema
    rows: int = 0


class FileSink(Datasink[list[str]]):
    """A folder to write to.

    Each task returns the paths of its files within the folder; their order is that of the rows.

    With a ``schema``, every block is converted to it. Without one, a task starts a new file when the schema of its
    blocks changes. If the format has a ``decoder``, files that lack a column or have a narrower type than other files
    are rewritten before the write completes.
    """

    def __init__(
        self,
        path: Path,
        extension: str,
        encoder: Encoder,
        options: WriteOptions,
        partition_by: Sequence[str] = (),
        schema: pa.Schema | None = None,
        decoder: Decoder | None = None,
    ) -> None:
        import mobula.data._blocks.extensions  # noqa: F401  # The schemas in a checkpoint may have ragged tensors.

        self._store, self._folder = Places(options.get("filesystem")).resolve_target(path)
        self._encoder = encoder
        self._decoder = decoder
        self._partition_by = partition_by
        self._schema = schema
        self._mode = SaveMode(options.get("mode", "append"))
        self._create = options.get("try_create_dir", True)
        if self._mode in (SaveMode.CREATE, SaveMode.UPSERT):
            raise unsupported(f'mode="{self._mode}" for files')
        self._names = options.get("filename_provider")
        if self._names is not None and not isinstance(self._names, FilenameProvider):
            raise TypeError(f"filename_provider must be a FilenameProvider, not {type(self._names).__name__}")
        refuse_hooks(self._names, "get_filename_for_block", "get_filename_for_row")
        self._rows_min = options.get("min_rows_per_file", options.get("num_rows_per_file"))
        self._rows_max = options.get("max_rows_per_file")
        check_count("min_rows_per_file", self._rows_min)
        check_count("max_rows_per_file", self._rows_max, self._rows_min or 1)
        self._stream_args: Mapping[str, Any] = options.get("arrow_open_stream_args") or {}
        self._extension = extension + COMPRESSIONS.get(str(self._stream_args.get("compression")), "")
        self._is_local = self._store.is_local
        if is_node_local(path):
            self.supports_distributed_writes = False
        # The prefix of the current write's file names, and the folder in which its tasks put the files.
        self._id = self._target = ""

    def get_name(self) -> str:
        return f"({self._extension})"

    @property
    def min_rows_per_write(self) -> int | None:
        return self._rows_min

    def storable(self, block: Block) -> Block:
        """Returns a block with the types that its file will have. Only formats with a decoder store types."""
        return block if self._decoder is None else without_pickles(block)

    @staticmethod
    def describe(block: Block) -> unify.BlockSchema:
        """Returns the description of a written block that `rewrites` needs."""
        empty = (name for name in block.column_names if tensors.has_no_elements(block[name]))
        return unify.BlockSchema(block.schema, tuple(dict.fromkeys([*tables.null_columns(block), *empty])))

    def set_retried_errors(self, texts: Sequence[str]) -> None:
        """Chooses the errors of the storage that are retried."""
        self._store = Store(self._store.filesystem, tuple(texts))

    def begin(self) -> bool:
        """Begins a write, unless the mode forbids it; reports whether it has."""
        if allowed := self._may_begin():
            self._use_id(new_write_id())
            self._create_target()
        return allowed

    def _may_begin(self) -> bool:
        if (info := self._store.info(self._folder)).is_file and not self._store.is_folder(info):
            raise ValueError(f"{self._folder} is a file, but a dataset is written as a folder of files")
        if self._mode in (SaveMode.IGNORE, SaveMode.ERROR) and self._has_files():
            if self._mode == SaveMode.ERROR:
                raise ValueError(f'{self._folder} already has files, and the mode is "error"')
            return False
        if self._is_local:
            warn_if_temporary(self._folder)
        return True

    def _use_id(self, write_id: str) -> None:
        self._id = write_id
        self._target = f"{self._folder}/{_UNFINISHED}{self._id}" if self._is_local else self._folder

    def _create_target(self) -> None:
        if self._is_local or (self._create and self._store.service != "s3"):
            self._store.make_folder(self._target, recursive=self._create)

    def _has_files(self) -> bool:
        return any(
            not file.path.startswith(f"{self._folder}/{_UNFINISHED}") for file in files_below(self._store, self._folder)
        )

    def write(self, blocks: Iterable[Block], ctx: TaskContext) -> list[str]:
        return self._write_files(blocks, lambda number: default_name(self._id, ctx.task_idx, number, self._extension))

    def _write_files(self, blocks: Iterable[Block], name_of: Callable[[int], str]) -> list[str]:
        names: list[str] = []
        files: dict[str, _OpenFile] = {}  # The open file of each folder, oldest first.
        with contextlib.ExitStack() as closer:
            for folder, block in itertools.chain.from_iterable(map(self._partitions, filter(len, blocks))):
                while len(block):
                    if folder in files and (
                        files[folder].schema != block.schema or files[folder].rows == self._rows_max
                    ):
                        files.pop(folder).closer.close()
                    if folder not in files:
                        if len(files) == _OPEN_FILES_MAX:
                            files.pop(next(iter(files))).closer.close()
                        names.append(folder + name_of(len(names)))
                        files[folder] = self._open(names[-1], block, closer.enter_context(contextlib.ExitStack()))
                    file = files[folder]
                    rows = len(block) if self._rows_max is None else min(len(block), self._rows_max - file.rows)
                    file.append(block.slice(0, rows))
                    file.rows += rows
                    block = block.slice(rows)
        return names

    def _partitions(self, block: Block) -> Iterator[tuple[str, Block]]:
        if self._schema is not None:
            block = with_schema(self._schema, self._partition_by, block)
        if not self._partition_by:
            yield "", block
            return
        groups = Groups(block, self._partition_by)
        rest = block.drop_columns(self._partition_by)
        if not rest.num_columns:
            raise ValueError("partition_cols must leave at least one column for the files")
        for keys, rows in zip(formats.to_rows(tables.table(groups.keys())), groups.each(rest), strict=True):
            yield (
                "".join(
                    f"{quote(name, '')}={NULL_FOLDER if key is None else quote(str(key), '')}/"
                    for name, key in keys.items()
                ),
                rows,
            )

    def _open(self, name: str, first: Block, closer: contextlib.ExitStack) -> _OpenFile:
        if self._is_local and not os.path.isdir(self._target):
            raise FileNotFoundError(
                f"{self._folder} is not the same folder on this node: in a cluster, "
                "write to storage that all nodes share"
            )
        path = f"{self._target}/{name}"
        if self._partition_by and self._store.service not in ("s3", "gcs"):
            self._store.make_folder(posixpath.dirname(path))
        stream = closer.enter_context(self._store.create(path, **self._stream_args))
        return _OpenFile(closer, closer.enter_context(self._encoder(stream, first)), first.schema)

    def rewrites(self, tasks: Sequence[tuple[Sequence[str], Sequence[unify.BlockSchema]]]) -> list[Work]:
        """Returns the work that gives all files one schema.

        Each task is given as its files and the schemas of its blocks.

        Raises ValueError if the types of a column conflict, or if they would give a value several folders.
        """
        blocks = [block for _, own in tasks for block in own]
        if all(block.schema == blocks[0].schema for block in blocks):
            return []
        for name in self._partition_by:
            if self._schema is None or name not in self._schema.names:
                _check_folder_names(name, blocks)
        if self._decoder is None or self._schema is not None:
            if self._extension.startswith("csv") and len({tuple(block.schema.names) for block in blocks}) > 1:
                logger.warning(
                    "the files in %s have different headers, because the rows have different columns: "
                    "call materialize() first to give them the same header",
                    self._folder,
                )
            return []
        schema = unify.merged_for_files(blocks)
        in_files = pa.schema(field for field in schema if field.name not in self._partition_by)
        stale = [name for names, own in tasks if any(_differs(block.schema, schema) for block in own) for name in names]
        return [Work(partial(self._rewrite, self._decoder, name, in_files)) for name in stale]

    def _rewrite(self, decoder: Decoder, name: str, schema: pa.Schema) -> list[Block]:
        """Replaces a file by one with another schema. A retry finds either the old file or the new one."""
        new_name = self._replacement_name(name)
        path = f"{self._target}/{name}"
        with self._store.open_seekable(path) as source, contextlib.ExitStack() as closer:
            try:
                blocks = decoder(source)
                first = next(blocks)
            except ValueError:
                if self._finish_replacing(path):
                    return []
                raise
            # An option of the writer may have renamed the columns.
            tables.check_columns(schema.names, first.column_names)
            file = self._open(new_name, unify.conform_for_files(first, schema), closer)
            for block in itertools.chain([first], blocks):
                file.append(unify.conform_for_files(block, schema))
        self._replace(f"{self._target}/{new_name}", path)
        return []

    def _finish_replacing(self, path: str) -> bool:
        """Finishes replacing a file that a killed task left incomplete while it copied the replacement.

        Reports whether it found a replacement.
        """
        found = [
            info
            for info in self._store.listing(posixpath.dirname(path))
            if info.path.startswith(f"{path}.") and info.path.endswith(".new")
        ]
        if found:
            self._replace(max(found, key=lambda info: info.size).path, path)
        return bool(found)

    def _replacement_name(self, name: str) -> str:
        return f"{name}.new"

    def _replace(self, new_path: str, path: str) -> None:
        self._store.move(new_path, path)

    def on_write_complete(self, write_result: WriteResult[list[str]]) -> None:
        names = list(itertools.chain.from_iterable(write_result.write_returns))
        try:
            renamed = self._new_names(names)
        except BaseException as error:
            self.on_write_failed(error)
            raise
        if self._is_local:
            for name in names:
                self._store.make_folder(posixpath.dirname(f"{self._folder}/{name}"))
                self._store.move(f"{self._target}/{name}", f"{self._folder}/{name}")
            self._store.delete_folder(self._target)
        kept = set(names)
        depth = len(self._partition_by) + 1

        def is_surplus(path: str) -> bool:  # A listing may spell the folder differently than the program does.
            return (
                "/".join(path.split("/")[-depth:]) not in kept
                if self._is_own(path)
                else self._mode == SaveMode.OVERWRITE
            )

        if self._mode == SaveMode.OVERWRITE or not self._is_local:
            self._delete(is_surplus)
        # Renaming comes last, because the files of this write are recognized by their original names.
        at_once(
            lambda name: self._store.move(f"{self._folder}/{name}", f"{self._folder}/{renamed[name]}"), list(renamed)
        )

    def _new_names(self, names: Sequence[str]) -> dict[str, str]:
        """Returns the names that the program has chosen.

        Raises ValueError if a file that must stay would be replaced.
        """
        if self._names is None:
            return {}
        renamed = provided_names(self._names, names, one_row_each=self._rows_max == 1)
        if self._mode != SaveMode.OVERWRITE:
            for info in self._store.infos([f"{self._folder}/{name}" for name in renamed.values()]):
                if info.is_file:
                    raise ValueError(
                        f"{self._folder} already has a file {info.base_name}: use write_uuid in the names, "
                        'or give mode="overwrite"'
                    )
        return renamed

    def on_write_failed(self, error: BaseException) -> None:
        with contextlib.suppress(OSError):  # The error of the write itself is the one to report.
            if self._is_local:
                self._store.delete_folder(self._target)
            else:
                self._delete(self._is_own)

    def _is_own(self, path: str) -> bool:
        return posixpath.basename(path).startswith(self._id)

    def _delete(self, is_unwanted: Callable[[str], bool]) -> None:
        """Deletes the files in the folder whose paths meet a condition."""
        if self._is_local:
            # Unlike Arrow's listing, os.walk does not follow links.
            for folder, folders, names in os.walk(self._folder, topdown=False):
                for path in filter(is_unwanted, (os.path.join(folder, name) for name in names + folders)):
                    if os.path.islink(path) or not os.path.isdir(path):
                        os.unlink(path)
                    elif not os.listdir(path):
                        os.rmdir(path)
            return
        at_once(
            self._store.delete_file,
            [file.path for file in files_below(self._store, self._folder) if is_unwanted(file.path)],
        )
