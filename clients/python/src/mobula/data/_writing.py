"""The methods of a dataset that run its plan and write the rows."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING, Any, Literal, TypeVar, Unpack

from mobula._library_api.ray_options import ray_keywords, refuse_attributes, unsupported
from mobula._library_api.signatures import read_signature
from mobula.data._arguments import check_count, check_known, column_names, refuse_hooks
from mobula.data._blocks import columns, formats
from mobula.data._blocks.schema import Schema
from mobula.data._blocks.tables import Block
from mobula.data._blocks.unify import BlockSchema
from mobula.data._engine.compute import Compute, ComputeOptions
from mobula.data._engine.plan import Node, then
from mobula.data._engine.task import RESIZE, TaskContext, WriteStep
from mobula.data._errored_rows import ErrorFolder
from mobula.data._io import encoders
from mobula.data._io.paths import Path
from mobula.data._io.placement import on_this_node
from mobula.data._io.sink import FileSink, SaveMode, WriteOptions, one_row_per_file
from mobula.data._io.sql import Connection, SQLDatasink
from mobula.data._io.table_formats.sink import TableSink
from mobula.data._io.write_nodes import OrderColumns, Rewrite, WriteAfterFirstBlock
from mobula.data._lazy import pa
from mobula.data._progress.meter import Intake
from mobula.data._provenance import Provenance, all_rows_failed
from mobula.data._results import Results
from mobula.data.datasource import Datasink, WriteResult

if TYPE_CHECKING:
    from pyarrow import csv

T = TypeVar("T")


class ParquetOptions(WriteOptions, total=False):
    """The options of `Dataset.write_parquet`: all keys of `WriteOptions`, and those of Arrow's ``ParquetWriter``.

    These are the common options of ``ParquetWriter``. Its other options are accepted too. All have Arrow's
    defaults, except ``use_dictionary``.

    Attributes:
        version: the version of the Parquet format, such as "2.6".
        use_dictionary: whether values are stored with a dictionary, or the columns for which they are. By default,
            all columns have one, except those of floats that hardly repeat.
        write_statistics: whether row groups have the statistics by which readers skip them, or the columns that have
            them.
        coerce_timestamps: the unit to which timestamps are converted, "ms" or "us".
        allow_truncated_timestamps: whether that conversion may lose precision instead of raising an error.
        use_deprecated_int96_timestamps: whether timestamps are stored as INT96, for old versions of Spark and Hive.
        data_page_size: the approximate size of a page, in bytes.
        write_page_index: whether the files have an index with the statistics of their pages.
    """

    version: str
    use_dictionary: bool | Sequence[str]
    write_statistics: bool | Sequence[str]
    coerce_timestamps: str | None
    allow_truncated_timestamps: bool
    use_deprecated_int96_timestamps: bool | None
    data_page_size: int | None
    write_page_index: bool


@refuse_attributes(
    "write_bigquery write_clickhouse write_kafka write_mongo write_orc write_snowflake write_tfrecords "
    "write_turbopuffer write_webdataset"
)
class Writing(Results):
    """The methods of a dataset that write its rows.

    Each task writes one file into the folder, so use ``repartition(1)`` for a single file.
    """

    def write_datasink(self, datasink: Datasink[T], **options: Unpack[ComputeOptions]) -> None:
        """Runs the plan, and gives its rows to a custom `Datasink`.

        Args:
            datasink: an instance of your subclass. Each task calls ``write`` on a copy of it.
            **options: the resources and the concurrency of the tasks. See `ComputeOptions`.

        Examples:
            >>> from mobula import data
            >>> class Counter(data.Datasink):
            ...     def write(self, blocks, ctx):
            ...         return sum(len(block) for block in blocks)
            ...
            ...     def on_write_complete(self, write_result):
            ...         print(sum(write_result.write_returns), "rows")
            >>> data.range(10).write_datasink(Counter())
            10 rows
        """
        self._write(self._plan, datasink, options)

    def _write(self, plan: Node, datasink: Datasink[T], options: Mapping[str, object]) -> None:
        name = f"Write{datasink.get_name()}"
        refuse_hooks(datasink, "min_bytes_per_write")
        placed = options if datasink.supports_distributed_writes else on_this_node(options)
        compute = Compute.of(name, placed, writes=True)
        self._check_error_folder(datasink)
        if self.context.checkpoint_config is not None:
            from mobula.data._resume.write import CheckpointedWrite

            CheckpointedWrite(self.context, plan, datasink, compute, self._running).run()
            return
        step = WriteStep(
            name,
            partial(_write, datasink),
            datasink.min_rows_per_write or 0,
            light=type(datasink) is FileSink,
            summarizes=True,
        )
        if isinstance(datasink, FileSink):
            datasink.set_retried_errors(self.context.retried_io_errors)
            if not datasink.begin():
                return
        if (
            type(datasink).on_write_start is not Datasink.on_write_start
            and read_signature(datasink.on_write_start).parameters
        ):
            plan = WriteAfterFirstBlock(plan, datasink.on_write_start, step, compute)
        else:
            datasink.on_write_start()
            plan = then(plan, [step], compute)
        try:
            rows = list(formats.to_rows(self._collect(plan)))
            tasks = [row["task"] for row in rows]
            overwrites = isinstance(datasink, FileSink | TableSink) and datasink._mode == SaveMode.OVERWRITE
            if overwrites and not tasks and Provenance.of(plan, self._stats).has_failures:
                raise all_rows_failed()
            if type(datasink) is FileSink and (
                work := datasink.rewrites([(row["task"].write_returns[0], row["schemas"]) for row in rows])
            ):
                self._collect(Rewrite(work, compute))
        except BaseException as error:
            datasink.on_write_failed(error)
            raise
        returns = [value for task in tasks for value in task.write_returns]
        datasink.on_write_complete(
            WriteResult(sum(task.num_rows for task in tasks), sum(task.size_bytes for task in tasks), returns)
        )

    def _check_error_folder(self, datasink: object) -> None:
        if isinstance(datasink, FileSink):
            ErrorFolder(self.context).check_outside(datasink._folder)

    def _write_files(
        self,
        path: Path,
        extension: str,
        encoder: encoders.Encoder,
        options: WriteOptions,
        *,
        partition_by: Sequence[str] = (),
        schema: pa.Schema | None = None,
        decoder: encoders.Decoder | None = None,
        plan: Node | None = None,
    ) -> None:
        check_known(f"the writer of {extension} files", options, WriteOptions.__annotations__)
        compute = {name: value for name, value in options.items() if name in ComputeOptions.__annotations__}
        self._write(
            plan or self._plan, FileSink(path, extension, encoder, options, partition_by, schema, decoder), compute
        )

    @ray_keywords(refused={"catalog": None, "min_bytes_per_file": None})
    def write_parquet(
        self,
        path: Path,
        *,
        partition_cols: Sequence[str] | None = None,
        schema: pa.Schema | None = None,
        compression: str | None = "snappy",
        compression_level: int | None = None,
        row_group_size: int | None = None,
        arrow_parquet_args_fn: Callable[[], Mapping[str, object]] | None = dict,
        **options: Unpack[ParquetOptions],
    ) -> None:
        """Runs the plan, and writes a folder with one Parquet file for each task.

        Args:
            path: the folder or its URI.
            partition_cols: columns whose values become folders such as ``year=2024``. By default there are none.
            schema: all files get exactly these columns and types. By default they get one schema that fits all rows.
            compression: the codec within the files, such as "zstd", or None. The default is "snappy".
            compression_level: the level of that codec. By default, Arrow chooses it.
            row_group_size: the greatest number of rows in a row group. By default, the blocks determine the groups.
            arrow_parquet_args_fn: a function that returns options of Arrow's ``ParquetWriter``. They replace those that
                are given as keywords.
            **options: the options of all writers of files, such as ``mode``, and those of ``ParquetWriter``, such as
                ``use_dictionary``. See `ParquetOptions`.

        Examples:
            >>> from mobula import data
            >>> sales = data.from_items([{"units": 3, "year": 2024}, {"units": 5, "year": 2025}])
            >>> sales.write_parquet("sales", partition_cols=["year"], mode="overwrite")
            >>> data.read_parquet("sales").take_all()
            [{'units': 3, 'year': '2024'}, {'units': 5, 'year': '2025'}]
        """
        arrow_names = encoders.parquet_option_names()
        own: Any = {name: value for name, value in options.items() if name not in arrow_names}
        arrow: dict[str, Any] = {
            "schema": schema,
            "compression": compression,
            "compression_level": compression_level,
            "row_group_size": row_group_size,
        }
        arrow |= {name: value for name, value in options.items() if name in arrow_names}
        arrow |= (arrow_parquet_args_fn or dict)()
        check_known("write_parquet", arrow, [*arrow_names, "schema", "row_group_size"])
        check_count("row_group_size", arrow["row_group_size"])
        given = arrow.pop("schema")
        given = given.base_schema if isinstance(given, Schema) else given
        if given is not None and not isinstance(given, pa.Schema):
            raise TypeError(f"schema must be a pyarrow.Schema, not {type(given).__name__}")
        if (own.get("arrow_open_stream_args") or {}).get("compression"):
            raise ValueError(
                "a Parquet file that is compressed as a whole cannot be read: "
                "give compression= instead of arrow_open_stream_args"
            )
        partition_by = column_names("partition_cols", partition_cols or ())
        self._write_files(
            path,
            "parquet",
            partial(encoders.parquet, arrow),
            own,
            partition_by=partition_by,
            schema=given,
            decoder=encoders.parquet_blocks,
        )

    def write_csv(
        self,
        path: Path,
        *,
        escape_formulas: bool = False,
        write_options: csv.WriteOptions | None = None,
        arrow_csv_args_fn: Callable[[], Mapping[str, object]] | None = dict,
        **options: Unpack[WriteOptions],
    ) -> None:
        """Runs the plan, and writes a folder with one CSV file for each task. Each file is in UTF-8, and has a header.

        Args:
            path: the folder or its URI.
            escape_formulas: with True, a text that begins with ``=``, ``+``, ``-`` or ``@`` gets an apostrophe before
                it, so that a spreadsheet does not run it. The default is False.
            write_options: Arrow's options, for example for another delimiter or for no header.
            arrow_csv_args_fn: another way to give those options: a function that returns a dict with the key
                "write_options".
            **options: the options of all writers of files, such as ``mode``. See `WriteOptions`.

        Examples:
            >>> from pathlib import Path
            >>> from mobula import data
            >>> data.range(2).repartition(1).write_csv("report")
            >>> [file.read_text().split() for file in Path("report").iterdir()]
            [['"id"', '0', '1']]
        """
        arrow = {"write_options": write_options, **(arrow_csv_args_fn or dict)()}
        check_known("write_csv", arrow, ["write_options"])
        given = arrow["write_options"]  # which cannot be pickled
        fields = {name: getattr(given, name) for name in dir(given) if not name.startswith("_") and name != "validate"}
        plan = (
            self._plan if fields.get("include_header", True) else OrderColumns(self._plan, "write_csv without a header")
        )
        self._write_files(path, "csv", partial(encoders.csv, fields, escape_formulas), options, plan=plan)

    @ray_keywords(refused={"date_format": "iso", "index": False})
    def write_json(
        self,
        path: Path,
        *,
        force_ascii: bool = True,
        orient: Literal["records"] = "records",
        lines: bool = True,
        pandas_json_args_fn: Callable[[], Mapping[str, Any]] | None = None,
        **options: Unpack[WriteOptions],
    ) -> None:
        """Runs the plan, and writes a folder with one file for each task. Each line of a file is a JSON object.

        Args:
            path: the folder or its URI.
            force_ascii: by default, characters outside ASCII are written as escapes. False writes them in UTF-8.
            orient: must be "records", which is the default.
            lines: must be True, which is the default.
            pandas_json_args_fn: another way to give these keywords: a function that returns them as a dict.
            **options: the options of all writers of files, such as ``mode``. See `WriteOptions`.

        Examples:
            >>> from mobula import data
            >>> data.from_items([{"name": "Ada", "tags": ["admin"]}]).write_json("users")
            >>> data.read_json("users").take_all()
            [{'name': 'Ada', 'tags': ['admin']}]
        """
        if pandas_json_args_fn is not None:
            given: dict[str, Any] = {
                "force_ascii": force_ascii,
                "orient": orient,
                "lines": lines,
                **options,
                **pandas_json_args_fn(),
            }
            self.write_json(path, **given)
            return
        if orient != "records" or not lines:
            advice = "write_json writes one object on each line, and to_pandas().to_json() has other forms"
            raise unsupported(f"write_json(orient={orient!r}, lines={lines})", advice)
        self._write_files(path, "json", partial(encoders.json, force_ascii), options)

    def write_numpy(self, path: Path, *, column: str, **options: Unpack[WriteOptions]) -> None:
        """Runs the plan, and writes one column into a folder of .npy files.

        Args:
            path: the folder or its URI.
            column: the column to write.
            **options: the options of all writers of files, such as ``mode``. See `WriteOptions`.

        Examples:
            >>> from mobula import data
            >>> data.range(2).write_numpy("arrays", column="id")
            >>> data.read_numpy("arrays").take_all()
            [{'data': 0}, {'data': 1}]
        """
        self._write_files(path, "npy", partial(encoders.numpy, column), options)

    def write_images(self, path: Path, column: str, file_format: str = "png", **options: Unpack[WriteOptions]) -> None:
        """Runs the plan, and writes each value of a column as an image file.

        Args:
            path: the folder or its URI.
            column: a column of arrays of pixels.
            file_format: a format that Pillow can write, such as "jpeg". The default is "png".
            **options: the options of all writers of files, such as ``mode``. See `WriteOptions`.

        Examples:
            >>> import numpy as np
            >>> from mobula import data
            >>> data.from_numpy(np.zeros((2, 8, 8, 3), np.uint8)).write_images("images", "data")
            >>> data.read_images("images").count()
            2
        """
        self._write_files(path, file_format, partial(encoders.image, column, file_format), one_row_per_file(options))

    def write_sql(
        self, sql: str, connection_factory: Callable[[], Connection], **options: Unpack[ComputeOptions]
    ) -> None:
        """Runs the plan, and executes an SQL statement with the values of each row. Each task is one transaction.

        Args:
            sql: a statement such as ``INSERT INTO t VALUES (?, ?)``, which gets the values in the order of `columns`.
                Placeholders that have the names of columns, such as ``:price`` or ``%(price)s``, get the values of
                those columns.
            connection_factory: a function without arguments that opens a DB-API connection. The tasks call it.
            **options: the resources and the concurrency of the tasks. See `ComputeOptions`.

        Examples:
            >>> import functools, os, sqlite3
            >>> from mobula import data
            >>> connect = functools.partial(sqlite3.connect, os.path.abspath("shop.db"))
            >>> _ = connect().execute("CREATE TABLE goods (name TEXT, price REAL)")
            >>> goods = data.from_items([{"name": "tea", "price": 3.5}])
            >>> goods.write_sql("INSERT INTO goods VALUES (:name, :price)", connect)
            >>> connect().execute("SELECT * FROM goods").fetchall()
            [('tea', 3.5)]
        """
        self._write(OrderColumns(self._plan, "write_sql"), SQLDatasink(sql, connection_factory), options)


def _write(sink: Datasink[T], blocks: Iterable[Block], context: TaskContext) -> Iterator[Block]:
    """Yields one row with the task's WriteResult and the schemas of its blocks, if it had anything to write."""
    rows = size = 0
    schemas: list[BlockSchema] = []

    def counted(block: Block) -> Block:
        nonlocal rows, size
        block = sink.storable(block) if type(sink) is FileSink else block
        rows = rows + len(block)
        size = size + block.nbytes
        if (schema := FileSink.describe(block)) not in schemas:
            schemas.append(schema)
        return block

    filled = map(counted, filter(len, Intake.regrouped(blocks, RESIZE.apply(blocks, context))))
    if (first := next(filled, None)) is not None:
        returned = sink.write(chain([first], filled), context)
        yield formats.from_batch(
            {"task": columns.pickled([WriteResult(rows, size, [returned])]), "schemas": columns.pickled([schemas])}
        )
