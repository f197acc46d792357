"""Connects a suite's Python program to the runner. sample.go does the same for Go.

The runner starts a program in an empty directory, with these variables:

* ``BENCH_SAMPLES`` names a file. The program appends one JSON object per line, with the fields that `record` writes.
* ``BENCH_SYSTEM`` names the system to measure, such as "Mobula" or "Ray".
* ``BENCH_QUICK`` is "1" if the program should use tiny sizes, which only show that it works.
"""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Callable
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
BUILT = ROOT / "bin" / "bench"
"""The directory of the programs and files that the runner has built for the suites."""
SYSTEM = os.environ.get("BENCH_SYSTEM", "")
QUICK = os.environ.get("BENCH_QUICK") == "1"


def record(table: str, case: str, unit: str, *values: float, column: str = SYSTEM) -> None:
    """Adds samples to a cell of a table.

    The unit of a rate ends in "/s". Without values, the cell says that none was found.
    """
    with Path(os.environ["BENCH_SAMPLES"]).open("a") as file:
        file.write(
            json.dumps(
                {"table": table, "case": case, "column": column, "unit": unit, "values": values}, allow_nan=False
            )
            + "\n"
        )


def main(*functions: Callable[..., object]) -> None:
    """Calls the function that the program's first argument names, with the remaining arguments."""
    if "BENCH_SAMPLES" not in os.environ:  # Only the runner's environment keeps the peers off the network.
        sys.exit("run this program with `make bench`")
    {function.__name__: function for function in functions}[sys.argv[1]](*sys.argv[2:])
