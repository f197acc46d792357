"""The Parquet files that tasks write for a Delta Lake table, with the values by which the log describes them.

deltalake's writer cannot write files without committing them, so tasks cannot use it. A test compares the two writers.
"""

from __future__ import annotations

import datetime
import json
import math
import uuid
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple
from urllib.parse import quote

from mobula.data._blocks import tables
from mobula.data._blocks.columns import Column
from mobula.data._blocks.keys import Groups
from mobula.data._blocks.tables import Block
from mobula.data._engine.task import TaskContext
from mobula.data._io.paths import NULL_FOLDER
from mobula.data._io.table_formats import schemas
from mobula.data._io.table_formats.delta_files import DeltaFolder
from mobula.data._lazy import pa, pc

_FILE_BYTES = 128 << 20
"""A task buffers about this many bytes of rows before it writes their files."""
_COLUMNS_WITH_STATISTICS = 32
_TEXT_BOUND_MAX = 64


class WrittenFile(NamedTuple):
    """A Parquet file, with its path within the table, and its partition values and statistics as the log has them.

    ``constants`` has the partition values themselves. ``filled`` names the columns that have a value in any row.
    """

    path: str
    size: int
    partition: dict[str, str | None]
    statistics: str
    constants: dict[str, pa.Scalar]
    filled: frozenset[str]

    def blocks(self, folder: DeltaFolder) -> Iterator[Block]:
        """Reads the rows again, with their partition values."""
        import pyarrow.parquet as pq

        with folder.open(self.path) as stream:
            for batch in pq.ParquetFile(stream, pre_buffer=False).iter_batches(use_threads=False):
                block = pa.Table.from_batches([batch])
                for name, value in self.constants.items():
                    block = block.append_column(name, pa.repeat(value, len(block)))
                yield block


@dataclass(frozen=True, slots=True)
class FileWriter:
    """Writes the Parquet files of a task. Their paths begin with ``prefix``."""

    folder: DeltaFolder
    schema: pa.Schema
    partition_by: Sequence[str]
    prefix: str

    def __call__(self, blocks: Iterable[Block], context: TaskContext) -> list[WrittenFile]:
        written: list[WrittenFile] = []
        for block in tables.by_bytes((tables.detached(schemas.fitted(b, self.schema)) for b in blocks), _FILE_BYTES):
            for rows in Groups(block, self.partition_by).each(block) if self.partition_by else [block]:
                # A reader sorts the files of one commit by these numbers.
                written.append(
                    self._write(rows, f"part-{context.task_idx:06}-{len(written):06}-{uuid.uuid4()}.parquet")
                )
        return written

    def _write(self, rows: Block, name: str) -> WrittenFile:
        import pyarrow.parquet as pq

        constants = {column: rows[column][0] for column in self.partition_by}
        partition = {column: partition_value(column, value.as_py()) for column, value in constants.items()}
        filled = frozenset(column for column in rows.column_names if rows[column].null_count < len(rows))
        folders = "".join(
            f"{quote(column, safe='')}={NULL_FOLDER if value is None else quote(value, safe='')}/"
            for column, value in partition.items()
        )
        path = f"{self.prefix}{folders}{name}"
        rows = rows.drop_columns(list(partition))
        with self.folder.create(path) as stream:
            pq.write_table(rows, stream)
            size = stream.tell()
        return WrittenFile(path, size, partition, _statistics(rows), constants, filled)


def partition_value(column: str, value: object) -> str | None:
    """Returns a partition value in the form that the log stores."""
    if value == "" or isinstance(value, bytes | float | list | dict):
        raise ValueError(
            f"column {column!r} has the value {value!r}, but a partition needs an integer, a decimal, a boolean, "
            "a date, a time, a text that is not empty, or null"
        )
    if isinstance(value, datetime.datetime):
        # Without the Z, Spark would read an instant in the zone of its session. The column's zone is UTC.
        plain = value.replace(tzinfo=None)
        return f"{plain.isoformat('T', 'microseconds')}Z" if value.tzinfo else plain.isoformat(" ", "microseconds")
    if isinstance(value, bool):
        return str(value).lower()
    return None if value is None else format(value, "f" if hasattr(value, "as_tuple") else "")


def _statistics(rows: Block) -> str:
    """Returns the statistics by which readers skip a file."""
    nulls, lowest, highest = {}, {}, {}
    for name in rows.column_names[:_COLUMNS_WITH_STATISTICS]:
        if not pa.types.is_nested(rows[name].type):
            nulls[name] = rows[name].null_count
            if bounds := _bounds(rows[name]):
                lowest[name], highest[name] = bounds
    return json.dumps({"numRecords": len(rows), "minValues": lowest, "maxValues": highest, "nullCount": nulls})


def _bounds(values: Column) -> Sequence[object]:
    """Returns the lowest and the highest value in their JSON form, or nothing if readers could not rely on them."""
    kind = values.type
    if values.null_count == len(values):
        return ()
    if pa.types.is_timestamp(kind) or pa.types.is_date(kind):
        return _time_bounds(values)
    is_float = pa.types.is_floating(kind)
    if not (is_float or pa.types.is_integer(kind) or pa.types.is_string(kind)):
        return ()
    bounds = list(pc.min_max(values).as_py().values())
    if is_float and (pc.any(pc.is_nan(values)).as_py() or not all(map(math.isfinite, bounds))):
        return ()
    return () if any(isinstance(each, str) and len(each) > _TEXT_BOUND_MAX for each in bounds) else bounds


def _time_bounds(values: Column) -> Sequence[str]:
    try:
        low, high = pc.min_max(values).as_py().values()
        if pa.types.is_date(values.type):
            return low.isoformat(), high.isoformat()
        high += datetime.timedelta(microseconds=999)  # The log has milliseconds.
    except (OverflowError, ValueError):
        return ()
    zone = "Z" if values.type.tz else ""
    return [each.replace(tzinfo=None).isoformat("T", "milliseconds") + zone for each in (low, high)]
