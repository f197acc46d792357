"""Reading CSV.

Arrow parses the rows. Any part of the layout that the program has not specified is inferred from the first lines of
each file.
"""

from __future__ import annotations

import codecs
import copy
import io
import re
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Self

from mobula.data._blocks import tables, unify
from mobula.data._blocks.tables import Block
from mobula.data._io import csv_layout, csv_types
from mobula.data._io.csv_records import Grammar, Records
from mobula.data._io.csv_types import ANY, FLOAT, CsvFindings, Examiner, Fits
from mobula.data._io.files import Opener
from mobula.data._io.text import CHUNK, decoded, open_utf8, wrong_encoding
from mobula.data._lazy import pa

_HEAD_BYTES = 64 << 10
_HEAD_LINES = 200
_ROW_NUMBER = re.compile(r"Row #(\d+): ")
_COLUMN_NUMBER = re.compile(r"In CSV column #(\d+): ")


@dataclass(frozen=True, slots=True)
class CsvFormat:
    """The program's options: Arrow's three option objects, and shortcuts for three of their fields.

    Arrow's options do not show whether a field was set. A delimiter or a decimal mark that equals Arrow's default
    therefore counts as not given.
    """

    read_options: Any = None
    parse_options: Any = None
    convert_options: Any = None
    delimiter: str | None = None
    encoding: str | None = None
    decimal_point: str | None = None

    def no_findings(self) -> CsvFindings:
        """Returns the initial findings, before any row is examined."""
        given = self.convert_options
        return (
            CsvFindings({}, False) if given is None else CsvFindings(dict(given.column_types), given.auto_dict_encode)
        )

    def chunks(self, open_file: Opener, *, is_first_pass: bool, warns: bool) -> Iterator[_CsvChunk]:
        """Yields the rows of a file in chunks. A file that has only a header gives one chunk without rows."""
        read = self.read_options
        with open_utf8(open_file, self.encoding or (read and read.encoding)) as read_text:
            records = Records(read_text)
            file = _CsvFile(self, records, open_file.file.path, warns)
            if not file.names:
                return
            yield _CsvChunk(file, b"", records.lines)
            if is_first_pass and not file.needs_first_pass():
                return
            lines = records.lines
            last = b""
            while data := records.rows(file.grammar, read.block_size if read else CHUNK):
                yield _CsvChunk(file, data, lines)
                lines = records.lines
                last = last if data.isspace() else data
            if warns:
                csv_layout.warn_of_totals(last, file.parse.delimiter, open_file.file.path)


