"""Infers the delimiter and the header of a CSV file from its first lines."""

from __future__ import annotations

import csv
import re
import warnings
from collections import Counter
from collections.abc import Callable, Sequence
from itertools import count, pairwise
from typing import NamedTuple

from mobula.data._io.paths import has_extension

_DELIMITERS = ",;\t|"
_TITLE_ROWS_MAX = 20
_NAMED_DELIMITER = re.compile(r'"?sep=(.)"?\n')
_CODE_FENCE = re.compile(r"```\w*\s*")
_TOTAL = re.compile(rb'"?(grand |sub)?(totals?|sum):?"?', re.IGNORECASE)
_NUMBER = re.compile(r"[-+]?(\d+\.?\d*|\.\d+)([eE][-+]?\d+)?")
_COMMA_NUMBER = re.compile(r"[-+]?\d+([. \xa0\u202f]\d{3})*,\d+([eE][-+]?\d+)?")
_SKIP_ROWS = "read_options=pyarrow.csv.ReadOptions(skip_rows={})"


class Hints(NamedTuple):
    """What is known about a file beside its lines.

    Attributes:
        width: the number of column names that the program has given, or 0.
        quote: the character that quotes cells, or None.
        escape: the character that escapes the next one, or None.
        may_mean_comma: the program has given ParseOptions with the comma, which is also their default.
    """

    path: str
    width: int
    may_have_titles: bool
    warns: bool
    quote: str | None = '"'
    escape: str | None = None
    may_mean_comma: bool = False

    def warn(self, guess: str) -> None:
        """Warns of a guess about the file, unless an earlier pass over the file has done that."""
        if self.warns:
            warnings.warn(f"{self.path}: {guess}", stacklevel=1)


class _Record(NamedTuple):
    """A row that is not blank, and the number of lines before it."""

    line: int
    cells: list[str]

    @property
    def filled(self) -> int:
        """How many cells have something in them."""
        return sum(bool(cell.strip()) for cell in self.cells)


def _records(lines: Sequence[str], delimiter: str, hints: Hints) -> list[_Record]:
    escape = None if hints.escape == hints.quote else hints.escape
    reader = csv.reader(
        lines,
        delimiter=delimiter,
        quotechar=hints.quote,
        escapechar=escape,
        quoting=csv.QUOTE_MINIMAL if hints.quote else csv.QUOTE_NONE,
    )
    found = []
    line = 0
    try:
        for cells in reader:
            if "".join(cells).strip() and not (line == 0 and _NAMED_DELIMITER.fullmatch(lines[0])):
                found.append(_Record(line, cells))
            line = reader.line_num
    except csv.Error:
        pass  # A cell is too long to parse, so only the rows before it are used.
    return found


def _usual_width(rows: Sequence[_Record]) -> int:
    widths = Counter(len(row.cells) for row in rows)
    return max(widths, key=lambda width: (widths[width], width), default=0)


def _is_label(cell: str) -> bool:
    return any(character.isalpha() for character in cell)


def _is_set_apart(rows: Sequence[_Record], at: int) -> bool:
    """Reports whether a blank line or the mark of a comment shows that the rows above a row are not data."""
    return rows[at].line - rows[0].line > at or rows[0].cells[0].startswith("#")


def _is_above_two_names(rows: Sequence[_Record]) -> bool:
    """Reports whether rows with one cell each are followed by a blank row and then by two names.

    This is the only reliable sign of a title above two columns.
    """
    above, row = next(((above, row) for above, row in pairwise(rows) if row.filled > 1), (rows[0], rows[0]))
    return row.line > above.line + 1 and len(row.cells) == 2 and all(map(_is_label, row.cells))


def _is_title(rows: Sequence[_Record], at: int, width: int) -> bool:
    """Reports whether a row is a title above a table with ``width`` columns."""
    row = rows[at]
    has_only_first_cell = row.filled == 1 and bool(row.cells[0].strip())
    # In a table of one or two columns, a row of the right width with one filled cell may be data or the header.
    may_belong_to_table = width <= 2 and len(row.cells) == width
    return has_only_first_cell and (not may_belong_to_table or _is_above_two_names(rows[at:]))


def _is_comment(row: _Record, width: int) -> bool:
    """Reports whether a row is a comment. A row of the table's width is not, because a name may begin with "#"."""
    return row.cells[0].startswith("#") and len(row.cells) != width


