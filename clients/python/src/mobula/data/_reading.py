"""Datasets that are read when they run: from files, databases and ranges of numbers.

The readers of files take a file, a folder, a local pattern such as ``logs/*.csv``, a URI that Arrow knows, or a list of
those.
"""

from __future__ import annotations

import builtins
import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from itertools import pairwise
from typing import TYPE_CHECKING, Literal, Unpack

from mobula._library_api.ray_options import ray_keywords
from mobula._library_api.signatures import read_signature
from mobula.data._arguments import check_count, check_known, column_names, refuse_hooks
from mobula.data._blocks import formats, tables
from mobula.data._blocks.tables import Block
from mobula.data._dataset import Dataset
from mobula.data._engine.compute import Compute, ComputeOptions
from mobula.data._engine.parts import Work
from mobula.data._engine.source import Definition, Read, Source
from mobula.data._engine.task import Step
from mobula.data._io import binary, text
from mobula.data._io.csv import CsvFormat
from mobula.data._io.files import FileOptions, Files, FileSource, ReadOptions
from mobula.data._io.inference import InferredSource
from mobula.data._io.json import JsonFormat
from mobula.data._io.parquet import ParquetSource, tensors_from_bytes
from mobula.data._io.paths import Paths
from mobula.data._io.placement import on_this_node
from mobula.data._io.sql import Connection, SQLSource
from mobula.data._lazy import np, pa
from mobula.data._progress.tracker import Total
from mobula.data.context import DataContext
from mobula.data.datasource import Datasource

if TYPE_CHECKING:
    import pyarrow.compute
    import pyarrow.csv
    import pyarrow.json
    from numpy.typing import DTypeLike


def block_count(override_num_blocks: int | None, parallelism: int = -1) -> int | None:
    """Returns the number of blocks that a program asks for, by either name."""
    count = parallelism if override_num_blocks is None else override_num_blocks
    if count == -1:
        return None
    check_count("override_num_blocks", count)
    return count


def _read(source: Source, options: ReadOptions, known: type = ReadOptions, *, on_any_node: bool = True) -> Dataset:
    check_known(source.name, options, known.__annotations__)
    chosen = {name: value for name, value in options.items() if name in ComputeOptions.__annotations__}
    compute = Compute.of(source.name, chosen if on_any_node else on_this_node(chosen))
    return Dataset(
        Read(source, compute, block_count(options.get("override_num_blocks"), options.get("parallelism", -1)))
    )


def _read_files(source: Source, files: Files, options: FileOptions) -> Dataset:
    return _read(source, options, FileOptions, on_any_node=not files.is_node_local)


# The schemas of all files are always merged. The other hints tune Arrow's scanner.
@ray_keywords(
    hints="merge_schema batch_size batch_readahead fragment_readahead use_threads",
    refused={"catalog": None, "include_row_hash": False},
)
def read_parquet(
    paths: Paths,
    *,
    columns: Sequence[str] | None = None,
    filter: pyarrow.compute.Expression | None = None,
    schema: pa.Schema | None = None,
    skip_paths: Paths | None = None,
    tensor_column_schema: Mapping[str, tuple[DTypeLike, tuple[int, ...]]] | None = None,
    coerce_int96_timestamp_unit: Literal["s", "ms", "us", "ns"] | None = None,
    **options: Unpack[FileOptions],
) -> Dataset:
    """Reads Parquet files.

    Args:
        paths: a file, a folder, a local pattern, a URI, or a list of those.
        columns: the columns to read. The default is all columns.
        filter: a condition of ``pyarrow.compute`` that selects rows. `Dataset.filter` with an expression skips data in
            the same way.
        schema: the columns and their types. By default, the dataset has the columns of all files.
        skip_paths: files to leave out, which need not exist.
        tensor_column_schema: the NumPy type and the shape for each column that has the raw bytes of arrays.
        coerce_int96_timestamp_unit: the unit for the times that Spark and Hive store as INT96. The default is
            nanoseconds, which cover the years 1678 to 2261. For other years, such as in 9999-12-31, give "us".
        **options: the options of all readers of files, such as ``include_paths``. See `FileOptions`.

    Examples:
        >>> from mobula import data
        >>> data.from_items([{"item": "tea", "price": 3.5}]).write_parquet("goods")
        >>> data.read_parquet("goods", columns=["price"]).take_all()
        [{'price': 3.5}]
    """
    if (unit := coerce_int96_timestamp_unit) not in (None, "s", "ms", "us", "ns"):
        raise ValueError(f'coerce_int96_timestamp_unit must be "s", "ms", "us" or "ns", not {unit!r}')
    if options.get("arrow_open_stream_args"):
        check_known("read_parquet", options, options.keys() - {"arrow_open_stream_args"})
    files = Files(paths, options, ["parquet", "parq", "pq"], hive=True, skipped=skip_paths or ())
    dataset = _read_files(
        ParquetSource(files, None if columns is None else column_names("columns", columns), filter, schema, unit),
        files,
        options,
    )
    if not tensor_column_schema:
        return dataset
    tables.check_columns(dataset.columns() or (), tensor_column_schema)
    return dataset._apply(
        Step.each("ToTensors", partial(tensors_from_bytes, tensor_column_schema), keeps_rows=True), {}
    )


