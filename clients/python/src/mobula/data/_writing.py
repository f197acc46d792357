"""The methods of a dataset that run its plan and write the rows."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING, Any, Literal, TypeVar, Unpack

from mobula.data._arguments import check_count, check_known, column_names
from mobula.data._blocks import columns, formats
from mobula.data._blocks.tables import Block
from mobula.data._engine.compute import Compute, ComputeOptions
from mobula.data._engine.plan import RESIZE, then
from mobula.data._engine.task import Step, TaskContext
from mobula.data._io import encoders
from mobula.data._io.paths import Path
from mobula.data._io.sink import FileSink, WriteOptions
from mobula.data._io.sql import Connection, SQLDatasink
from mobula.data._results import Results
from mobula.data.datasource import Datasink, WriteResult

if TYPE_CHECKING:
    from pyarrow import csv

T = TypeVar("T")


class Writing(Results):
    """A plan whose rows can be written. Files go into a folder, one for each task: after ``repartition(1)`` there is one."""

    def write_datasink(self, datasink: Datasink[T], **options: Unpack[ComputeOptions]) -> None:
        """Writes to a sink of the program's own."""
        name = f"Write{datasink.get_name()}"
        compute = Compute.of(name, options)
        step = Step(name, partial(_write, datasink), datasink.min_rows_per_write or 0, light=type(datasink) is FileSink)
        if isinstance(datasink, FileSink) and not datasink.begin():
            return
        datasink.on_write_start()
        try:
            tasks = [row["task"] for row in formats.to_rows(self._collect(then(self._plan, [step], compute)))]
        except BaseException as error:
            datasink.on_write_failed(error)
            raise
        returns = [value for task in tasks for value in task.write_returns]
        datasink.on_write_complete(WriteResult(sum(task.num_rows for task in tasks), sum(task.size_bytes for task in tasks), returns))

    def _write_files(self, path: Path, extension: str, encoder: encoders.Encoder, options: WriteOptions, partition_by: Sequence[str] = ()) -> None:
        check_known(f"the writer of {extension} files", options, WriteOptions.__annotations__)
        compute: dict[str, Any] = {name: value for name, value in options.items() if name in ComputeOptions.__annotations__}
        self.write_datasink(FileSink(path, extension, encoder, options, partition_by), **compute)

    def write_parquet(
        self,
        path: Path,
        *,
        partition_cols: Sequence[str] | None = None,
        compression: str | None = "snappy",
        compression_level: int | None = None,
        row_group_size: int | None = None,
        arrow_parquet_args_fn: Callable[[], Mapping[str, object]] = dict,
        **options: Unpack[WriteOptions],
    ) -> None:
        """Writes Parquet; with ``partition_cols``, into folders such as ``year=2024``. The function gives more options of Arrow's ParquetWriter."""
        check_count("row_group_size", row_group_size)
        arrow = {"compression": compression, "compression_level": compression_level, "row_group_size": row_group_size, **arrow_parquet_args_fn()}
        self._write_files(path, "parquet", partial(encoders.parquet, arrow), options, column_names("partition_cols", partition_cols or ()))

    def write_csv(
        self,
        path: Path,
        *,
        write_options: csv.WriteOptions | None = None,
        arrow_csv_args_fn: Callable[[], Mapping[str, object]] = dict,
        **options: Unpack[WriteOptions],
    ) -> None:
        """Writes CSV in UTF-8, each file with a header. The function is another way to give ``write_options``."""
        arrow = {"write_options": write_options, **arrow_csv_args_fn()}
        check_known("write_csv", arrow, ["write_options"])
        given = arrow["write_options"]  # which cannot be pickled
        fields = {name: getattr(given, name) for name in dir(given) if not name.startswith("_") and name != "validate"}
        self._write_files(path, "csv", partial(encoders.csv, fields), options)

    def write_json(
        self, path: Path, *, force_ascii: bool = True, orient: Literal["records"] = "records", lines: bool = True, **options: Unpack[WriteOptions]
    ) -> None:
        """Writes one JSON object on each line. Without ``force_ascii``, other characters are written in UTF-8 and not as escapes."""
        if orient != "records" or not lines:
            raise ValueError("write_json writes one object on each line; to_pandas().to_json() has other forms")
        self._write_files(path, "json", partial(encoders.json, force_ascii), options)

    def write_numpy(self, path: Path, *, column: str, **options: Unpack[WriteOptions]) -> None:
        """Writes a column as .npy files."""
        self._write_files(path, "npy", partial(encoders.numpy, column), options)

    def write_images(self, path: Path, column: str, file_format: str = "png", **options: Unpack[WriteOptions]) -> None:
        """Writes each value of a column as an image."""
        self._write_files(path, file_format, partial(encoders.image, column, file_format), {**options, "max_rows_per_file": 1})

    def write_sql(self, sql: str, connection_factory: Callable[[], Connection], **options: Unpack[ComputeOptions]) -> None:
        """Executes a statement such as ``INSERT INTO t VALUES (?, ?)`` with the values of each row."""
        self.write_datasink(SQLDatasink(sql, connection_factory), **options)


def _write(sink: Datasink[T], blocks: Iterable[Block], context: TaskContext) -> Iterator[Block]:
    """Yields one row with the task's WriteResult, if it had anything to write."""
    rows = size = 0

    def counted(block: Block) -> Block:
        nonlocal rows, size
        rows, size = rows + len(block), size + block.nbytes
        return block

    filled = map(counted, filter(len, RESIZE.apply(blocks, context)))
    if (first := next(filled, None)) is not None:
        returned = sink.write(chain([first], filled), context)
        yield formats.from_batch({"task": columns.pickled([WriteResult(rows, size, [returned])])})
