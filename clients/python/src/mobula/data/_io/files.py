"""Code that the readers of all formats share."""

from __future__ import annotations

import copy
import logging
import os
import random
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, Literal, TypeAlias

from mobula._library_api.ray_options import ray_keywords, refuse_attributes
from mobula._library_api.storage import redact
from mobula.data._blocks import tables
from mobula.data._blocks.tables import Block
from mobula.data._engine.bad_rows import one_row
from mobula.data._engine.compute import ComputeOptions
from mobula.data._engine.conditions import Condition, comparisons
from mobula.data._engine.parts import Work
from mobula.data._engine.source import Definition, Source
from mobula.data._io.paths import (
    COMPRESSIONS,
    File,
    Partitioning,
    Path,
    Paths,
    Places,
    check_shared,
    find,
    has_extension,
)
from mobula.data._io.placement import is_node_local
from mobula.data._io.skipping import path_may_match
from mobula.data._lazy import pa
from mobula.data._progress.tracker import Total
from mobula.data.context import DataContext

if TYPE_CHECKING:
    from pyarrow.fs import FileSystem

logger = logging.getLogger("mobula.data")


@dataclass(frozen=True, slots=True)
class Opener:
    """Each call opens the file at its beginning, and returns a decompressed stream."""

    file: File
    stream_args: Mapping[str, Any]

    def __call__(self) -> pa.NativeFile:
        compression = next(
            (name for name, ending in COMPRESSIONS.items() if self.file.path.lower().endswith(ending)), None
        )
        return self.file.store.open(self.file.path_here(), **{"compression": compression, **self.stream_args})


Decoder: TypeAlias = Callable[[Opener], Iterable[Block]]


@refuse_attributes("get_seed small_chunks_shuffle")
@ray_keywords(refused={"small_chunks_shuffle": False})
@dataclass(frozen=True, slots=True)
class FileShuffleConfig:
    """Shuffles the order of the files. A seed makes the order reproducible.

    With ``reseed_after_execution``, each run of the dataset gets another order. Otherwise all runs with a seed get the
    same order.
    """

    seed: int | None = None
    reseed_after_execution: bool = True


class ReadOptions(ComputeOptions, total=False):
    """The options of all readers. All keys of `ComputeOptions` are accepted too.

    Attributes:
        override_num_blocks: the number of blocks, unless they would be large. By default, Mobula chooses it.
        parallelism: another name for ``override_num_blocks``.
    """

    override_num_blocks: int | None
    parallelism: int


class FileOptions(ReadOptions, total=False):
    """The options of all readers of files. All keys of `ReadOptions` are accepted too.

    Attributes:
        filesystem: a file system of Arrow or fsspec. By default, the path or the URI determines it.
        file_extensions: only files with these endings are read, and None reads all files. By default, the readers of
            Parquet, JSON, images and NumPy take the format's usual endings from a folder.
        ignore_missing_paths: True skips paths that do not exist. By default they are an error.
        include_paths: True adds the column "path", with the file of each row. The default is False.
        partitioning: a `Partitioning` that says which columns the folders give, or None. By default, the readers of
            Parquet, CSV and JSON turn folders such as ``year=2024`` into columns of text.
        partition_filter: a function that takes the list of all paths, and returns those to read.
        shuffle: "files" or a `FileShuffleConfig` reads the files in random order. By default they are not shuffled.
        arrow_open_stream_args: arguments of Arrow's ``open_input_stream``, such as a "compression" that a file's name
            does not show. `read_parquet` refuses them.
    """

    filesystem: FileSystem | None
    file_extensions: Sequence[str] | None
    ignore_missing_paths: bool
    include_paths: bool
    partitioning: Partitioning | None
    partition_filter: Callable[[list[str]], list[str]] | None
    shuffle: Literal["files"] | FileShuffleConfig | None
    arrow_open_stream_args: Mapping[str, object] | None


