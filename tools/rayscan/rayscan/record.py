"""The stored result of a scan, which has names and counts only."""

from __future__ import annotations

import csv
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

FILE = Path(__file__).parents[1] / "names.tsv"


class Row(NamedTuple):
    """A name, the number of packages that have it, its occurrences of each kind, and its state in each mode."""

    name: str
    packages: int
    load: int
    use: int
    probe: int
    switch: str
    bridge: str


def read(file: Path = FILE) -> list[Row]:
    """Returns the stored rows."""
    with file.open(newline="") as source:
        _, *rows = csv.reader(source, delimiter="\t")
    return [Row(row[0], int(row[1]), int(row[2]), int(row[3]), int(row[4]), row[5], row[6]) for row in rows]


def write(rows: Iterable[Row], file: Path = FILE) -> None:
    """Stores the rows in the order of their names."""
    with file.open("w", newline="") as output:
        csv.writer(output, delimiter="\t", lineterminator="\n").writerows([Row._fields, *sorted(rows)])