def read_csv(
    paths: Paths,
    *,
    delimiter: str | None = None,
    decimal_point: str | None = None,
    encoding: str | None = None,
    read_options: pyarrow.csv.ReadOptions | None = None,
    parse_options: pyarrow.csv.ParseOptions | None = None,
    convert_options: pyarrow.csv.ConvertOptions | None = None,
    infer_bytes: int | None = None,
    **options: Unpack[FileOptions],
) -> Dataset:
    r"""Reads CSV files.

    It detects the delimiter, title lines above the header and decimal commas, unless an option sets them. A comma in
    ``parse_options`` and a point in ``convert_options`` are Arrow's defaults, so they do not turn detection off. To do
    that, pass ``delimiter=","`` or ``decimal_point="."``.

    Args:
        paths: a file, a folder, a local pattern, a URI, or a list of those.
        delimiter: the character between cells. By default it is detected.
        decimal_point: the character before the fraction of a number. By default it is detected.
        encoding: the encoding of the files, such as "cp1252". By default, UTF-8 and UTF-16 are detected.
        read_options: Arrow's options, for example with the names of the columns.
        parse_options: Arrow's options, for example with the character for quotes.
        convert_options: Arrow's options, for example with the types of the columns.
        infer_bytes: by default, the first run reads all files once to infer the types that ``convert_options`` does not
            give. With a number, it reads only about that many bytes, and a later value that needs another type is an
            error.
        **options: the options of all readers of files, such as ``include_paths``. See `FileOptions`.

    Examples:
        >>> from pathlib import Path
        >>> from mobula import data
        >>> _ = Path("goods.csv").write_text("item;price\ntea;3,5\njam;4,25\n")
        >>> data.read_csv("goods.csv").take_all()
        [{'item': 'tea', 'price': 3.5}, {'item': 'jam', 'price': 4.25}]
    """
    check_count("infer_bytes", infer_bytes)
    for name, mark in ("delimiter", delimiter), ("decimal_point", decimal_point):
        if mark is not None and (len(mark) != 1 or not mark.isascii()):
            raise ValueError(f"{name} must be one ASCII character, not {mark!r}")
    file_format = CsvFormat(read_options, parse_options, convert_options, delimiter, encoding, decimal_point)
    files = Files(paths, options, hive=True)
    return _read_files(InferredSource("ReadCSV", files, file_format, infer_bytes), files, options)


def read_json(
    paths: Paths,
    *,
    lines: bool = False,
    encoding: str | None = None,
    read_options: pyarrow.json.ReadOptions | None = None,
    parse_options: pyarrow.json.ParseOptions | None = None,
    infer_bytes: int | None = None,
    **options: Unpack[FileOptions],
) -> Dataset:
    """Reads JSON objects as rows: one on each line, one after another, or in an array.

    Args:
        paths: a file, a folder, a local pattern, a URI, or a list of those.
        lines: has no effect, because the layout is detected.
        encoding: the encoding of the files, such as "cp1252". By default, UTF-8 and UTF-16 are detected.
        read_options: Arrow's options for reading.
        parse_options: Arrow's options for parsing, for example with an explicit schema.
        infer_bytes: by default, the first run reads all files once to infer the schema, unless ``parse_options`` gives
            all of it. With a number, it reads only about that many bytes, and a later value that needs another type is
            an error.
        **options: the options of all readers of files, such as ``include_paths``. See `FileOptions`.

    Examples:
        >>> from pathlib import Path
        >>> from mobula import data
        >>> _ = Path("users.json").write_text('[{"name": "Ada", "age": 36}, {"name": "Bo"}]')
        >>> data.read_json("users.json").take_all()
        [{'name': 'Ada', 'age': 36}, {'name': 'Bo', 'age': None}]
    """
    check_count("infer_bytes", infer_bytes)
    files = Files(paths, options, ["json", "jsonl", "ndjson"], hive=True)
    return _read_files(
        InferredSource("ReadJSON", files, JsonFormat(encoding, read_options, parse_options), infer_bytes),
        files,
        options,
    )


