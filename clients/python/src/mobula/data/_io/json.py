"""Reading JSON.

Arrow converts all typed values. Python parses only what Arrow cannot, and the columns that have values of mixed types.
"""

from __future__ import annotations

import json
import logging
import re
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any, Self

from mobula.data._blocks import columns, tables
from mobula.data._blocks.tables import Block
from mobula.data._blocks.unify import FLOAT_EXACT_MAX
from mobula.data._io import json_types
from mobula.data._io.files import Opener
from mobula.data._io.json_types import JsonFindings
from mobula.data._io.text import CHUNK, count_lines, decoded, has_match, open_utf8
from mobula.data._lazy import pa

logger = logging.getLogger("mobula.data")

_NOT_SPACE = re.compile(r"\S")
_FIRST_LINE = re.compile(rb"\s*+(\{[^\r\n]*+)")
_FILLED_LINE = re.compile(rb"\s*+[^\r\n]++")
_BETWEEN_VALUES = re.compile(rb"[\r\n][ \t]*+[{\[]")
_ARRAY_START = re.compile(rb"\s*+\[")
_BETWEEN_ARRAYS = r"\][ \t]*[\r\n]\s*\["
_ARROW_BYTES_MAX = (1 << 31) - 64


@dataclass(frozen=True, slots=True)
class JsonFormat:
    """The options of the program."""

    encoding: str | None = None
    read_options: Any = None
    parse_options: Any = None

    def no_findings(self) -> JsonFindings:
        """Returns the initial findings, before any row is examined."""
        schema = self.parse_options and self.parse_options.explicit_schema
        return JsonFindings({field.name: field.type for field in schema or ()})

    @property
    def on_other_fields(self) -> str:
        """What happens to a field that the program has not declared: "infer", "ignore" or "error"."""
        return "infer" if self.parse_options is None else str(self.parse_options.unexpected_field_behavior)

    @property
    def _has_rows_of_several_lines(self) -> bool:
        return self.parse_options is not None and bool(self.parse_options.newlines_in_values)

    def chunks(self, open_file: Opener, *, is_first_pass: bool, warns: bool) -> Iterator[_JsonChunk]:
        """Yields the rows of a file in chunks. An array is one chunk."""
        if is_first_pass and self.on_other_fields != "infer":
            return
        with open_utf8(open_file, self.encoding) as read:
            lines_above = arrays = 0
            infers_times = None
            is_json_lines = False
            for data in _cut(read, self.read_options.block_size if self.read_options else 4 * CHUNK):
                if infers_times is None:
                    has_lines = _begins_with_row(data) or _begins_with_bad_line(data)
                    infers_times = has_lines or (self._has_rows_of_several_lines and data.lstrip().startswith(b"{"))
                    is_json_lines = has_lines and not self._has_rows_of_several_lines
                if warns and arrays < 2 and _ARRAY_START.match(data):
                    arrays += 1 + has_match(data, _BETWEEN_ARRAYS)
                    if arrays > 1:
                        _warn_of_arrays(open_file.file.path)
                yield _JsonChunk(self.on_other_fields, data, lines_above, infers_times, is_json_lines)
                lines_above += count_lines(data)


def _warn_of_arrays(path: str) -> None:
    logger.warning(
        "%s has several arrays, and each object in them becomes a row. For one row for each line, use read_text and "
        "parse the lines with json.loads",
        path,
    )


def _cut(read: Callable[[int], bytes], size: int) -> Iterator[bytes]:
    """Yields a text in pieces of at least ``size`` bytes.

    It cuts between a closing and an opening bracket that have no comma between them. That occurs only at the top level.
    """
    held = bytearray()
    searched = size
    while more := read(max(size + 4096 - len(held), len(held) - size, 4096)):
        held += more
        while between := _BETWEEN_VALUES.search(held, searched):
            at = between.start()
            searched = between.end()
            if held[max(0, at - 4096) : at].rstrip().endswith((b"}", b"]")):
                yield bytes(held[:at])
                held = held[at:]
                searched = size
    if held and not held.isspace():
        yield bytes(held)


def _begins_with_row(data: bytes) -> bool:
    try:
        return (line := _FIRST_LINE.match(data)) is not None and isinstance(json.loads(line[1]), dict)
    except ValueError:
        return False


def _begins_with_bad_line(data: bytes) -> bool:
    """Reports whether a text has a row in its second line, but does not begin with an array or any valid value."""
    first = _FILLED_LINE.match(data)
    if first is None or _ARRAY_START.match(data) or not _begins_with_row(data[first.end() :]):
        return False
    try:
        json.JSONDecoder().raw_decode(data.decode(errors="replace").lstrip())
    except ValueError:
        return True
    return False


