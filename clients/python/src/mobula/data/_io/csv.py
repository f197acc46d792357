"""Reading CSV. Arrow parses; what the program has not said of the layout is taken from the file's first lines."""

from __future__ import annotations

import copy
import re
import warnings
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from mobula.data._blocks.tables import Block
from mobula.data._io import csv_layout
from mobula.data._io.files import Opener
from mobula.data._io.text import CHUNK, encoding_of, open_text, wrong_encoding
from mobula.data._lazy import pa

_HEAD, _HEAD_LINES = 64 << 10, 200
_WHOLE_BYTES = 16 << 20
"""A file up to this size is parsed at once, so that all its values have a say in the types. In a larger one, the first chunk decides."""
_ROW_BYTES_MAX = 1 << 30
_MISFIT = re.compile(r"In CSV column #(\d+): (?:Row #\d+: )?CSV conversion error to (.+?): invalid value '(.*)'", re.DOTALL)


@dataclass(frozen=True, slots=True)
class CsvFormat:
    """What the program has said: Arrow's three kinds of options, and short forms of two."""

    read_options: Any
    parse_options: Any
    convert_options: Any
    delimiter: str | None
    encoding: str | None

    def __call__(self, open_file: Opener) -> Iterator[Block]:
        return _CsvFile(self, open_file).blocks()


def _skip_blank(row: Any) -> str:
    return "error" if row.text.strip(" \t\x1a,;") else "skip"


class _CsvFile:
    """The reading of one file."""

    def __init__(self, given: CsvFormat, open_file: Opener) -> None:
        from pyarrow import csv

        self._open = open_file
        self._ending = b""  # Arrow does not read a file of one line that lacks its end
        self._read = copy.copy(given.read_options) or csv.ReadOptions(block_size=CHUNK)
        self._parse = copy.copy(given.parse_options) or csv.ParseOptions()
        self._convert = copy.copy(given.convert_options) or csv.ConvertOptions()
        self._declared = set(self._convert.column_types)
        self._read.use_threads, self._parse.newlines_in_values = False, True
        self._read.encoding = encoding_of(open_file, given.encoding or self._read.encoding).removesuffix("-sig")
        with open_text(open_file, self._read.encoding) as text:
            for _ in range(self._read.skip_rows):
                text.readline()
            lines = text.readlines(_HEAD)[:_HEAD_LINES]
        self._is_empty = len(lines) < _HEAD_LINES and not "".join(lines).strip()
        if given.delimiter or given.parse_options is None:
            self._parse.delimiter = given.delimiter or csv_layout.delimiter(lines)
        rows = csv_layout.records(lines, self._parse.delimiter)
        if rows and not (self._read.skip_rows or self._read.column_names or self._read.autogenerate_column_names):
            at = csv_layout.header(rows)
            if at and not csv_layout.is_set_apart(rows, at):
                remedy = "delimiter= and read_options=pyarrow.csv.ReadOptions(column_names=..., skip_rows=...) say otherwise"
                warnings.warn(f"read_csv takes {rows[at].cells} for the header, and leaves out {rows[0].cells} above it: {remedy}", stacklevel=1)
            rows = rows[at:]
            self._read.skip_rows = rows[0].line
        if given.convert_options is None and self._parse.delimiter == ";" and csv_layout.has_decimal_commas(rows):
            self._convert.decimal_point = ","
        self._names = self._read.column_names or (rows[0].cells if rows else [])
        if self._read.autogenerate_column_names:
            self._names = [f"f{at}" for at in range(len(self._names))]
        long = {name: pa.string() for at, name in enumerate(self._names) if csv_layout.has_long_ids(rows, at)}
        self._convert.column_types = {**long, **self._convert.column_types}

    def blocks(self) -> Iterator[Block]:
        """Yields the rows. When other options turn out to be needed, it parses the file again and leaves out the rows that it gave."""
        given = 0
        while not self._is_empty:
            seen = 0
            try:
                for block in self._parsed():
                    seen += len(block)
                    if seen > given or not seen:
                        yield self._checked(block.slice(len(block) - (seen - given)))
                        given = seen
                return
            except pa.ArrowInvalid as error:
                self._adapt(str(error))
            except UnicodeDecodeError as error:
                raise wrong_encoding("it", error.encoding) from None

    def _parsed(self) -> Iterator[Block]:
        from pyarrow import csv

        with self._open() as stream:
            head = stream.read(_WHOLE_BYTES)
        if len(head) < _WHOLE_BYTES:
            yield csv.read_csv(pa.BufferReader(head + self._ending), self._read, self._parse, self._convert)
            return
        del head
        # Arrow's reader owns the stream: it may still be reading ahead when this generator is closed.
        for batch in csv.open_csv(self._open(), self._read, self._parse, self._convert):
            yield pa.Table.from_batches([batch])

    def _adapt(self, error: str) -> None:
        """Changes the options so that an error does not come again, or raises it with its remedy. Each change can be made only a few times."""
        if misfit := _MISFIT.match(error):
            self._widen(self._names[int(misfit[1])], misfit[2], misfit[3], error)
        elif "Empty CSV" in error and not self._ending:
            self._ending = "\n".encode(self._read.encoding)[len("".encode(self._read.encoding)) :]
        elif "straddl" in error and self._read.block_size < _ROW_BYTES_MAX:
            self._read.block_size = min(8 * self._read.block_size, _ROW_BYTES_MAX)
        elif "Expected" in error and self._parse.invalid_row_handler is None:
            self._parse.invalid_row_handler = _skip_blank
        elif "Expected" in error:
            remedy = 'parse_options=pyarrow.csv.ParseOptions(invalid_row_handler=lambda row: "skip") leaves out such rows'
            raise ValueError(f"{error}\nThe delimiter was {self._parse.delimiter!r} and the header {self._names}; {remedy}")
        else:
            raise wrong_encoding(f"a value ({error})", "utf-8") if "invalid UTF8" in error else ValueError(error)

    def _widen(self, name: str, kind: str, value: str, error: str) -> None:
        """Widens a column that seemed to be empty, or to have whole numbers only. The rows that were given are right for those types too."""
        from pyarrow import csv

        line = '"{}"\n'.format(value.replace('"', '""')).encode()
        options = csv.ReadOptions(column_names=[name]), None, csv.ConvertOptions(decimal_point=self._convert.decimal_point)
        needed = csv.read_csv(pa.BufferReader(line), *options).schema.types[0]
        widens = kind == "null" or (kind == "int64" and needed == pa.float64())
        if name in self._declared or not widens or self._convert.column_types.get(name) == needed:
            remedy = f"convert_options=pyarrow.csv.ConvertOptions(column_types={{{name!r}: pyarrow.string()}})"
            raise ValueError(f"{error}\nGive the type of column {name!r}, as in {remedy}")
        self._convert.column_types = {**self._convert.column_types, name: needed}

    def _checked(self, block: Block) -> Block:
        for field in block.schema:
            if pa.types.is_binary(field.type) and field.name not in self._declared:
                raise wrong_encoding(f"column {field.name!r}", "utf-8")
        return block.rename_columns(csv_layout.distinct(block.column_names))