def _is_names_above_numbers(rows: Sequence[_Record], at: int) -> bool:
    """Reports whether a row has only names, and one of the next two rows has a number.

    This distinguishes a header from a value in a single text column whose values contain commas or bars.
    """
    has_only_names = all(_is_label(cell) for cell in rows[at].cells if cell)
    has_number_below = any(cell and not _is_label(cell) for row in rows[at + 1 : at + 3] for cell in row.cells)
    return has_only_names and has_number_below


def _header(rows: Sequence[_Record]) -> int:
    """Returns the index of the row that names the columns.

    It is the first row, unless titles or comments precede a row that clearly has names.
    """
    width = _usual_width(rows)
    for at, row in enumerate(rows[:_TITLE_ROWS_MAX]):
        if _is_title(rows, at, width) or _is_comment(row, width):
            continue
        has_table_width = len(row.cells) == width
        is_clearly_header = _is_set_apart(rows, at) or _is_names_above_numbers(rows, at)
        return at if has_table_width and is_clearly_header else 0
    return 0


def lines_to_skip(lines: Sequence[str], delimiter: str, hints: Hints) -> int:
    """Returns how many lines stand above the header, or above the first row of a file without a header.

    Warns if that is a guess.
    """
    rows = _records(lines, delimiter, hints)
    if hints.may_have_titles and lines and _CODE_FENCE.fullmatch(lines[0]):
        raise ValueError("it is a code block of Markdown: remove the lines that begin with ```")
    if not rows or not hints.may_have_titles:
        return int(bool(lines and _NAMED_DELIMITER.fullmatch(lines[0])))
    at = _header(rows)
    only_first_is_apart = [line.isspace() for line in lines[rows[0].line + 1 :][:3]] == [True, False, False]
    if _usual_width(rows) == 1 and (rows[0].cells[0].startswith("# ") or only_first_is_apart):
        remedy = _SKIP_ROWS.format(rows[0].line + 1)
        hints.warn(
            f"read_csv reads one column named {rows[0].cells[0]!r}. If that is a title or a comment, give {remedy}"
        )
    if at and not _is_set_apart(rows, at):
        if delimiter == "," and len(rows[0].cells) == 1 and len(rows[at].cells) == 2:
            raise ValueError(
                f"its header is ambiguous: {rows[0].cells[0]!r} is either a title above the header {rows[at].cells}, "
                "or the name of one column "
                f"whose values have commas. For a title give {_SKIP_ROWS.format(rows[at].line)}, "
                'and for one column give delimiter="\\t"'
            )
        remedy = (
            f"{_SKIP_ROWS.format(rows[at].line)} confirms this, and another number or delimiter= sets another layout"
        )
        hints.warn(f"read_csv takes {rows[at].cells} for the header, and leaves out {rows[0].cells} above it: {remedy}")
    return rows[at].line


def warn_of_totals(last_rows: bytes, delimiter: str, path: str) -> None:
    """Warns if the last row of a file seems to have the totals of the other rows."""
    first, cut, _ = last_rows[-4096:].rstrip().rpartition(b"\n")[2].partition(delimiter.encode())
    if cut and _TOTAL.fullmatch(first):
        warnings.warn(
            f"the last row of {path} begins with {first.decode()}, and is read as data: if it has totals, "
            "filter it out",
            stacklevel=1,
        )