@contextmanager
def reading(path: str) -> Iterator[None]:
    """Adds the path of the file to errors that occur while it is read."""
    try:
        yield
    except (FileNotFoundError, PermissionError, MemoryError):
        raise
    except (ValueError, OSError, EOFError, pa.ArrowException) as error:
        raise (OSError if isinstance(error, OSError) else ValueError)(
            "\n".join([f"cannot read {path}: {error}", *getattr(error, "__notes__", ())])
        ) from None


def _several(paths: Paths) -> Sequence[Path]:
    return [paths] if isinstance(paths, str | os.PathLike) else paths


def _warn_of_others(paths: Sequence[str], extensions: Sequence[str]) -> None:
    if paths:
        logger.warning(
            "%s%s not read, because only files that end in .%s are read from a folder. To read all files, give "
            "file_extensions=None. To leave them out without this warning, give file_extensions=%s",
            paths[0],
            f" and {len(paths) - 1} more are" if len(paths) > 1 else " is",
            ", .".join(extensions),
            list(extensions),
        )


class Files:
    """The files of a source, which are listed only once. ``extensions`` and ``hive`` are the format's defaults."""

    def __init__(
        self,
        paths: Paths,
        options: FileOptions,
        extensions: Sequence[str] | None = None,
        *,
        hive: bool = False,
        skipped: Paths = (),
    ) -> None:
        paths = paths if isinstance(paths, str | os.PathLike) else list(paths)
        extensions = options.get("file_extensions", extensions)
        extensions = [extensions] if isinstance(extensions, str) else extensions
        self.retried = tuple(DataContext.get_current().retried_io_errors)
        places = Places(options.get("filesystem"), self.retried)
        left_out = {places.resolve(path)[1] for path in _several(skipped)}
        kept = [place for place in map(places.resolve, _several(paths)) if place[1] not in left_out]
        others: list[File] = []
        self.found = [
            file
            for file in find(kept, extensions, options.get("ignore_missing_paths", False), others)
            if file.path not in left_out
        ]
        if extensions and "file_extensions" in options:
            self.found = [file for file in self.found if has_extension(file.path, extensions)]
        if choose := options.get("partition_filter"):
            chosen = set(choose([file.path for file in self.found]))
            self.found = [file for file in self.found if file.path in chosen]
        if not self.found:
            wanted = f" that end in {', '.join(extensions)} (file_extensions=None reads all)" if extensions else ""
            raise ValueError(f"there are no files to read in {redact(str(paths))}{wanted}")
        if extensions and "file_extensions" not in options:
            unread = {file.path for file in others if file.size} - left_out - {file.path for file in self.found}
            _warn_of_others(sorted(unread), extensions)
        check_shared(self.found)
        self._partitioning = options.get("partitioning", Partitioning() if hive else None)
        self._include_paths = options.get("include_paths", False)
        self.stream_args = options.get("arrow_open_stream_args") or {}
        shuffle = options.get("shuffle")
        if shuffle not in (None, "files") and not isinstance(shuffle, FileShuffleConfig):
            raise ValueError(f'shuffle must be "files", a FileShuffleConfig or None, not {shuffle!r}')
        self._shuffle = FileShuffleConfig() if isinstance(shuffle, str) else shuffle
        self._runs = 0
        self.is_node_local = is_node_local(paths)

    @property
    def order_varies(self) -> bool:
        """Whether each run reads the files in another order."""
        return self._shuffle is not None and (self._shuffle.seed is None or self._shuffle.reseed_after_execution)

    def seek(self, runs: int) -> None:
        """Continues the sequence of file orders as if ``runs`` runs had taken place."""
        self._runs = runs if self.order_varies else 0

    def in_order(self) -> list[File]:
        """Returns the files in the order of a new run."""
        if self._shuffle is None:
            return self.found
        self._runs += self._shuffle.reseed_after_execution
        seed = None if self._shuffle.seed is None else f"{self._shuffle.seed} {self._runs}"
        return random.Random(seed).sample(self.found, len(self.found))

    def constants(self, file: File) -> dict[str, object]:
        """Returns the columns that a file's path gives."""
        values = self._partitioning.parse(file.path) if self._partitioning else {}
        return {**values, "path": file.path} if self._include_paths else values

    def has_constant_for(self, condition: Condition) -> bool:
        """Reports whether the path of any file gives a column that a condition names."""
        names = {each.column for each in comparisons(condition)}
        return any(not names.isdisjoint(self.constants(file)) for file in self.found)

    def with_constant_fields(self, schema: pa.Schema) -> pa.Schema:
        """Returns a schema with the columns that the path of any file gives."""
        types = dict(zip(schema.names, schema.types, strict=True))
        for file in self.found:
            for name, value in self.constants(file).items():
                if name not in types or pa.types.is_null(types[name]):
                    types[name] = pa.repeat(value, 0).type
        return pa.schema({**types, "path": pa.string()} if self._include_paths else types)