def read_text(
    paths: Paths, *, encoding: str | None = None, drop_empty_lines: bool = True, **options: Unpack[FileOptions]
) -> Dataset:
    r"""Reads each line of text files as one row, into the column "text".

    Args:
        paths: a file, a folder, a local pattern, a URI, or a list of those.
        encoding: the encoding of the files, such as "cp1252". By default, UTF-8 and UTF-16 are detected.
        drop_empty_lines: by default, empty lines are left out. False keeps them.
        **options: the options of all readers of files, such as ``include_paths``. See `FileOptions`.

    Examples:
        >>> from pathlib import Path
        >>> from mobula import data
        >>> _ = Path("poem.txt").write_text("first\n\nsecond\n")
        >>> data.read_text("poem.txt").take_all()
        [{'text': 'first'}, {'text': 'second'}]
    """
    files = Files(paths, options)
    return _read_files(
        FileSource("ReadText", files, partial(text.read_lines, encoding, drop_empty_lines), column="text"),
        files,
        options,
    )


@ray_keywords(refused={"arrow_open_file_args": {}})
def read_images(
    paths: Paths, *, size: tuple[int, int] | None = None, mode: str | None = None, **options: Unpack[FileOptions]
) -> Dataset:
    """Reads each image as one row, with an array of its pixels in the column "image".

    Args:
        paths: a file, a folder, a local pattern, a URI, or a list of those.
        size: the height and the width to which the images are resized. By default they keep their sizes.
        mode: a mode of Pillow to which the images are converted, such as "RGB".
        **options: the options of all readers of files, such as ``include_paths``. See `FileOptions`.

    Examples:
        >>> from PIL import Image
        >>> from mobula import data
        >>> Image.new("L", (64, 48)).save("photo.png")
        >>> data.read_images("photo.png", size=(24, 32), mode="RGB").take(1)[0]["image"].shape
        (24, 32, 3)
    """
    if size is not None and (not isinstance(size, Sequence) or len(size) != 2 or min(size) < 1):
        raise ValueError(f"size must be a height and a width, not {size!r}")
    files = Files(paths, options, ["png", "jpg", "jpeg", "tif", "tiff", "bmp", "gif", "webp"])
    return _read_files(
        FileSource(
            "ReadImage", files, partial(binary.read_image, size, mode), column="image", rows_per_file=1, growth=10
        ),
        files,
        options,
    )


def read_binary_files(paths: Paths, **options: Unpack[FileOptions]) -> Dataset:
    """Reads each file as one row, into the column "bytes".

    Args:
        paths: a file, a folder, a local pattern, a URI, or a list of those.
        **options: the options of all readers of files, such as ``include_paths``. See `FileOptions`.

    Examples:
        >>> from pathlib import Path
        >>> from mobula import data
        >>> _ = Path("message.bin").write_bytes(b"hello")
        >>> data.read_binary_files("message.bin").take_all()
        [{'bytes': b'hello'}]
    """
    files = Files(paths, options)
    return _read_files(
        FileSource("ReadBinary", files, binary.read_bytes, column="bytes", rows_per_file=1), files, options
    )


def read_numpy(paths: Paths, *, allow_pickle: bool = False, **options: Unpack[FileOptions]) -> Dataset:
    """Reads the arrays of .npy files, along their first axis, into the column "data".

    Args:
        paths: a file, a folder, a local pattern, a URI, or a list of those.
        allow_pickle: True is needed for arrays of objects, and allows a file to run arbitrary code. The default is
            False.
        **options: the options of all readers of files, such as ``include_paths``. See `FileOptions`.

    Examples:
        >>> import numpy as np
        >>> from mobula import data
        >>> np.save("points.npy", np.array([[1, 2], [3, 4]]))
        >>> data.read_numpy("points.npy").take_all()
        [{'data': array([1, 2])}, {'data': array([3, 4])}]
    """
    files = Files(paths, options, ["npy"])
    return _read_files(FileSource("ReadNumpy", files, partial(binary.read_array, allow_pickle)), files, options)


@ray_keywords(hints="shard_keys shard_hash_fn")  # They divide the same rows among tasks.
def read_sql(
    sql: str,
    connection_factory: Callable[[], Connection],
    *,
    sql_params: Sequence[object] | Mapping[str, object] | None = None,
    **options: Unpack[ReadOptions],
) -> Dataset:
    """Reads the rows of a query in one task.

    Args:
        sql: the query.
        connection_factory: a function without arguments that opens a DB-API connection. A worker calls it.
        sql_params: the values for the query's placeholders, as a sequence or a dict.
        **options: the number of blocks, and the resources of the tasks. See `ReadOptions`.

    Examples:
        >>> import sqlite3
        >>> from mobula import data
        >>> data.read_sql("SELECT ? + 1 AS answer", lambda: sqlite3.connect(":memory:"), sql_params=[41]).take_all()
        [{'answer': 42}]
    """
    return _read(SQLSource(sql, connection_factory, sql_params), options)