class _Reading:
    """The first lines of a file, split with one candidate delimiter."""

    def __init__(self, lines: Sequence[str], delimiter: str, hints: Hints) -> None:
        self.delimiter = delimiter
        self._quote = hints.quote
        rows = _records(lines, delimiter, hints)
        at = _header(rows) if hints.may_have_titles else 0
        self.guesses_title = bool(at) and not _is_set_apart(rows, at)
        self.rows = [row.cells for row in rows[at:]]
        self.width = hints.width or (len(self.rows[0]) if self.rows else 0)
        self.regular_rows = sum(len(row) == self.width for row in self.rows)
        self.regularity = self.regular_rows / max(1, len(self.rows))
        self.lines_above = rows[at].line if rows else 0
        self._text = "".join(lines[self.lines_above :]) if rows else ""

    def has_whole_quotes(self) -> bool:
        """Reports whether every quote belongs to a quoted cell."""
        if not self._quote:
            return True
        d = re.escape(self.delimiter)
        q = re.escape(self._quote)
        return self._quote not in re.sub(
            f"(?<![^{d}\n]){q}[^{q}]*+(?:{q}{q}[^{q}]*+)*(?:{q}(?![^{d}\n])|\\Z)", "", self._text
        )

    def has_only_decimal_commas(self) -> bool:
        """Reports whether the rows below the first have commas, and all of these stand within numbers."""
        with_commas = [cell.strip() for row in self.rows[1:] or self.rows for cell in row if "," in cell]
        return self.delimiter != "," and bool(with_commas) and all(map(_COMMA_NUMBER.fullmatch, with_commas))

    def is_tab(self) -> bool:
        """Reports whether the delimiter is the tab, and does not merely pad another delimiter.

        A tab is rare within cells.
        """
        return self.delimiter == "\t" and re.search(r"[^,;|\t]\t", self._text) is not None

    def is_not_punctuation(self) -> bool:
        """Reports whether the delimiter is sometimes not followed by white space.

        In a sentence, white space always follows a comma or a semicolon.
        """
        return self.delimiter != "\t" and re.search(re.escape(self.delimiter) + r"[^ \t]", self._text) is not None

    def is_comma_between_numbers(self) -> bool:
        """Reports whether the delimiter is the comma and gives a column of numbers."""
        columns = zip(*self.rows[1:], strict=False)
        return self.delimiter == "," and any(all(map(_NUMBER.fullmatch, column)) for column in columns)


def delimiter(lines: Sequence[str], hints: Hints) -> str:
    """Returns the delimiter that cuts most rows into as many cells as the header.

    Raises ValueError if several fit equally well.
    """
    if lines and (named := _NAMED_DELIMITER.fullmatch(lines[0])):
        return named[1]
    text = "".join(lines)
    default = "\t" if has_extension(hints.path, ["tsv", "tab"]) else ","
    standard = _Reading(lines, default, hints)
    others = [
        _Reading(lines, each, hints)
        for each in _DELIMITERS
        if each not in (default, hints.quote, hints.escape) and each in text
    ]
    if standard.regularity == 1 and standard.width == 1:
        others = [reading for reading in others if not _is_one_column(reading, standard, hints)]
    readings = [reading for reading in (standard, *others) if reading.width > 1 and reading.regular_rows]
    if not readings:
        return default
    best = max((reading.regularity, not reading.guesses_title) for reading in readings)
    readings = [reading for reading in readings if (reading.regularity, not reading.guesses_title) == best]
    evidence: list[Callable[[_Reading], bool]] = [
        lambda reading: reading.delimiter == default == "\t",
        _Reading.has_whole_quotes,
        _Reading.has_only_decimal_commas,
        _Reading.is_tab,
        _Reading.is_not_punctuation,
        _Reading.is_comma_between_numbers,
    ]
    for speaks_for in evidence:
        readings = [reading for reading in readings if speaks_for(reading)] or readings
    if len(readings) > 1:
        first, second = readings[:2]
        doubt = (
            f"its delimiter is ambiguous: {first.delimiter!r} gives the cells {first.rows[0]}, "
            f"and {second.delimiter!r} gives {second.rows[0]}. "
            f"Give one of them, such as delimiter={first.delimiter!r}"
        )
        if not (hints.may_mean_comma and first.delimiter == ","):
            raise ValueError(doubt)
        hints.warn(f"read_csv takes the comma of parse_options, but {doubt}")
    return readings[0].delimiter


def _is_one_column(reading: _Reading, standard: _Reading, hints: Hints) -> bool:
    """Reports whether a file that is valid as one column should be read so, although ``reading`` splits some lines."""
    if reading.guesses_title and reading.delimiter != "\t":
        remedy = _SKIP_ROWS.format(reading.lines_above)
        hints.warn(
            f"read_csv reads one column named {standard.rows[0][0]!r}. "
            f"If that is a title and {reading.rows[0]} is the header, give {remedy}"
        )
        return True
    return len(reading.rows) > 2 and all(len(row) == 1 for row in reading.rows[1:])


def distinct(names: Sequence[str]) -> list[str]:
    """Makes names unique. The second occurrence of a name gets the suffix .1, the third .2, and so on."""
    result: dict[str, None] = {}
    for name in names:
        others = (f"{name}.{n}" for n in count(1))
        result[
            next(other for other in others if other not in result and other not in names) if name in result else name
        ] = None
    return list(result)
