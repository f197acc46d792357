"""Fills the generated blocks of the result pages and of the README from the recorded results.

A block begins with one of these comments, and ends with ``<!-- end bench -->``::

    <!-- bench SUITE -->                                    the description of the run, with its failures
    <!-- bench SUITE TABLE [peer=NAME] [columns="A;B"] -->  a table

A table may also have ``cases="CASE=LABEL;CASE=LABEL"``. It then shows only those cases, under their labels.
"""

from __future__ import annotations

import re
import shlex
from dataclasses import dataclass, replace
from pathlib import Path

from . import tables
from .results import Result, load

RESULTS = Path("tests/bench/results")
MARKER = re.compile(r"<!--\s*(?:end\s+)?bench\b[^\n]*")
# A block contains no marker. Otherwise a block without an end would swallow the text up to the end of the next block.
BLOCK = re.compile(rf"<!-- bench ([^\n]+) -->\n(?:(?!{MARKER.pattern}).)*?<!-- end bench -->", re.DOTALL)


def recorded(root: Path) -> dict[str, Result]:
    """Returns the recorded results of a checkout by suite."""
    return {result.suite: result for path in sorted((root / RESULTS).glob("*.json")) for result in load(path)}


@dataclass(frozen=True, slots=True)
class Request:
    """What a block asks for. Without a table, that is the description of the run."""

    suite: str
    table: str | None
    columns: list[str] | None
    peer: str | None
    labels: dict[str, str]
    """The labels of the chosen cases. If it is empty, the block shows all cases under their own names."""

    def text(self, result: Result) -> str:
        """Returns the content of the block."""
        if self.table is None:
            return tables.description(result)
        if self.labels:
            cells = [
                replace(cell, case=label)
                for case, label in self.labels.items()
                for cell in result.cells
                if cell.case == case
            ]
            result = replace(result, cells=cells)
        return tables.table(result, self.table, self.columns, self.peer)


def parse(marker: str) -> Request:
    """Returns what a block asks for."""
    wrong = (
        f"the marker `{marker}` does not have the form "
        'SUITE [TABLE [peer=NAME] [columns="A;B"] [cases="CASE=LABEL;CASE=LABEL"]]'
    )
    try:
        suite, *words = shlex.split(marker)
        options = dict(word.split("=", 1) for word in words[1:])
        labels = dict(case.split("=", 1) for case in options["cases"].split(";")) if "cases" in options else {}
    except ValueError:
        raise ValueError(wrong) from None
    if len(options.keys() & {"peer", "columns", "cases"}) != len(words[1:]):
        raise ValueError(wrong)
    columns = options["columns"].split(";") if "columns" in options else None
    return Request(suite, words[0] if words else None, columns, options.get("peer"), labels)


def generate(root: Path) -> dict[Path, str]:
    """Returns the text that each page should have. Raises ValueError if a marker is malformed."""
    results = recorded(root)

    def fill(block: re.Match[str]) -> str:
        request = parse(block[1])
        text = request.text(results[request.suite]) if request.suite in results else "No run is recorded."
        return f"<!-- bench {block[1]} -->\n\n{text}\n\n<!-- end bench -->"

    def page(path: Path) -> str:
        text = path.read_text()
        if stray := MARKER.search(BLOCK.sub("", text)):
            raise ValueError(f"{path}: the marker `{stray[0]}` is malformed, or its block lacks a beginning or an end")
        try:
            return BLOCK.sub(fill, text)
        except ValueError as error:
            raise ValueError(f"{path}: {error}") from None

    return {path: page(path) for path in (root / "README.md", *sorted((root / RESULTS).glob("*.md")))}


def write(root: Path) -> None:
    """Updates the generated blocks."""
    for path, text in generate(root).items():
        path.write_text(text)


def problems(root: Path) -> list[str]:
    """Reports stale pages, unknown names in markers, samples that no page shows, and pages without their run."""
    results = recorded(root)
    pages = generate(root)
    stale = [path.relative_to(root) for path, text in pages.items() if path.read_text() != text]
    found = [f"{path} differs from the results: run `make bench BENCH_FLAGS=--pages`" for path in stale]
    for path, text in pages.items():
        for marker in BLOCK.findall(text):
            request = parse(marker)
            suite, name = request.suite, request.table
            if root / RESULTS / f"{suite}.md" not in pages:
                found.append(f"{path.relative_to(root)}: the marker `{marker}` names an unknown suite")
            elif name and suite in results and not results[suite].failures:
                # A failed step may explain missing samples.
                cells = [cell for cell in results[suite].cells if cell.table == name]
                if (
                    not cells
                    or {*(request.columns or []), request.peer} - {None, *(cell.column for cell in cells)}
                    or request.labels.keys() - {cell.case for cell in cells}
                ):
                    found.append(
                        f"{path.relative_to(root)}: the marker `{marker}` names a table, a column or a case "
                        "without samples"
                    )
    for suite, result in results.items():
        requests = map(parse, BLOCK.findall(pages.get(root / RESULTS / f"{suite}.md", "")))
        shown = [(r.table, r.columns) for r in requests if r.suite == suite and not r.labels]
        if (None, None) not in shown:
            found.append(f"{suite}.md does not describe its run")
        for table, column in dict.fromkeys((cell.table, cell.column) for cell in result.cells):
            if not any(name == table and (columns is None or column in columns) for name, columns in shown):
                found.append(f"{suite}.md does not show the column {column} of the table {table}")
    return found