@dataclass(frozen=True)
class _JsonChunk:
    """Whole values of a file.

    ``infers_times`` says whether strings can become times, as they can only in JSON Lines.
    """

    on_other_fields: str
    data: bytes
    lines_above: int
    infers_times: bool
    is_json_lines: bool

    def texts(self) -> list[bytes]:
        """Returns the lines of JSON Lines. In other files, a line may be a part of a row."""
        return self.data.splitlines(keepends=True) if self.is_json_lines else []

    def with_text(self, data: bytes, lines_above: int) -> Self:
        """Returns rows of the same file with another text."""
        return replace(self, data=data, lines_above=lines_above)

    def examine(self, known: JsonFindings) -> JsonFindings:
        """Returns the findings for the rows."""
        if self.on_other_fields != "infer":
            return known
        try:
            found = self._types(self.data, known)
        except pa.ArrowInvalid:
            found = {
                name: self._column_type(name)
                for name in {name: None for row in self._rows for name in row}
                if name not in known.declared
            }
        if not self.infers_times:
            found = {name: json_types.replaced(kind, pa.timestamp("s"), pa.string()) for name, kind in found.items()}
        return replace(known, found=found)

    def _types(self, data: bytes, known: JsonFindings) -> dict[str, pa.DataType]:
        # Only the types and the leaves are used: without a schema, Arrow misplaces the items of a list that begins with
        # null.
        parsed = _parse(data, pa.schema([]), "infer")
        return {
            name: json_types.marked_type(values, self._has_long_integer, (name,))
            for name, values in parsed.items()
            if name not in known.declared
        }

    def _column_type(self, name: str) -> pa.DataType:
        try:
            return self._types(self._encoded({name}), JsonFindings({}))[name]
        except pa.ArrowInvalid:
            return json_types.mixed()

    def _has_long_integer(self, path: tuple[str, ...]) -> bool:
        return any(
            isinstance(value, int) and abs(value) > FLOAT_EXACT_MAX for value in json_types.values_at(self._rows, path)
        )

    def parse(self, findings: JsonFindings, names: Collection[str] | None) -> Block:
        """Returns the rows with the whole schema of the findings, because Arrow parses every field anyway."""
        schema = findings.schema()
        objects = [name for name, kind in findings.found.items() if kind == json_types.mixed()]
        typed = pa.schema([field for field in schema if field.name not in objects])
        # A field that the first pass has not seen shows that the file has changed.
        on_other_fields = "ignore" if self.on_other_fields == "ignore" else "error"
        try:
            parsed = None if objects else _parse(self.data, typed, on_other_fields)
        except pa.ArrowInvalid:
            parsed = None
        if parsed is None:
            present = {name for row in self._rows for name in row}.difference(objects)
            try:
                parsed = _parse(self._encoded(present), typed, on_other_fields) if self._rows else {}
            except pa.ArrowInvalid as error:
                raise ValueError(
                    f"the rows from line {self.lines_above + 1} on do not fit the schema of the dataset: {error}"
                ) from None
            parsed |= {name: columns.pickled([row.get(name) for row in self._rows]) for name in objects}
        if not parsed or (objects and not self._rows):
            return tables.empty(schema)
        return tables.table({name: _valid(parsed[name]) for name in schema.names})

    def _encoded(self, names: Collection[str]) -> bytes:
        """Returns some columns of the rows as an array that Arrow can parse."""
        return json.dumps(
            [{name: value for name, value in row.items() if name in names} for row in self._rows]
        ).encode()

    @cached_property
    def _rows(self) -> list[dict[str, Any]]:
        text = decoded(self.data)
        decoder = json.JSONDecoder()
        at = 0
        rows = []
        while start := _NOT_SPACE.search(text, at):
            try:
                value, at = decoder.raw_decode(text, start.start())
            except json.JSONDecodeError as error:
                near = text[max(0, error.pos - 20) : error.pos + 20]
                raise ValueError(
                    f"line {self.lines_above + error.lineno}, column {error.colno} is not valid JSON ({error.msg}): "
                    f"{near!r}"
                ) from None
            for row in value if isinstance(value, list) else [value]:
                if not isinstance(row, dict | None):
                    line = self.lines_above + text.count("\n", 0, start.start()) + 1
                    raise ValueError(f"line {line}: rows must be JSON objects, not {json.dumps(row)[:40]}")
                rows.append(row or {})
        return rows


def _parse(data: bytes, schema: pa.Schema, on_other_fields: str) -> dict[str, columns.Column]:
    """Returns the columns of objects, or of one array of objects. Raises ArrowInvalid for any other text."""
    from pyarrow import json as arrow_json

    if len(data) > _ARROW_BYTES_MAX:
        raise ValueError("it has a JSON value of more than 2 GiB: save it with one object on each line")
    if not data.isascii():
        decoded(data)  # Arrow does not check the encoding.
    first = data[:4096].lstrip()[:1]
    if first not in (b"{", b"["):
        raise pa.ArrowInvalid("the text does not begin with an object or an array")
    if first == b"[":  # Arrow parses only objects, so the array becomes a field.
        data = b'{"rows":%b}' % data
        schema = pa.schema({"rows": pa.list_(pa.struct(schema))})
    read = arrow_json.ReadOptions(use_threads=False, block_size=len(data) + 1)
    table = arrow_json.read_json(pa.BufferReader(data), read, arrow_json.ParseOptions(schema, True, on_other_fields))
    if first == b"{":
        return {name: columns.whole(values) for name, values in zip(table.column_names, table.columns, strict=True)}
    if table.shape != (1, 1):
        raise pa.ArrowInvalid("the text is more than one array")
    rows = columns.whole(table.column(0)).values
    return {field.name: rows.field(at) for at, field in enumerate(rows.type)}


def _valid(values: columns.Column) -> columns.Column:
    try:
        values.validate()
    except pa.ArrowInvalid:
        return json_types.repaired(values)
    return values
