"""Reading and writing JSON."""

from __future__ import annotations

import base64
import datetime
import decimal
import json
import math
import re
import uuid
from collections.abc import Iterator
from typing import Any

from mobula.data._blocks import formats, tables
from mobula.data._blocks.tables import Block
from mobula.data._io.files import Opener
from mobula.data._io.text import CHUNK, open_text
from mobula.data._lazy import np, pa

_NOT_SPACE = re.compile(r"\S")
_LONG_INTEGER = re.compile(rb"[:,\[] ?-?\d{19}")


def read_json(encoding: str | None, lines: bool, parse_options: Any, open_file: Opener) -> Iterator[Block]:
    """Yields the rows of a file. One with an object on each line is read in chunks; any other at once."""
    with open_text(open_file, encoding) as text:
        line = 0
        while chunk := text.read(4 * CHUNK) + text.readline():
            if line == 0 and not lines and not _begins_with_row(chunk):
                rows = list(_rows(chunk + text.read(), 0))
                yield formats.from_rows(rows) if parse_options is None else _parse_lines("\n".join(map(json.dumps, rows)), 0, parse_options)
            else:
                yield _parse_lines(chunk, line, parse_options)
            line += chunk.count("\n")


def _begins_with_row(text: str) -> bool:
    try:
        return isinstance(json.loads(text.lstrip().partition("\n")[0]), dict)
    except json.JSONDecodeError:
        return False


def _parse_lines(text: str, line: int, parse_options: Any) -> Block:
    from pyarrow import json as arrow_json

    if not text or text.isspace():
        return tables.table({})
    data = text.encode()
    try:
        if parse_options is not None or not _LONG_INTEGER.search(data):  # of which Arrow may make a float
            options = arrow_json.ReadOptions(use_threads=False, block_size=len(data) + 1)
            return arrow_json.read_json(pa.BufferReader(data), options, parse_options)
    except pa.ArrowInvalid:
        if parse_options is not None:
            raise
    return formats.from_rows(list(_rows(text, line)))  # which takes values of mixed types, and knows the line of an error


def _rows(text: str, line: int) -> Iterator[dict[str, Any]]:
    decoder, at = json.JSONDecoder(), 0
    while start := _NOT_SPACE.search(text, at):
        try:
            value, at = decoder.raw_decode(text, start.start())
        except json.JSONDecodeError as error:
            near = text[max(0, error.pos - 20) : error.pos + 20]
            raise ValueError(f"line {line + error.lineno}, column {error.colno} is no JSON ({error.msg}): {near!r}") from None
        for row in value if isinstance(value, list) else [value]:
            if not isinstance(row, dict):
                raise ValueError(f"rows must be JSON objects, not {json.dumps(row)[:40]}")
            yield row


def to_lines(block: Block, force_ascii: bool) -> bytes:
    """Returns one line for each row. Times are written as in ISO 8601, bytes in Base64, and numbers that JSON lacks as null."""
    encoder = json.JSONEncoder(ensure_ascii=force_ascii, allow_nan=False, separators=(",", ":"), default=_plain)
    lines = []
    for row in formats.to_rows(block):
        try:
            lines.append(encoder.encode(row))
        except ValueError:
            lines.append(encoder.encode(_finite(row)))
    return "\n".join([*lines, ""]).encode()


def _plain(value: object) -> object:
    if isinstance(value, np.ndarray | np.generic):
        return _finite(value.tolist())
    if isinstance(value, datetime.date | datetime.time):
        return value.isoformat()
    if isinstance(value, datetime.timedelta):
        return value.total_seconds()
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    if isinstance(value, decimal.Decimal | uuid.UUID):
        return str(value)
    raise TypeError(f"JSON has no form for a {type(value).__name__}")


def _finite(value: object) -> object:
    if isinstance(value, dict):
        return {key: _finite(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return list(map(_finite, value))
    return None if isinstance(value, float) and not math.isfinite(value) else value
