"""Formats results as Markdown."""

from __future__ import annotations

from statistics import median

from .results import Cell, Result

# A table with more columns has no room for the ranges of its samples.
RANGE_COLUMNS_MAX = 3


def number(value: float) -> str:
    """Returns three significant digits, or a whole number from 100 upwards."""
    return f"{value:,.0f}" if abs(value) >= 100 else f"{value:.3g}"


def figure(cell: Cell | None, with_range: bool) -> str:
    """Returns the median of a cell with its unit, and optionally its lowest and highest sample."""
    if cell is None:
        return ""
    if not cell.values:
        return "none found"
    text = f"{number(median(cell.values))} {cell.unit}".strip().replace(" /", "/")
    low = number(min(cell.values))
    high = number(max(cell.values))
    return f"{text} ({low} to {high})" if with_range and low != high else text


def times_better(ours: Cell | None, theirs: Cell | None) -> str:
    """Returns the ratio of two medians, in bold if Mobula loses.

    A higher rate is better, and otherwise a lower figure is.
    """
    if not (ours and theirs and ours.values and theirs.values):
        return ""
    above, below = (median(cell.values) for cell in ((ours, theirs) if ours.unit.endswith("/s") else (theirs, ours)))
    if not below:
        return ""
    return number(above / below) if above >= below else f"**{number(above / below)}**"


def table(result: Result, name: str, columns: list[str] | None = None, peer: str | None = None) -> str:
    """Returns a table with the chosen columns, or with all.

    If a peer is given, a last column compares Mobula with it.
    """
    cells = {(cell.case, cell.column): cell for cell in result.cells if cell.table == name}
    if not cells:
        return "The run has no samples for this table."
    columns = columns or list(dict.fromkeys(column for _, column in cells))
    header = ["Case", *columns, *([f"Times better than {peer}"] if peer else [])]
    lines = ["| " + " | ".join(header) + " |", "|---|" + "--:|" * (len(header) - 1)]
    for case in dict.fromkeys(case for case, _ in cells):
        row = [case, *(figure(cells.get((case, column)), len(columns) <= RANGE_COLUMNS_MAX) for column in columns)]
        if peer:
            row.append(times_better(cells.get((case, "Mobula")), cells.get((case, peer))))
        lines.append("| " + " | ".join(row) + " |")
    return "\n".join(lines)


def description(result: Result) -> str:
    """Returns the command, the commit, the machine and the versions of a run, and its failures."""
    versions = ", ".join(f"{name} {version}" for name, version in result.versions.items())
    text = (
        f"`make bench SUITES={result.suite}` measured commit {result.commit} on {result.date[:10]}, "
        f"in {result.seconds} s.\n"
    )
    text += f"Machine: {result.machine}. Versions: {versions}."
    if result.quick:
        text += "\n\nThis quick run used tiny sizes, so its figures mean nothing."
    return text + "".join(f"\n\n**Failed:** {failure}." for failure in result.failures)


def report(result: Result) -> str:
    """Returns the description and all tables of a run."""
    names = dict.fromkeys(cell.table for cell in result.cells)
    return (
        "\n\n".join(
            [f"# {result.suite}", description(result), *(f"## {name}\n\n{table(result, name)}" for name in names)]
        )
        + "\n"
    )
