"""Datasets that are read when they run: from files, databases and ranges of numbers.

The readers of files take a file, a folder, a local pattern such as ``logs/*.csv``, a URI that Arrow knows, or a list of those.
"""

from __future__ import annotations

import builtins
import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from itertools import pairwise
from typing import TYPE_CHECKING, Unpack

from mobula.data._arguments import check_count, check_known, column_names
from mobula.data._blocks import formats, tables
from mobula.data._blocks.tables import Block
from mobula.data._dataset import Dataset
from mobula.data._engine.compute import Compute, ComputeOptions
from mobula.data._engine.parts import Work
from mobula.data._engine.source import Read, Source
from mobula.data._io import binary, json, text
from mobula.data._io.csv import CsvFormat
from mobula.data._io.files import FileOptions, Files, FileSource, ReadOptions
from mobula.data._io.parquet import ParquetSource
from mobula.data._io.paths import Paths
from mobula.data._io.sql import Connection, SQLDatasource
from mobula.data._lazy import np, pa
from mobula.data.datasource import Datasource

if TYPE_CHECKING:
    import pyarrow.compute
    import pyarrow.csv
    import pyarrow.json


def block_count(override_num_blocks: int | None, parallelism: int = -1) -> int | None:
    """Returns the number of blocks that a program asks for, by either name."""
    count = parallelism if override_num_blocks is None else override_num_blocks
    if count == -1:
        return None
    check_count("override_num_blocks", count)
    return count


def _read(source: Source, options: ReadOptions, known: type = FileOptions) -> Dataset:
    check_known(source.name, options, known.__annotations__)
    compute = Compute.of(source.name, {name: value for name, value in options.items() if name in ComputeOptions.__annotations__})
    return Dataset(Read(source, compute, block_count(options.get("override_num_blocks"), options.get("parallelism", -1))))


def read_parquet(
    paths: Paths,
    *,
    columns: Sequence[str] | None = None,
    filter: pyarrow.compute.Expression | None = None,
    schema: pa.Schema | None = None,
    **options: Unpack[FileOptions],
) -> Dataset:
    """Reads Parquet: these ``columns`` of the rows for which ``filter`` holds. Without a ``schema``, it has the columns of all files."""
    if options.get("arrow_open_stream_args"):
        raise TypeError("read_parquet has no option 'arrow_open_stream_args'")
    files = Files(paths, options, ["parquet", "parq", "pq"], hive=True)
    return _read(ParquetSource(files, None if columns is None else column_names("columns", columns), filter, schema), options)


def read_csv(
    paths: Paths,
    *,
    delimiter: str | None = None,
    encoding: str | None = None,
    read_options: pyarrow.csv.ReadOptions | None = None,
    parse_options: pyarrow.csv.ParseOptions | None = None,
    convert_options: pyarrow.csv.ConvertOptions | None = None,
    **options: Unpack[FileOptions],
) -> Dataset:
    """Reads CSV. The delimiter, titles above the header and decimal commas are recognised, unless the options of Arrow say how it is."""
    if delimiter is not None and (len(delimiter) != 1 or not delimiter.isascii()):
        raise ValueError(f"delimiter must be one character of ASCII, not {delimiter!r}")
    decode = CsvFormat(read_options, parse_options, convert_options, delimiter, encoding)
    return _read(FileSource("ReadCSV", Files(paths, options, hive=True), decode), options)


def read_json(
    paths: Paths,
    *,
    lines: bool = False,
    encoding: str | None = None,
    parse_options: pyarrow.json.ParseOptions | None = None,
    **options: Unpack[FileOptions],
) -> Dataset:
    """Reads JSON objects as rows: one on each line, which ``lines`` promises, or one after another, or in an array."""
    files = Files(paths, options, ["json", "jsonl", "ndjson"], hive=True)
    return _read(FileSource("ReadJSON", files, partial(json.read_json, encoding, lines, parse_options)), options)


def read_text(paths: Paths, *, encoding: str | None = None, drop_empty_lines: bool = True, **options: Unpack[FileOptions]) -> Dataset:
    """Reads lines into the column "text"."""
    return _read(FileSource("ReadText", Files(paths, options), partial(text.read_lines, encoding, drop_empty_lines)), options)


