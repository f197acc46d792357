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
Encoder: TypeAlias = Callable[["pa.NativeFile", Block], AbstractContextManager[Append]]
"""Is shown the first block, and gives the function to which that and all others are then passed."""


@contextmanager
def parquet(options: Mapping[str, Any], stream: pa.NativeFile, first: Block) -> Iterator[Append]:
    """Writes Parquet, with the options of Arrow's ParquetWriter and ``row_group_size``."""
    import pyarrow.parquet as pq

    for field in first.schema:
        if columns.special(field.type) == columns.OBJECT:
            raise ValueError(f"column {field.name!r} has Python objects or values of mixed types, which Parquet cannot hold: convert or drop it")
    options = {"use_dictionary": _worth_a_dictionary(first), **options}
    with pq.ParquetWriter(stream, first.schema, **{name: value for name, value in options.items() if name != "row_group_size"}) as writer:
        yield lambda block: writer.write_table(block, options.get("row_group_size"))


def _worth_a_dictionary(block: Block) -> list[str] | bool:
    """Returns all columns but those of floats that hardly repeat. To try a dictionary on those takes five times as long as to write them."""
    if any(pa.types.is_nested(kind) or columns.special(kind) for kind in block.schema.types):
        return True  # such columns have other names in the file
    head = block.slice(0, 10_000)
    measured = [f.name for f in head.schema if f.type in (pa.float32(), pa.float64()) and len(head[f.name].unique()) > 0.9 * len(head)]
    return [name for name in head.column_names if name not in measured]


@contextmanager
def csv(write_options: Mapping[str, Any], stream: pa.NativeFile, first: Block) -> Iterator[Append]:
    """Writes CSV, with the fields of Arrow's WriteOptions."""
    from pyarrow.csv import CSVWriter, WriteOptions

    for field in first.schema:
        if columns.special(field.type) or pa.types.is_nested(field.type):
            raise ValueError(f"column {field.name!r} is of type {field.type}, which CSV cannot hold: write Parquet or JSON")
    with CSVWriter(stream, first.schema, write_options=WriteOptions(**write_options)) as writer:
        yield writer.write_table


@contextmanager
def json(force_ascii: bool, stream: pa.NativeFile, first: Block) -> Iterator[Append]:
    """Writes one object on each line."""
    yield lambda block: stream.write(to_lines(block, force_ascii))


@contextmanager
def numpy(column: str, stream: pa.NativeFile, first: Block) -> Iterator[Append]:
    """Writes a column as one array."""
    arrays: list[columns.Array] = []
    yield lambda block: arrays.append(columns.to_numpy(tables.column(block, column), writable=True))
    np.save(stream, np.concatenate(arrays))


@contextmanager
def image(column: str, extension: str, stream: pa.NativeFile, first: Block) -> Iterator[Append]:
    """Writes the image of a single row."""
    from PIL import Image

    kind = Image.registered_extensions().get(f".{extension.lower()}")
    if kind is None:
        raise ValueError(f"Pillow knows no images of the format {extension!r}")
    yield lambda block: Image.fromarray(columns.to_list(tables.column(block, column))[0]).save(stream, kind)
