"""The footers of Parquet files, and the schema that they give."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, NamedTuple, TypeVar

from mobula._library_api.storage import at_once, evenly
from mobula.data import _variables
from mobula.data._blocks import columns, unify
from mobula.data._blocks.tables import Block
from mobula.data._io.files import Files, reading, with_constants
from mobula.data._io.paths import File
from mobula.data._lazy import pa

_T = TypeVar("_T")

_SIZE_NEEDS_A_REQUEST = ("abfs", "gcs", "s3")
"""These file systems of Arrow ask for the size of a file when they open it."""
_WAIT_MAX_S = 0.05
_SAMPLED_ABOVE = 256
_SAMPLE_FILES = 32
"""With more than `_SAMPLED_ABOVE` remote files, only `_SAMPLE_FILES` footers are read before the rows.

One round trip fetches that sample.
"""


class Group(NamedTuple):
    """A row group. ``size`` estimates the bytes of all its columns in memory."""

    number: int
    rows: int
    size: int

    @classmethod
    def of(cls, metadata: Any, number: int) -> Group:
        """Describes a row group of a FileMetaData."""
        group = metadata.row_group(number)
        # The footer has the size of the encoded values, which is almost zero if the values repeat.
        return cls(number, group.num_rows, max(group.total_byte_size, 8 * group.num_rows * group.num_columns))


class Footer(NamedTuple):
    """The schema of a file, its row groups, and an estimate of the bytes of each column in the first group."""

    schema: pa.Schema
    groups: list[Group]
    column_bytes: dict[str, int]

    @classmethod
    def of(cls, schema: pa.Schema, metadata: Any) -> Footer:
        """Builds a footer from the result of `read_metadata`."""
        groups = [Group.of(metadata, number) for number in range(metadata.num_row_groups)]
        column_bytes = dict.fromkeys(schema.names, 0)
        for chunk in map(metadata.row_group(0).column, range(metadata.num_columns)) if groups else ():
            name = chunk.path_in_schema
            while name not in column_bytes and "." in name:
                name = name.rpartition(".")[0]
            column_bytes[name] = column_bytes.get(name, 0) + max(chunk.total_uncompressed_size, 8 * chunk.num_values)
        return cls(schema, groups, column_bytes)

    def share(self, names: Iterable[str]) -> float:
        """Estimates the fraction of the file's bytes in some columns. A missing column counts as 8 bytes per row."""
        wanted = set(names)
        total = sum(self.column_bytes.values())
        if not total or wanted.issuperset(self.schema.names):
            return 1.0
        return min(1.0, sum(self.column_bytes.get(name, 8 * self.groups[0].rows) for name in wanted) / total)


def read_metadata(file: File, int96_unit: str | None = None) -> tuple[pa.Schema, Any]:
    """Returns the schema of a file, and its FileMetaData."""
    import pyarrow.parquet as pq

    def attempt() -> tuple[pa.Schema, Any]:
        if file.store.filesystem.type_name in _SIZE_NEEDS_A_REQUEST:
            from pyarrow.dataset import ParquetFileFormat

            # Only a fragment accepts the size that the listing has returned. The schema must come from the reader that
            # reads the rows.
            metadata = ParquetFileFormat().make_fragment(file.path, file.store.filesystem, file_size=file.size).metadata
            reader = pq.ParquetFile(pa.BufferReader(b""), metadata=metadata, coerce_int96_timestamp_unit=int96_unit)
            return reader.schema_arrow, metadata
        with file.store.open_once(file.path_here(), seekable=True) as stream:
            reader = pq.ParquetFile(stream, coerce_int96_timestamp_unit=int96_unit)
            return reader.schema_arrow, reader.metadata

    with reading(file.path):
        return file.store.retry(attempt, file.path)


def for_each(function: Callable[[File], _T], files: Sequence[File]) -> list[_T]:
    """Calls a function that reads a footer for each file, and returns the results.

    Local files are read in this thread at first, because more threads would only contend for the interpreter. If the
    reads make this thread wait, as on a network file system, the remaining files are read in threads.
    """
    results: list[_T] = []
    if all(file.store.is_local for file in files):
        idle_at_first = time.monotonic() - time.thread_time()
        while len(results) < len(files) and time.monotonic() - time.thread_time() - idle_at_first < _WAIT_MAX_S:
            results.append(function(files[len(results)]))
    return results + at_once(function, files[len(results) :])


