"""Writing blocks of one schema into one open file, in each format."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from typing import Any, TypeAlias

from mobula._library_api.signatures import read_signature
from mobula.data._blocks import categories, columns, tables, unify
from mobula.data._blocks.tables import Block
from mobula.data._io.json_writing import to_lines
from mobula.data._lazy import np, pa, pc

_FORMULA = r"^(?:[\t\r\n]| *[-+=@])"
"""Matches the start of a formula. Spreadsheets skip white space before a formula."""

Append: TypeAlias = Callable[[Block], object]
Encoder: TypeAlias = Callable[["pa.NativeFile", Block], AbstractContextManager[Append]]
"""Takes the open file and the first block. It gives a function that must receive every block, including the first."""
Decoder: TypeAlias = Callable[["pa.NativeFile"], Iterator[Block]]
"""Reads back the blocks of a file that an encoder has written."""


@contextmanager
def parquet(options: Mapping[str, Any], stream: pa.NativeFile, first: Block) -> Iterator[Append]:
    """Writes Parquet, with the options of Arrow's ParquetWriter and ``row_group_size``."""
    import pyarrow.parquet as pq

    for field in first.schema:
        if columns.special(field.type) == columns.OBJECT:
            raise ValueError(
                f"column {field.name!r} has Python objects or values of mixed types, which Parquet cannot hold: "
                "convert or drop it"
            )
    options = {"use_dictionary": _worth_a_dictionary(first), **options}
    if options["use_dictionary"] is not True:  # Only the dictionary stores the order of categories.
        ordered = [field.name for field in first.schema if categories.is_ordered(field.type)]
        options["use_dictionary"] = [*(options["use_dictionary"] or ()), *ordered]
    with pq.ParquetWriter(
        stream, first.schema, **{name: value for name, value in options.items() if name != "row_group_size"}
    ) as writer:
        yield lambda block: writer.write_table(block, options.get("row_group_size"))


def without_pickles(block: Block) -> Block:
    """Gives the columns of Python objects a type of Arrow where that is possible."""
    for field in block.schema:
        if columns.special(field.type) == columns.OBJECT:
            block = tables.with_column(block, field.name, columns.unpickled(block[field.name]))
    return block


def parquet_blocks(file: pa.NativeFile) -> Iterator[Block]:
    """Reads back Parquet, one row group at a time."""
    import pyarrow.parquet as pq

    import mobula.data._blocks.extensions  # noqa: F401  # Registers ragged tensors with Arrow.

    reader = pq.ParquetFile(file)
    return map(reader.read_row_group, range(reader.num_row_groups))


def _worth_a_dictionary(block: Block) -> list[str] | bool:
    """Returns all columns except float columns whose values rarely repeat.

    Trying a dictionary on those columns takes five times as long as writing them.
    """
    if any(pa.types.is_nested(kind) or columns.special(kind) for kind in block.schema.types):
        return True  # Such columns have other names in the file.
    head = block.slice(0, 10_000)
    measured = [
        f.name
        for f in head.schema
        if f.type in (pa.float32(), pa.float64()) and len(head[f.name].unique()) > 0.9 * len(head)
    ]
    return [name for name in head.column_names if name not in measured]


def parquet_option_names() -> set[str]:
    """Returns the options of Arrow's ParquetWriter that a task can use."""
    import pyarrow.parquet as pq

    names = {*read_signature(pq.ParquetWriter).parameters, *read_signature(pq.write_table).parameters}
    return names - {"where", "table", "schema", "filesystem", "row_group_size", "options", "kwargs"}


def with_schema(schema: pa.Schema, partition_by: Sequence[str], block: Block) -> Block:
    """Returns a block with exactly the schema that the program has given.

    The schema need not have the columns that name folders.
    """
    if extra := [name for name in block.column_names if name not in schema.names and name not in partition_by]:
        raise ValueError(f"the schema has no column {extra[0]!r}: add it to the schema, or call drop_columns")
    converted = unify.conform_for_files(block, schema)
    for field, values in zip(schema, converted.columns, strict=True):
        if values.null_count and not field.nullable:
            raise ValueError(f"column {field.name!r} has nulls, which the schema does not allow")
    converted = pa.Table.from_arrays(converted.columns, schema=schema)
    for name in partition_by:
        if name not in schema.names:
            converted = converted.append_column(name, tables.column(block, name))
    return converted


@contextmanager
def csv(
    write_options: Mapping[str, Any], escape_formulas: bool, stream: pa.NativeFile, first: Block
) -> Iterator[Append]:
    """Writes CSV, with the fields of Arrow's WriteOptions."""
    from pyarrow.csv import WriteOptions, write_csv

    for field in first.schema:
        if columns.special(field.type) or pa.types.is_nested(field.type):
            raise ValueError(
                f"column {field.name!r} is of type {field.type}, which CSV cannot hold: write Parquet or JSON"
            )
    # A null that is alone in its row would be an empty line, which readers skip.
    quotes_nulls = (
        first.num_columns == 1 and not write_options.get("null_string") and write_options.get("quoting_style") != "none"
    )

    def prepared(block: Block) -> Block:
        block = _without_formulas(block) if escape_formulas else block
        if quotes_nulls and block.column(0).null_count:
            return block.set_column(0, block.column_names[0], block.column(0).cast(pa.string()).fill_null(""))
        return block

    options = WriteOptions(**write_options)

    def append(block: Block) -> None:
        write_csv(prepared(block), stream, options)
        options.include_header = False

    yield append


def _without_formulas(block: Block) -> Block:
    """Puts an apostrophe before each text and name that a spreadsheet would run as a formula."""

    def escaped(values: columns.Column) -> columns.Column:
        plain = columns.decoded(values)
        if pa.types.is_fixed_size_binary(plain.type) or plain.type in (
            pa.binary(),
            pa.large_binary(),
            pa.binary_view(),
            pa.string_view(),
        ):
            plain = plain.cast(pa.large_string())
        return (
            pc.replace_substring_regex(plain, _FORMULA, r"'\0")
            if plain.type in (pa.string(), pa.large_string())
            else values
        )

    return pa.Table.from_arrays(
        list(map(escaped, block.columns)), names=[re.sub(_FORMULA, r"'\g<0>", name) for name in block.column_names]
    )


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
        raise ValueError(f"Pillow does not support the image format {extension!r}")
    yield lambda block: Image.fromarray(columns.to_list(tables.column(block, column))[0]).save(stream, kind)