def read_datasource(datasource: Datasource, **options: Unpack[ReadOptions]) -> Dataset:
    """Reads a custom `Datasource`.

    Args:
        datasource: an instance of your subclass. Each run calls its ``get_read_tasks``.
        **options: the number of blocks, and the resources of the tasks. See `ReadOptions`.

    Examples:
        >>> from functools import partial
        >>> from mobula import data
        >>> from mobula.data.datasource import BlockMetadata
        >>> def fetch(page):
        ...     yield {"page": [page]}
        >>> class Pages(data.Datasource):
        ...     def get_read_tasks(self, parallelism):
        ...         return [data.ReadTask(partial(fetch, page), BlockMetadata()) for page in (1, 2)]
        >>> data.read_datasource(Pages()).take_all()
        [{'page': 1}, {'page': 2}]
    """
    if type(datasource).get_read_tasks is Datasource.get_read_tasks:
        refuse_hooks(datasource, "create_reader", "prepare_read")
    return _read(_OwnSource(datasource), options, on_any_node=datasource.supports_distributed_reads)


class _OwnSource(Source):
    repeatable = False

    def __init__(self, datasource: Datasource) -> None:
        self.name = f"Read{datasource.get_name()}"
        self._datasource = datasource
        self._files: Files | None = getattr(datasource, "_found_files", None)
        self.varies = self._files is not None and self._files.order_varies
        self.may_be_endless = self._files is None
        offered = {"per_task_row_limit": None, "data_context": DataContext.get_current().copy()}
        taken = read_signature(datasource.get_read_tasks)
        self._keywords = {name: value for name, value in offered.items() if name in taken.parameters}

    def definition(self) -> Definition | None:
        if self._files is None:
            return None
        state = {name: value for name, value in vars(self._datasource).items() if value is not self._files}
        return Definition(self._files, (type(self._datasource), state))

    def paths(self) -> list[str]:
        if self._files is not None:
            return [file.path for file in self._files.found]
        return [
            path
            for task in self._datasource.get_read_tasks(1, **self._keywords)
            for path in task.metadata.input_files or ()
        ]

    def pieces(self, tasks: int, block_bytes: int) -> list[tuple[Work, int]]:
        return [
            (Work(task, task.metadata.num_rows), task.metadata.size_bytes or block_bytes)
            for task in self._datasource.get_read_tasks(tasks, **self._keywords)
        ]


def range(n: int, **options: Unpack[ReadOptions]) -> Dataset:
    """Returns the numbers from 0 to n - 1 in the column "id".

    Args:
        n: the number of rows.
        **options: the number of blocks, and the resources of the tasks. See `ReadOptions`.

    Examples:
        >>> from mobula import data
        >>> data.range(3).take_all()
        [{'id': 0}, {'id': 1}, {'id': 2}]
    """
    return _read(_Range(n, "id", ()), options)


def range_tensor(n: int, *, shape: tuple[int, ...] = (1,), **options: Unpack[ReadOptions]) -> Dataset:
    """Returns n tensors in the column "data", each filled with its index.

    Args:
        n: the number of rows.
        shape: the shape of each tensor, by default ``(1,)``.
        **options: the number of blocks, and the resources of the tasks. See `ReadOptions`.

    Examples:
        >>> from mobula import data
        >>> data.range_tensor(2, shape=(3,)).take_all()
        [{'data': array([0, 0, 0])}, {'data': array([1, 1, 1])}]
    """
    return _read(_Range(n, "data", tuple(shape)), options)


class _Range(Source):
    name = "ReadRange"
    _PIECES_MAX = 10_000

    def __init__(self, count: int, column: str, shape: tuple[int, ...]) -> None:
        check_count("n", count, 0)
        self._count = int(count)
        self._column = column
        self._shape = shape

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
        return [
            (Work(partial(self._blocks, a, b, step), b - a), (b - a) * row_bytes) for a, b in pairwise(bounds) if b > a
        ]

    def definition(self) -> Definition:
        return Definition(None, (self._count, self._column, self._shape))

    def total(self) -> Total | None:
        return Total(self._count)

    def rows(self) -> int:
        return self._count

    def schema(self) -> pa.Schema:
        return self._block(0, 0).schema