class _CsvFile:
    """The layout of one file. The constructor consumes all records above the first row of data.

    Attributes:
        names: the names of all columns; none if the file is empty.
        wanted: the names of the columns to read.
        may_have_decimal_commas: whether the values decide which decimal mark the file has.
    """

    def __init__(self, given: CsvFormat, records: Records, path: str, warns: bool) -> None:
        from pyarrow import csv

        read = given.read_options or csv.ReadOptions()
        self.parse = copy.copy(given.parse_options) or csv.ParseOptions()
        self.convert = copy.copy(given.convert_options) or csv.ConvertOptions()
        self.convert.decimal_point = given.decimal_point or self.convert.decimal_point
        for _ in range(read.skip_rows):
            records.line()
        head = records.peek(_HEAD_BYTES)
        lines = io.StringIO(head.decode(errors="replace"), newline=None).readlines()[:_HEAD_LINES]
        has_header = not (read.column_names or read.autogenerate_column_names)
        hints = csv_layout.Hints(
            path,
            len(read.column_names),
            may_have_titles=has_header and not read.skip_rows,
            warns=warns,
            quote=self.parse.quote_char or None,
            escape=self.parse.escape_char or None,
            may_mean_comma=given.parse_options is not None,
        )
        if given.delimiter or self.parse.delimiter == ",":
            self.parse.delimiter = given.delimiter or csv_layout.delimiter(lines, hints)
        self.parse.newlines_in_values = True
        self.grammar = Grammar(self.parse)
        self.may_have_decimal_commas = (
            given.decimal_point is None and self.convert.decimal_point == "." and self.parse.delimiter == ";"
        )
        for _ in range(csv_layout.lines_to_skip(lines, self.parse.delimiter, hints)):
            records.line()
        self.names = csv_layout.distinct(read.column_names or self._first_row(records, is_header=has_header))
        self.wanted: list[str] = self.convert.include_columns or self.names
        if self.names and not self.convert.include_missing_columns:
            tables.check_columns(self.names, self.wanted)
        for _ in range(read.skip_rows_after_names):
            records.row(self.grammar)

    def needs_first_pass(self) -> bool:
        """Reports whether the values are needed to infer the type of a column.

        For a column with a declared type, they may still be needed to infer the decimal mark.
        """
        declared = self.convert.column_types
        return any(
            name not in declared or (self.may_have_decimal_commas and _has_fractions(declared[name]))
            for name in self.wanted
        )

    def _first_row(self, records: Records, *, is_header: bool) -> list[str]:
        """Returns the cells of the header, or as many generated names as the first row has cells."""
        from pyarrow import csv

        blank = b" \t\r\n\x1a" if is_header else b" \t\r\n\x1a".replace(self.parse.delimiter.encode(), b"")
        while (row := records.row(self.grammar, keep=True)) and not row.strip(blank):
            records.row(self.grammar)
        if not row:
            return []
        decoded(row)
        options = csv.ReadOptions(use_threads=False, block_size=len(row) + 1)
        names: list[str] = csv.read_csv(
            pa.BufferReader(records.row(self.grammar) if is_header else row), options, self.parse
        ).column_names
        return names if is_header else [f"f{at}" for at in range(len(names))]


def _has_fractions(kind: pa.DataType) -> bool:
    return bool(pa.types.is_floating(kind) or pa.types.is_decimal(kind))


