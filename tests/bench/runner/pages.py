"""Fills the generated blocks of the result pages and of the README from the recorded results.

A block begins with one of these comments, and ends with ``<!-- end bench -->``::

    <!-- bench SUITE -->                                    the description of the run, with its failures
    <!-- bench SUITE TABLE [peer=NAME] [columns="A;B"] -->  a table
"""

from __future__ import annotations

import re
import shlex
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


def parse(marker: str) -> tuple[str, str | None, list[str] | None, str | None]:
    """Returns the suite, the table, the columns and the peer that a block asks for."""
    wrong = f'the marker `{marker}` does not have the form SUITE [TABLE [peer=NAME] [columns="A;B"]]'
    try:
        suite, *words = shlex.split(marker)
        options = dict(word.split("=", 1) for word in words[1:])
    except ValueError:
        raise ValueError(wrong) from None
    if len(options.keys() & {"peer", "columns"}) != len(words[1:]):
        raise ValueError(wrong)
    return (
        suite,
        words[0] if words else None,
        options["columns"].split(";") if "columns" in options else None,
        options.get("peer"),
    )


def generate(root: Path) -> dict[Path, str]:
    """Returns the text that each page should have. Raises ValueError if a marker is malformed."""
    results = recorded(root)

    def fill(block: re.Match[str]) -> str:
        suite, name, columns, peer = parse(block[1])
        if suite not in results:
            text = "No run is recorded."
        else:
            text = tables.table(results[suite], name, columns, peer) if name else tables.description(results[suite])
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
            suite, name, columns, peer = parse(marker)
            if root / RESULTS / f"{suite}.md" not in pages:
                found.append(f"{path.relative_to(root)}: the marker `{marker}` names an unknown suite")
            elif name and suite in results and not results[suite].failures:
                # A failed step may explain missing samples.
                known = {cell.column for cell in results[suite].cells if cell.table == name}
                if not known or {*(columns or []), peer} - {*known, None}:
                    found.append(
                        f"{path.relative_to(root)}: the marker `{marker}` names a table or a column without samples"
                    )
    for suite, result in results.items():
        markers = map(parse, BLOCK.findall(pages.get(root / RESULTS / f"{suite}.md", "")))
        shown = [(name, columns) for source, name, columns, _ in markers if source == suite]
        if (None, None) not in shown:
            found.append(f"{suite}.md does not describe its run")
        for table, column in dict.fromkeys((cell.table, cell.column) for cell in result.cells):
            if not any(name == table and (columns is None or column in columns) for name, columns in shown):
                found.append(f"{suite}.md does not show the column {column} of the table {table}")
    return found
