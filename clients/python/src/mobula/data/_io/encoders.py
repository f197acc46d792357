"""Writing blocks of one schema into one open file, in each format."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from typing import Any, TypeAlias

from mobula.data._blocks import columns, tables
from mobula.data._blocks.tables import Block
from mobula.data._io.json import to_lines
from mobula.data._lazy import np, pa

Append: TypeAlias = Callable[[Block], object]
Encoder: TypeAlias = Callable[["pa.NativeFile", "pa.Schema"], AbstractContextManager[Append]]


@contextmanager
def parquet(options: Mapping[str, Any], stream: pa.NativeFile, schema: pa.Schema) -> Iterator[Append]:
    """Writes Parquet, with the options of Arrow's ParquetWriter and ``row_group_size``."""
    import pyarrow.parquet as pq

    for field in schema:
        if columns.special(field.type) == columns.OBJECT:
            raise ValueError(f"column {field.name!r} has Python objects or values of mixed types, which Parquet cannot hold: convert or drop it")
    with pq.ParquetWriter(stream, schema, **{name: value for name, value in options.items() if name != "row_group_size"}) as writer:
        yield lambda block: writer.write_table(block, options.get("row_group_size"))


@contextmanager
def csv(write_options: Mapping[str, Any], stream: pa.NativeFile, schema: pa.Schema) -> Iterator[Append]:
    """Writes CSV, with the fields of Arrow's WriteOptions."""
    from pyarrow.csv import CSVWriter, WriteOptions

    for field in schema:
        if columns.special(field.type) or pa.types.is_nested(field.type):
            raise ValueError(f"column {field.name!r} is of type {field.type}, which CSV cannot hold: write Parquet or JSON")
    with CSVWriter(stream, schema, write_options=WriteOptions(**write_options)) as writer:
        yield writer.write_table


@contextmanager
def json(force_ascii: bool, stream: pa.NativeFile, schema: pa.Schema) -> Iterator[Append]:
    """Writes one object on each line."""
    yield lambda block: stream.write(to_lines(block, force_ascii))


@contextmanager
def numpy(column: str, stream: pa.NativeFile, schema: pa.Schema) -> Iterator[Append]:
    """Writes a column as one array."""
    arrays: list[columns.Array] = []
    yield lambda block: arrays.append(columns.to_numpy(tables.column(block, column), writable=True))
    np.save(stream, np.concatenate(arrays))


@contextmanager
def image(column: str, extension: str, stream: pa.NativeFile, schema: pa.Schema) -> Iterator[Append]:
    """Writes the image of a single row."""
    from PIL import Image

    kind = Image.registered_extensions().get(f".{extension.lower()}")
    if kind is None:
        raise ValueError(f"Pillow knows no images of the format {extension!r}")
    yield lambda block: Image.fromarray(columns.to_list(tables.column(block, column))[0]).save(stream, kind)
