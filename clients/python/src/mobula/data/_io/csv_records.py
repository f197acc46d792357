"""Cutting the text of a CSV file between its rows.

Arrow would accept a quote that is never closed, so the quotes are checked here.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any

from mobula.data._io.text import count_lines
from mobula.data._lazy import np

_ROW_BYTES_MAX = 1 << 30
_SHORT_BYTES = 4096
"""Up to this length, a regular expression checks a text about as fast as NumPy does."""
_LINE = re.compile(rb"[^\r\n]*+(?:\r\n?|\n)")


class Grammar:
    """The regular expressions that match rows, for given Arrow ParseOptions.

    A quote is special only at the start of a cell. A quoted cell that contains a line break must end with its closing
    quote. If it does not, the supposed closing quote most likely opens a cell of a later row, and all rows in between
    would become one cell.
    """

    def __init__(self, options: Any) -> None:
        self.quote: bytes = (options.quote_char or "").encode()
        self._escape: bytes = (options.escape_char or "").encode()
        self._ignores_empty_lines: bool = options.ignore_empty_lines
        delimiter, quote, escape = (re.escape(each) for each in (options.delimiter.encode(), self.quote, self._escape))
        escaped = [escape + b"."] if escape else []
        doubled = [quote * 2] if options.double_quote else []

        def text(excluded: bytes, exceptions: list[bytes]) -> bytes:
            plain = b"[^%s]*+" % excluded
            return b"(?>%s(?:(?:%s)%s)*)" % (plain, b"|".join(exceptions), plain) if exceptions else plain

        def row(quoted: list[bytes]) -> bytes:
            cells = [
                b"(?<![^%s\r\n])%s(?:%s)" % (delimiter, quote, b"|".join(quoted)),
                b"(?<=[^%s\r\n])%s" % (delimiter, quote),
            ]
            return text(quote + escape + b"\r\n", escaped + (cells if quote else [])) + b"(?>\r\n?|\n)"

        in_lines, in_line = (
            (text(quote + escape + ends, escaped + doubled) + quote for ends in (b"", b"\r\n")) if quote else (b"", b"")
        )
        valid = row([in_lines + b"(?= *[%s\r\n])" % delimiter, in_line])
        self.row = re.compile(valid, re.DOTALL)
        self.row_as_arrow_reads_it = re.compile(row([in_lines]), re.DOTALL)
        self._rows = re.compile(b"(?:%s)*" % valid, re.DOTALL)
        self._separators: bytes = options.delimiter.encode() + b"\r\n"
        self._may_be_standard = bool(quote and doubled and not escape)

    def _is_standard(self, data: bytes, end: int) -> bool:
        """Reports whether the lines before ``end`` follow RFC 4180, as most files do.

        This check is faster than a regular expression. In such lines, opening and closing quotes alternate, and each
        quote has a separator or another quote on its outer side.
        """
        text = np.frombuffer(data, np.uint8, end)
        quotes = np.flatnonzero(text == self.quote[0])
        is_allowed: Any = np.zeros(256, np.bool_)
        is_allowed[list(self._separators + self.quote)] = True
        # Before a quote at the very start, the index -1 finds the line break that ends the text.
        outer = text.take(quotes[::2] - 1), text.take(quotes[1::2] + 1)
        return len(quotes) % 2 == 0 and all(is_allowed.take(side).all() for side in outer)

    def end_of_rows(self, data: bytes) -> int:
        """Returns where the last whole and valid row at the start of a text ends."""
        stop = len(data) - data.endswith(b"\r")  # A line feed may follow.
        end = data.rfind(b"\n", 0, stop) + 1 or data.rfind(b"\r", 0, stop) + 1
        if not any(special in data for special in (self.quote, self._escape) if special):
            return end
        if self._may_be_standard and end > _SHORT_BYTES and self._is_standard(data, end):
            return end
        rows = self._rows.match(data, 0, stop)
        return rows.end() if rows else 0

    def lines_before(self, data: bytes, number: int) -> int:
        """Returns how many lines stand before a row of a text. Rows are numbered from 1, as in Arrow's errors."""
        for row in self.row.finditer(data):
            number -= not self._ignores_empty_lines or bool(row[0].strip(b"\r\n"))
            if number == 0:
                return count_lines(data[: row.start()])
        return 0


class Records:
    """Returns a text in whole rows. ``lines`` is the number of lines consumed so far."""

    def __init__(self, read: Callable[[int], bytes]) -> None:
        self._read = read
        self._held = b""
        self._has_ended = False
        self.lines = 0

    def _fill(self, size: int) -> None:
        while len(self._held) < size and not self._has_ended:
            more = self._read(size - len(self._held))
            self._has_ended = not more
            self._held += more or (b"\n" if self._held and not self._held.endswith(b"\n") else b"")

    def _take(self, size: int) -> bytes:
        taken, self._held = self._held[:size], self._held[size:]
        self.lines += count_lines(taken)
        return taken

    def peek(self, size: int) -> bytes:
        """Returns the next whole lines that fit in ``size`` bytes, but at least one, without consuming them."""
        while True:
            self._fill(size + 1)
            end = (
                len(self._held)
                if self._has_ended
                else max(self._held.rfind(b"\n", 0, size), self._held.rfind(b"\r", 0, size)) + 1
            )
            if end or self._has_ended:
                return self._held[:end]
            size *= 2

    def line(self) -> bytes:
        """Returns the next line, ignoring quotes. Returns empty bytes at the end."""
        self.peek(1 << 10)
        line = _LINE.match(self._held)
        return self._take(line.end() if line else 0)

    def row(self, grammar: Grammar, *, keep: bool = False) -> bytes:
        """Returns the next row, or empty bytes at the end. With ``keep``, the row is not consumed."""
        stop = self._end_of_rows(grammar, 256)
        end = row.end() if (row := grammar.row.match(self._held, 0, stop)) else 0
        return self._held[:end] if keep else self._take(end)

    def rows(self, grammar: Grammar, size: int) -> bytes:
        """Returns about ``size`` bytes of whole rows, or empty bytes at the end."""
        return self._take(self._end_of_rows(grammar, size))

    def _end_of_rows(self, grammar: Grammar, size: int) -> int:
        while True:
            self._fill(size)
            head = self._held[:size]
            if (end := grammar.end_of_rows(head)) or not head:
                return end
            is_all = self._has_ended and size >= len(self._held)
            if is_all or size >= _ROW_BYTES_MAX or grammar.row_as_arrow_reads_it.match(head.removesuffix(b"\r")):
                start = head[:60].splitlines()[0].decode(errors="replace")
                raise ValueError(
                    f"line {self.lines + 1} has a quote that opens a cell and is not closed at the end of a cell: "
                    f"{start!r}\n"
                    "If quotes in this file are ordinary characters, "
                    "give parse_options=pyarrow.csv.ParseOptions(quote_char=False)"
                )
            size *= 2