@dataclass(frozen=True, slots=True)
class _CsvChunk:
    """Whole rows of a file, and the number of lines above them."""

    file: _CsvFile
    data: bytes
    lines_above: int

    def texts(self) -> list[bytes]:
        """Returns the text of each row."""
        return [row[0] for row in self.file.grammar.row.finditer(self.data)]

    def with_text(self, data: bytes, lines_above: int) -> Self:
        """Returns rows of the same file with another text."""
        return replace(self, data=data, lines_above=lines_above)

    def examine(self, known: CsvFindings) -> CsvFindings:
        """Returns the findings for the rows. Columns that are known to be text are not converted."""
        found = replace(known, fits=dict.fromkeys(self.file.wanted, ANY))
        if self.data and self.file.may_have_decimal_commas:
            cells = self._without_declared_texts(known)
            found = replace(
                found,
                has_commas=known.has_commas or csv_types.has_decimal_comma(cells),
                has_points=known.has_points or csv_types.has_decimal_point(cells),
            )
        names = [name for name in self.file.wanted if name not in known.declared and known.fits.get(name, ANY)]
        if not self.data or not names:
            return found
        fits = self._fits(names, self.file.convert.decimal_point)
        if self.file.may_have_decimal_commas and (
            others := [name for name in names if fits[name] in (Fits.TEXT, FLOAT)]
        ):
            with_commas = self._fits(others, ",")
            fits |= {name: (fits[name] & Fits.POINT_FLOAT) | (with_commas[name] & Fits.COMMA_FLOAT) for name in others}
        return replace(found, fits={**found.fits, **fits})

    def _without_declared_texts(self, known: CsvFindings) -> bytes:
        """Returns the rows without the columns that the program has declared as text.

        A code such as 10.20 in those columns is no evidence of the decimal mark.
        """
        from pyarrow import csv

        others = [name for name in self.file.names if known.declared.get(name) not in (pa.string(), pa.large_string())]
        if len(others) == len(self.file.names):
            return self.data
        rows = io.BytesIO()
        if others:
            cells = self._convert(
                lambda row: "skip", others, column_types=dict.fromkeys(others, pa.string()), check_utf8=False
            )
            csv.write_csv(cells, rows, csv.WriteOptions(include_header=False, delimiter=";"))
        return rows.getvalue()

    def _fits(self, names: list[str], decimal_point: str) -> dict[str, Fits]:
        # The program's handler of invalid rows is called in the second pass only, and that pass reports the rows that
        # it does not skip.
        convert = partial(self._convert, lambda row: "skip", decimal_point=decimal_point, auto_dict_encode=False)
        return Examiner(self.data, self.file.grammar.quote, convert, names, self.file.convert).fits()

    def parse(self, findings: CsvFindings, names: Collection[str] | None) -> Block:
        """Returns the rows with the schema of the findings. If ``names`` is given, only those columns are converted."""
        schema = findings.schema()
        if unknown := [name for name in self.file.wanted if name not in findings.fits]:
            raise ValueError(
                f"it has a column {unknown[0]!r} that it did not have in the first run of the dataset: "
                "call read_csv again"
            )
        if not self.data:
            return tables.empty(schema)
        has_commas = self.file.may_have_decimal_commas and findings.uses_decimal_commas
        # The list must not be empty, because Arrow would then read all columns.
        wanted = [name for name in self.file.wanted if names is None or name in names] or self.file.wanted[:1]
        try:
            table = self._convert(
                self._handle_invalid_row,
                wanted,
                column_types=schema,
                decimal_point="," if has_commas else self.file.convert.decimal_point,
            )
        except pa.ArrowInvalid as error:
            raise self._explained(str(error)) from None
        kept = [field for field in schema if names is None or field.name in names or field.name in wanted]
        return unify.conform(table, pa.schema(kept))

    def _convert(self, on_invalid_row: Callable[[Any], str], names: list[str], **changes: object) -> Block:
        from pyarrow import csv

        parse = copy.copy(self.file.parse)
        convert = copy.copy(self.file.convert)
        parse.invalid_row_handler = on_invalid_row
        for name, value in {"include_columns": names, **changes}.items():
            setattr(convert, name, value)
        # Arrow drops a byte order mark at the start of what it reads. In a later row those bytes are part of a value.
        data = codecs.BOM_UTF8 + self.data if self.data.startswith(codecs.BOM_UTF8) else self.data
        read = csv.ReadOptions(use_threads=False, block_size=len(data) + 1, column_names=self.file.names)
        return csv.read_csv(pa.BufferReader(data), read, parse, convert)

    def _handle_invalid_row(self, row: Any) -> str:
        if handler := self.file.parse.invalid_row_handler:
            return str(handler(row._replace(number=self.lines_above + row.number)))
        return "error" if row.text.strip(" \t\x1a,;" + self.file.parse.delimiter) else "skip"

    def _explained(self, error: str) -> ValueError:
        """Converts an Arrow error into one that names the line in the file and suggests a fix."""
        column = _COLUMN_NUMBER.match(error)
        where = ""
        if row := _ROW_NUMBER.search(error):
            where = f"line {self.lines_above + self.file.grammar.lines_before(self.data, int(row[1])) + 1}: "
        cause = _ROW_NUMBER.sub("", _COLUMN_NUMBER.sub("", error.removeprefix("CSV parse error: "), 1), 1)
        if column is None:
            return ValueError(
                f"{where}{cause}\nThe delimiter was {self.file.parse.delimiter!r} and the header {self.file.names}. "
                "delimiter= sets another, and "
                'parse_options=pyarrow.csv.ParseOptions(invalid_row_handler=lambda row: "skip") leaves out such rows'
            )
        name = self.file.names[int(column[1])]
        if "invalid UTF8" in cause:
            return wrong_encoding(f"{where}column {name!r}", "utf-8")
        remedy = f"convert_options=pyarrow.csv.ConvertOptions(column_types={{{name!r}: pyarrow.string()}})"
        if _has_fractions(self.file.convert.column_types.get(name, pa.null())):
            remedy += '. If the decimal mark is the cause, give decimal_point="," or decimal_point="."'
        return ValueError(f"{where}{cause}\nGive a type that fits all values of column {name!r}, as in {remedy}")
