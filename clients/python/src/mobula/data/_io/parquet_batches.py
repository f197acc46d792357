"""Reads the rows of some row groups of one Parquet file, with the file's own types."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from mobula._library_api.storage import Attempts
from mobula.data._blocks import columns
from mobula.data._io.paths import File
from mobula.data._lazy import pa, pc

_BUFFER_BYTES = 1 << 20
_ENCODED_BYTES_MAX = 3
"""A text column with more bytes per row than this has a large dictionary or none, and is read faster unencoded."""
_MICROSECONDS = range(-(2**63) // 1000, 2**63 // 1000 + 1)
"""The times that 64 bits of nanoseconds can hold, rounded down to microseconds."""


class RowGroups(NamedTuple):
    """Some row groups of a file. For a remote file, the chosen columns of all these groups are in memory at once.

    Attributes:
        int96_unit: the unit in which times of the type INT96 are read. None means nanoseconds.
        metadata: the file's FileMetaData, if this process has read it.
        encoded: the columns that may be read as dictionaries.
    """

    file: File
    numbers: list[int]
    batch_rows: int
    int96_unit: str | None = None
    metadata: Any = None
    encoded: Sequence[str] = ()

    def batches(self, needed: Sequence[str]) -> Iterator[pa.RecordBatch]:
        """Yields the rows, with those of the needed columns that the file has.

        After a transient error it reads them again, and skips the rows that it has yielded.
        """
        attempts = Attempts(self.file.path, self.file.store.transient)
        yielded = 0
        while True:
            try:
                with self.file.store.open_once(self.file.path_here(), seekable=True) as stream:
                    seen = 0
                    for batch in self._read(stream, needed):
                        if (seen := seen + len(batch)) > yielded:
                            yield batch.slice(len(batch) - (seen - yielded))
                            attempts.failures = 0
                            yielded = seen
                return
            except Exception as error:  # A file system that is written in Python raises the errors of its own client.
                if not attempts.pause(error):
                    raise

    def _open(self, stream: pa.NativeFile, metadata: Any, int96_unit: str | None, encoded: Sequence[str] = ()) -> Any:
        import pyarrow.parquet as pq

        return pq.ParquetFile(
            stream,
            metadata=metadata,
            read_dictionary=encoded or None,
            buffer_size=_BUFFER_BYTES,
            pre_buffer=not self.file.store.is_local,
            coerce_int96_timestamp_unit=int96_unit,
        )

    def _read(self, stream: pa.NativeFile, needed: Sequence[str]) -> Iterator[pa.RecordBatch]:
        reader = self._open(stream, self.metadata, self.int96_unit)
        wanted = set(needed)
        names = [name for name in reader.schema_arrow.names if name in wanted]
        if not names:  # Only the number of rows matters.
            rows = sum(reader.metadata.row_group(number).num_rows for number in self.numbers)
            for start in range(0, rows, self.batch_rows):
                yield pa.RecordBatch.from_arrays([pa.nulls(min(self.batch_rows, rows - start))], names=[""])
            return
        if self.int96_unit in (None, "ns") and (doubtful := _with_int96(reader.metadata, names)):
            coarse = self._open(stream, reader.metadata, "us")
            for batch in coarse.iter_batches(self.batch_rows, self.numbers, doubtful, use_threads=False):
                _check_times(batch)
        if encoded := self._with_few_texts(reader):
            reader = self._open(stream, reader.metadata, self.int96_unit, encoded)
        yield from reader.iter_batches(self.batch_rows, self.numbers, names, use_threads=False)

    def _with_few_texts(self, reader: Any) -> list[str]:
        """Returns the ``encoded`` columns that have few distinct strings in the first row group."""
        if not self.encoded or not self.numbers:
            return []
        texts = {field.name for field in reader.schema_arrow if field.type in (pa.string(), pa.large_string())}
        group = reader.metadata.row_group(self.numbers[0])
        return [
            chunk.path_in_schema
            for chunk in map(group.column, range(group.num_columns))
            if chunk.path_in_schema in texts.intersection(self.encoded)
            and "." not in chunk.path_in_schema  # A name with a dot could also be the path of a struct's field.
            and chunk.total_uncompressed_size <= _ENCODED_BYTES_MAX * chunk.num_values
        ]


def _with_int96(metadata: Any, names: Sequence[str]) -> list[str]:
    """Returns the columns among ``names`` that contain times of the type INT96, at any depth."""
    leaves = map(metadata.schema.column, range(metadata.num_columns))
    paths = [f"{leaf.path}." for leaf in leaves if leaf.physical_type == "INT96"]
    return [name for name in names if any(path.startswith(f"{name}.") for path in paths)]


def _check_times(batch: pa.RecordBatch) -> None:
    """Raises ValueError for a time that Arrow would silently turn into another when it reads nanoseconds."""
    for name, values in zip(batch.schema.names, batch.columns, strict=True):
        for times in _times_within(values):
            ends = pc.min_max(times.cast(pa.int64())).as_py().values()
            if any(end is not None and end not in _MICROSECONDS for end in ends):
                raise ValueError(
                    f"column {name!r} has a time before the year 1678 or after 2261, which nanoseconds cannot hold: "
                    'give coerce_int96_timestamp_unit="us"'
                )


def _times_within(values: pa.Array) -> Iterator[pa.Array]:
    if pa.types.is_timestamp(values.type):
        if values.type.unit == "us":
            yield values
    elif pa.types.is_struct(values.type):
        for field in values.flatten():
            yield from _times_within(field)
    elif pa.types.is_map(values.type) or columns.is_list(values.type):
        yield from _times_within(values.values)