def read_images(paths: Paths, *, size: tuple[int, int] | None = None, mode: str | None = None, **options: Unpack[FileOptions]) -> Dataset:
    """Reads images into the column "image", resized to ``size`` (height, width) and converted to a ``mode`` of Pillow, such as "RGB"."""
    if size is not None and (not isinstance(size, Sequence) or len(size) != 2 or min(size) < 1):
        raise ValueError(f"size must be a height and a width, not {size!r}")
    files = Files(paths, options, ["png", "jpg", "jpeg", "tif", "tiff", "bmp", "gif", "webp"])
    return _read(FileSource("ReadImage", files, partial(binary.read_image, size, mode), rows_per_file=1, growth=10), options)


def read_binary_files(paths: Paths, **options: Unpack[FileOptions]) -> Dataset:
    """Reads each file as one row, into the column "bytes"."""
    return _read(FileSource("ReadBinary", Files(paths, options), binary.read_bytes, rows_per_file=1), options)


def read_numpy(paths: Paths, *, allow_pickle: bool = False, **options: Unpack[FileOptions]) -> Dataset:
    """Reads .npy files into the column "data". ``allow_pickle`` is for arrays of objects, and lets a file run code."""
    return _read(FileSource("ReadNumpy", Files(paths, options, ["npy"]), partial(binary.read_array, allow_pickle)), options)


def read_sql(
    sql: str,
    connection_factory: Callable[[], Connection],
    *,
    sql_params: Sequence[object] | Mapping[str, object] | None = None,
    **options: Unpack[ReadOptions],
) -> Dataset:
    """Reads the rows of a query, over a connection of Python's DB-API that a worker makes."""
    return read_datasource(SQLDatasource(sql, connection_factory, sql_params), **options)


def read_datasource(datasource: Datasource, **options: Unpack[ReadOptions]) -> Dataset:
    """Reads a source of the program's own."""
    return _read(_OwnSource(datasource), options, ReadOptions)


class _OwnSource(Source):
    def __init__(self, datasource: Datasource) -> None:
        self.name, self._datasource = f"Read{datasource.get_name()}", datasource

    def pieces(self, tasks: int, block_bytes: int) -> list[tuple[Work, int]]:
        return [(Work(task, task.metadata.num_rows), task.metadata.size_bytes or block_bytes) for task in self._datasource.get_read_tasks(tasks)]


def range(n: int, **options: Unpack[ReadOptions]) -> Dataset:
    """Returns the numbers from 0 to n - 1 in the column "id"."""
    return _read(_Range(n, "id", ()), options, ReadOptions)


def range_tensor(n: int, *, shape: tuple[int, ...] = (1,), **options: Unpack[ReadOptions]) -> Dataset:
    """Returns n tensors in the column "data", each filled with its number."""
    return _read(_Range(n, "data", tuple(shape)), options, ReadOptions)


class _Range(Source):
    name = "ReadRange"
    _PIECES_MAX = 10_000

    def __init__(self, count: int, column: str, shape: tuple[int, ...]) -> None:
        check_count("n", count, 0)
        self._count, self._column, self._shape = int(count), column, shape

    def _block(self, start: int, stop: int) -> Block:
        numbers = np.arange(start, stop).reshape(-1, *[1] * len(self._shape))
        return formats.from_batch({self._column: np.broadcast_to(numbers, (stop - start, *self._shape))})

    def _blocks(self, start: int, stop: int, step: int) -> Iterator[Block]:
        for at in builtins.range(start, stop, step):
            yield self._block(at, min(at + step, stop))

    def pieces(self, tasks: int, block_bytes: int) -> list[tuple[Work, int]]:
        row_bytes = 8 * max(1, math.prod(self._shape))
        step = max(1, block_bytes // row_bytes)
        bounds = tables.even_bounds(self._count, max(tasks, min(self._PIECES_MAX, math.ceil(self._count / step))))
        return [(Work(partial(self._blocks, a, b, step), b - a), (b - a) * row_bytes) for a, b in pairwise(bounds) if b > a]

    def rows(self) -> int:
        return self._count

    def schema(self) -> pa.Schema:
        return self._block(0, 0).schema
