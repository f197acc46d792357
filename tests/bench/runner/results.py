"""The JSON format of results. A file is a list with one `Result` for each of its suites."""

from __future__ import annotations

import json
import math
import re
from dataclasses import asdict, dataclass, field
from pathlib import Path

FORMAT = 1


@dataclass(frozen=True, slots=True)
class Cell:
    """The samples of one cell of a table, in the order in which they were measured."""

    table: str
    case: str
    column: str
    unit: str
    values: list[float] = field(default_factory=list)


@dataclass(slots=True, kw_only=True)
class Result:
    """One run of one suite."""

    format: int = FORMAT
    suite: str
    commit: str
    date: str
    machine: str
    versions: dict[str, str]
    quick: bool = False
    seconds: int = 0
    failures: list[str] = field(default_factory=list)
    cells: list[Cell] = field(default_factory=list)

    def add(self, new: Cell) -> None:
        """Adds samples to their cell, with six significant digits.

        Raises ValueError if they are invalid or the cell has another unit.
        """
        if not all(isinstance(name, str) for name in (new.table, new.case, new.column, new.unit)):
            raise ValueError(f"the table, the case, the column and the unit must be strings in {new}")
        if not all(isinstance(value, int | float) and math.isfinite(value) for value in new.values):
            raise ValueError(f"{new.case} has a value that is not a finite number")
        cell = next((c for c in self.cells if (c.table, c.case, c.column) == (new.table, new.case, new.column)), None)
        if cell is None:
            self.cells.append(cell := Cell(new.table, new.case, new.column, new.unit))
        if cell.unit != new.unit:
            raise ValueError(f"{new.case} has samples in {cell.unit} and in {new.unit}")
        cell.values.extend(float(f"{value:.6g}") for value in new.values)


def save(path: Path, results: list[Result]) -> None:
    """Writes results, with each cell on one line."""
    text = json.dumps([asdict(result) for result in results], indent=1, ensure_ascii=False, allow_nan=False)
    text = re.sub(
        r'\{\n +"table":.*?\n +\}',
        lambda cell: json.dumps(json.loads(cell[0]), ensure_ascii=False),
        text,
        flags=re.DOTALL,
    )
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text + "\n")


def load(path: Path) -> list[Result]:
    """Reads results. Raises ValueError if they have another version of the format."""
    entries = json.loads(path.read_text())
    if any(entry.get("format") != FORMAT for entry in entries):
        raise ValueError(f"{path} does not have format {FORMAT}")
    return [Result(**entry | {"cells": [Cell(**cell) for cell in entry["cells"]]}) for entry in entries]
