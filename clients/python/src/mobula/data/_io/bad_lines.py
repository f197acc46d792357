"""Finds the rows of a text file that cannot be parsed, so that a run can leave out only those."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Protocol, Self, TypeAlias, TypeVar

from mobula.data._blocks import columns, tables
from mobula.data._engine.bad_rows import Skipper
from mobula.data._io.text import count_lines


class Rows(Protocol):
    """Whole rows of a file, as text."""

    @property
    def data(self) -> bytes:
        """The text, in UTF-8."""
        ...

    @property
    def lines_above(self) -> int:
        """The number of lines of the file before the text."""
        ...

    def texts(self) -> Sequence[bytes]:
        """Returns the text of each row, or nothing if the rows of the file cannot be parsed by themselves."""
        ...

    def with_text(self, data: bytes, lines_above: int) -> Self:
        """Returns rows of the same file with another text."""
        ...


_R = TypeVar("_R", bound=Rows)
_T = TypeVar("_T")

Handler: TypeAlias = Callable[[Rows, ValueError], None]
"""A function that receives a row that cannot be parsed, and its error."""


def results(rows: _R, function: Callable[[_R], _T], on_error: Handler | None) -> Iterator[_T]:
    """Yields the result of a function for some rows.

    If the function fails and there is a handler, the rows are halved repeatedly until the failing rows are found.
    """
    try:
        result = function(rows)
    except ValueError as error:
        if on_error is None or not (texts := rows.texts()):
            raise
        if len(texts) == 1:
            on_error(rows, error)
            return
    else:
        yield result
        return
    middle = sum(map(len, texts[: len(texts) // 2]))
    del texts
    first, second = rows.data[:middle], rows.data[middle:]
    yield from results(rows.with_text(first, rows.lines_above), function, on_error)
    yield from results(rows.with_text(second, rows.lines_above + count_lines(first)), function, on_error)


def ignore(row: Rows, error: ValueError) -> None:
    """Ignores a bad row during type inference. The row is reported later, when it is parsed."""


def report(skipper: Skipper, operator: str, path: str, row: Rows, error: ValueError) -> None:
    """Passes a bad row to the task's skipper."""
    line = row.lines_above + 1
    values = {"path": path, "line": line, "text": row.data.rstrip(b"\r\n").decode(errors="backslashreplace")}
    described = tables.table({name: columns.to_arrow([value]) for name, value in values.items()})
    skipper.skip(operator, skipper.failure(error), described, f"{path}:{line}")