def with_constants(block: Block, constants: Mapping[str, object]) -> Block:
    """Adds the columns that a path gives. A column in the file takes precedence over one from its folder."""
    for name, value in constants.items():
        if name == "path" or name not in block.column_names:
            block = tables.with_column(block, name, pa.repeat(value, len(block)))
    return block


class FileSource(Source):
    """Files that are each read from beginning to end.

    ``growth`` estimates how many bytes of blocks one byte of a file gives. ``column`` names the decoder's only column.
    If ``column`` is None, no file is skipped because of its path.
    """

    def __init__(
        self,
        name: str,
        files: Files,
        decode: Decoder,
        *,
        column: str | None = None,
        rows_per_file: int | None = None,
        growth: int = 1,
    ) -> None:
        self.name = name
        self._files = files
        self._decode = decode
        self._rows_per_file = rows_per_file
        self._growth = growth
        self._column = column
        self._kept: frozenset[str] | None = None  # The paths that a condition keeps, if there is a condition.
        self.varies = files.order_varies

    def pieces(self, tasks: int, block_bytes: int) -> list[tuple[Work, int]]:
        read = partial(_read, self._decode, self._files.stream_args, self._files.with_constant_fields(pa.schema([])))

        def work(file: File) -> Work:
            make = partial(read, file, self._files.constants(file))
            is_row = self._rows_per_file == 1
            return Work(partial(one_row, self.name, file.path, make) if is_row else make, self._rows_per_file)

        return [
            (work(f), f.size * self._growth)
            for f in self._files.in_order()
            if self._kept is None or f.path in self._kept
        ]

    def _chosen(self) -> list[File]:
        return [file for file in self._files.found if self._kept is None or file.path in self._kept]

    def filtered(self, condition: Condition) -> Source:
        if self._column is None or not self._files.has_constant_for(condition):
            return self
        fields = self._files.with_constant_fields(pa.schema([]))
        files = self._chosen()
        kept = [f for f in files if path_may_match(condition, fields, self._files.constants(f), [self._column])]
        filtered = copy.copy(self)
        # At least one file is kept, because later operators learn the columns only from its rows.
        filtered._kept = frozenset(file.path for file in kept or files[:1])
        return filtered

    def total(self) -> Total | None:
        return None if (rows := self.rows()) is None else Total(rows)

    def rows(self) -> int | None:
        return None if self._rows_per_file is None else self._rows_per_file * len(self._chosen())

    def definition(self) -> Definition:
        return Definition(self._files, self._decode)

    def paths(self) -> list[str]:
        return [file.path for file in self._files.found]


def _read(
    decode: Decoder, stream_args: Mapping[str, object], fields: pa.Schema, file: File, constants: Mapping[str, object]
) -> Iterator[Block]:
    # A column that only the folders of other files give is null.
    values = {
        field.name: pa.nulls(1, field.type)[0] if constants.get(field.name) is None else constants[field.name]
        for field in fields
    }
    with reading(file.path):
        for block in decode(Opener(file, stream_args)):
            yield with_constants(block, values)
