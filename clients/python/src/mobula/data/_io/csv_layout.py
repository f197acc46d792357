"""What the first lines of a CSV file show of how it was saved."""

from __future__ import annotations

import csv
import re
from collections import Counter
from collections.abc import Sequence
from itertools import count
from typing import NamedTuple

_DELIMITERS = ",;\t|"
_TITLE_ROWS_MAX = 20
_COMMA_NUMBER = re.compile(r"[-+]?\d+([. \xa0\u202f]\d{3})*,\d+([eE][-+]?\d+)?")
_POINT_NUMBER = re.compile(r"[-+]?\d*\.\d+([eE][-+]?\d+)?")
_THOUSANDS = re.compile(r"[-+]?[1-9]\d{0,2}[.,]\d{3}")


class Record(NamedTuple):
    """A row that is not blank, and how many lines stand before it."""

    line: int
    cells: list[str]

    @property
    def filled(self) -> int:
        """How many cells have something in them."""
        return sum(bool(cell.strip()) for cell in self.cells)


def records(lines: Sequence[str], delimiter: str) -> list[Record]:
    """Returns the rows of some lines."""
    reader, found, line = csv.reader(lines, delimiter=delimiter), [], 0
    try:
        for cells in reader:
            if "".join(cells).strip():
                found.append(Record(line, cells))
            line = reader.line_num
    except csv.Error:
        pass  # a cell is very long: the rows before it have to do
    return found


def _usual_width(rows: Sequence[Record]) -> int:
    widths = Counter(len(row.cells) for row in rows)
    return max(widths, key=lambda width: (widths[width], width), default=0)


def _is_label(cell: str) -> bool:
    return any(character.isalpha() for character in cell)


def is_set_apart(rows: Sequence[Record], at: int) -> bool:
    """Reports whether a gap, or the mark of a comment, shows that what stands above a row is no data."""
    return rows[at].line > at or rows[0].cells[0].startswith(("#", "sep="))


def header(rows: Sequence[Record]) -> int:
    """Returns which row names the columns: the first, unless titles or comments stand above a row that is clearly one of names."""
    width = _usual_width(rows)
    for at, row in enumerate(rows[:_TITLE_ROWS_MAX]):
        fits = len(row.cells) == width
        is_title = row.filled == 1 and bool(row.cells[0].strip()) and (width > 2 or not fits)
        if is_title or (row.cells[0].startswith(("#", "sep=")) and not fits):
            continue
        # One column of texts with commas or bars in them looks the same, but has no gap below its name and no numbers below its first row.
        numbers_below = any(cell and not _is_label(cell) for other in rows[at + 1 : at + 3] for cell in other.cells)
        all_names = all(_is_label(cell) for cell in row.cells if cell)
        return at if fits and (is_set_apart(rows, at) or (all_names and numbers_below)) else 0
    return 0


def delimiter(lines: Sequence[str]) -> str:
    """Returns the delimiter that cuts the header, and most rows into as many cells. Of equals, the comma."""
    if lines and (named := re.fullmatch(r'"?sep=(.)"?\n', lines[0])):
        return named[1]

    def merit(candidate: str) -> tuple[float, int]:
        rows = records(lines, candidate)
        widths = [len(row.cells) for row in rows[header(rows) :]]
        return (widths.count(widths[0]) / len(widths), widths[0]) if widths and widths[0] > 1 else (0, 0)

    return max(_DELIMITERS, key=merit)


def has_decimal_commas(rows: Sequence[Record]) -> bool:
    """Reports whether some numbers are written as 1,5 and none as 1.5. Those like 1,500 and 1.500 say nothing."""
    cells = [cell.strip() for row in rows for cell in row.cells if not _THOUSANDS.fullmatch(cell.strip())]
    return any(map(_COMMA_NUMBER.fullmatch, cells)) and not any(map(_POINT_NUMBER.fullmatch, cells))


def has_long_ids(rows: Sequence[Record], column: int) -> bool:
    """Reports whether a column has digits only, and some too many for 64 bits: as floats, different ones would be equal."""
    cells = [cell for row in rows[1:] for cell in row.cells[column : column + 1] if cell]
    return all(cell.isdecimal() for cell in cells) and any(len(cell) > 19 or int(cell) >= 2**63 for cell in cells)


def distinct(names: Sequence[str]) -> list[str]:
    """Returns names of which the second of a kind ends in .1, the third in .2, and so on."""
    result: dict[str, None] = {}
    for name in names:
        others = (f"{name}.{n}" for n in count(1))
        result[next(other for other in others if other not in result and other not in names) if name in result else name] = None
    return list(result)