class Footers:
    """The footers of a source's files, each read once. ``given`` replaces the schema of every file.

    Attributes:
        sample: the files whose footers represent all files. It is empty unless there are many remote files and the
            sampled files all have the same schema.
        int96_unit: the unit in which times of the type INT96 are read.
        loads_pickles: whether the columns that Ray has pickled are Python objects instead of bytes.
        schema: the columns of all files. Until ``is_complete``, they are those of the sample and of the paths.
    """

    def __init__(self, files: Files, given: pa.Schema | None, int96_unit: str | None) -> None:
        self._files = files
        self.int96_unit = int96_unit
        self.loads_pickles = _variables.loads_pickles()
        self.given = given
        self.is_complete = False
        self._known: dict[str, Footer] = {}
        self.sample = (
            evenly(files.found, _SAMPLE_FILES)
            if sum(not file.store.is_local for file in files.found) > _SAMPLED_ABOVE
            else []
        )
        schemas = [given or footer.schema for footer in self.of(self.sample)]
        if schemas and all(schema == schemas[0] for schema in schemas):
            self.schema = self._common_schema([schemas[0]] * len(files.found))
        else:
            self.sample = []
            self.complete()

    def of(self, files: Sequence[File]) -> list[Footer]:
        """Returns the footers of some files."""
        missing = {file.path: file for file in files if file.path not in self._known}
        self._known.update(zip(missing, for_each(self._read, list(missing.values())), strict=True))
        return [self._known[file.path] for file in files]

    def _read(self, file: File) -> Footer:
        schema, metadata = read_metadata(file, self.int96_unit)
        return Footer.of(with_object_types(schema) if self.loads_pickles else schema, metadata)

    def complete(self) -> None:
        """Reads all footers. Raises ValueError, which names a file, if the types of a column conflict."""
        if not self.is_complete:
            self.schema = self._common_schema([self.given or footer.schema for footer in self.of(self._files.found)])
            self.is_complete = True

    def _common_schema(self, schemas: Sequence[pa.Schema]) -> pa.Schema:
        found: dict[str, list[tuple[File, pa.DataType]]] = {}
        previous = None
        types = {}
        for file, schema in zip(self._files.found, schemas, strict=True):
            constants = self._files.constants(file)
            shape = schema, [(name, type(value)) for name, value in constants.items()]
            if previous is None or shape[1] != previous[1] or not schema.equals(previous[0], check_metadata=True):
                previous = shape
                types = _types(schema, constants)
            for name, kind in types.items():
                found.setdefault(name, []).append((file, kind))
        return pa.schema({name: _column_type(name, kinds) for name, kinds in found.items()})


def widened(
    sampled: pa.Schema, sample: Iterable[File], file: File, schema: pa.Schema, constants: Mapping[str, object]
) -> pa.Schema:
    """Returns the schema for a sample and one more file.

    Raises ValueError, which names that file, if the types of a column conflict.
    """
    types = dict(zip(sampled.names, sampled.types, strict=True))
    for name, kind in _types(schema, constants).items():
        if types.setdefault(name, kind) != kind:
            types[name] = _column_type(name, [*((each, types[name]) for each in sample), (file, kind)])
    return pa.schema(types)


def with_tensors(block: Block) -> Block:
    """Restores the shape of tensors that Ray wrote, which Arrow reads as flat lists."""
    for at, field in enumerate(block.schema):
        metadata = field.metadata or {}
        shape = metadata.get(b"ARROW:extension:metadata", b"")
        if metadata.get(b"ARROW:extension:name", b"").startswith(b"ray.data.arrow_tensor") and shape.startswith(b"["):
            kind = pa.fixed_shape_tensor(field.type.value_type, json.loads(shape))
            block = block.set_column(
                at, field.name, kind.wrap_array(columns.whole(block.column(at)).cast(kind.storage_type))
            )
    return block


def with_object_types(schema: pa.Schema) -> pa.Schema:
    """Returns a schema in which the columns that Ray has pickled are Python objects. Reading them can run any code."""
    return pa.schema(
        pa.field(field.name, columns.pickled([]).type)
        if (field.metadata or {}).get(b"ARROW:extension:name") == b"ray.data.arrow_pickled_object"
        else field
        for field in schema
    )


def _types(schema: pa.Schema, constants: Mapping[str, object]) -> dict[str, pa.DataType]:
    """Returns the types of the columns that a file and its path give."""
    return {
        field.name: field.type
        for field in with_constants(with_tensors(pa.Table.from_batches([], schema)), constants).schema
    }


def _column_type(name: str, kinds: Sequence[tuple[File, pa.DataType]]) -> pa.DataType:
    try:
        return _common_type(name, kinds)
    except ValueError:  # The writer only guessed the type of a column without values.
        counts = at_once(lambda each: _has_values(each[0], name), kinds)
        return _common_type(
            name, [each for each, does_count in zip(kinds, counts, strict=True) if does_count] or kinds[:1]
        )


def _has_values(file: File, name: str) -> bool:
    """Reports whether a column of a file may have a value, by the statistics in its footer."""
    _, footer = read_metadata(file)
    leaves = [at for at in range(footer.num_columns) if footer.schema.column(at).path == name]
    chunks = [footer.row_group(group).column(at) for group in range(footer.num_row_groups) for at in leaves]
    return not leaves or any(
        chunk.num_values and (not chunk.is_stats_set or chunk.statistics.null_count != chunk.num_values)
        for chunk in chunks
    )


def _common_type(name: str, kinds: Sequence[tuple[File, pa.DataType]]) -> pa.DataType:
    """Returns the common type of a column across files. Raises ValueError, which names a file, if there is none."""
    known = pa.schema([])
    for file, kind in kinds:
        if known.types != [kind]:
            try:
                known = unify.common_schema([known, pa.schema({name: kind})])
            except ValueError:
                raise ValueError(
                    f"column {name!r} is {kind} in {file.path}, but {known.types[0]} in the files before it: "
                    "give a schema"
                ) from None
    return known.types[0]
