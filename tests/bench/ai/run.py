"""Measures the work of AI programs on Mobula and on its peers: ``make bench-ai``.

Run it with a Python that has Mobula and torch. It prints the times, whether each goal holds, and the CPU times.
"""

from __future__ import annotations

import argparse
import json
import statistics
import sys
from collections import defaultdict
from importlib.metadata import version
from pathlib import Path
from typing import NamedTuple

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parent))

from beside_ray import RAY, ROOT, figure, install  # noqa: E402
from peers import FRISKY, MONARCH  # noqa: E402
from rounds import Figures, measure, table  # noqa: E402

WORKLOADS = {
    "weights": "A state dict of 200 MB is put five times, and four tasks get it each time",
    "writes": "That state dict, with tasks that write to every page",
    "actors": "Eight actors that use torch start and answer",
    "max-calls": "Eight torch tasks with `max_calls=1`",
    "tensors": "2,000 calls with two small tensors",
    "dataclass": "2,000 calls with an instance of a dataclass from the script",
    "options": "4,000 calls, each with its own `.options(name=…)`",
    "calls": "5,000 actor calls, one at a time",
}
PROGRAMS = [
    ("with_torch.py", ["weights"]),
    ("with_torch.py", ["writes"]),
    ("with_torch.py", ["actors"]),
    ("with_torch.py", ["tensors", "max-calls"]),
    ("without_torch.py", ["dataclass", "options", "calls"]),
]
"""Each program starts its system anew. So no workload finds a store that another has used, and the actors find no worker that has torch."""


class System(NamedTuple):
    """A column of the table. ``package`` is what must be installed for a peer."""

    title: str
    package: str | None
    workloads: list[str]
    variables: dict[str, str]


SYSTEMS = {
    "mobula": System("Mobula", None, [*WORKLOADS], {}),
    "mobula-no-polling": System("Mobula without polling", None, [*WORKLOADS], {"MOBULA_BUSY_POLL": "0"}),
    "ray": System("Ray", RAY, [*WORKLOADS], {}),
    "ray-zero-copy": System("Ray with zero-copy tensors", RAY, ["weights", "writes"], {"RAY_ENABLE_ZERO_COPY_TORCH_TENSORS": "1"}),
    "frisky": System("Frisky", FRISKY, ["weights", "writes", "tensors", "dataclass"], {}),
    "monarch": System("Monarch", MONARCH, ["actors", "calls"], {}),
}
DEFAULT_SYSTEMS = ["mobula", "ray", "ray-zero-copy"]


class Row(NamedTuple):
    """A figure of a workload. ``goals`` has the least ratio of a peer's figure to Mobula's."""

    workload: str
    goals: dict[str, float]
    figure: str = "seconds"

    @property
    def title(self) -> str:
        return WORKLOADS[self.workload] + {"memory": ": memory (PSS)", "with_start": ", including the system's start"}.get(self.figure, "")


ROWS = [
    Row("weights", {"ray": 10, "ray-zero-copy": 3}),
    Row("writes", {"ray": 1}),
    Row("actors", {"ray": 5}),
    Row("actors", {}, "with_start"),
    Row("actors", {"ray": 3}, "memory"),
    Row("max-calls", {"ray": 20}),
    Row("tensors", {"ray": 8}),
    Row("dataclass", {"ray": 8}),
    Row("options", {"ray": 10}),
    Row("calls", {"ray": 10}),
]

Results = dict[tuple[str, str], list[Figures]]
"""The figures of each round, by system and workload."""


def python_of(system: System, options: argparse.Namespace) -> Path:
    """Returns a Python that has the system, and installs the system if necessary."""
    if system.package is None:
        return Path(sys.executable)
    packages = sorted({peer.package for peer in SYSTEMS.values() if peer.package})
    return options.peer_python or install(ROOT / ".venv-ai-peers", *packages, "numpy", f"torch=={version('torch').partition('+')[0]}")


def measure_all(options: argparse.Namespace) -> Results:
    """Runs each program on the systems in turn. Every other round reverses their order."""
    pythons = {name: python_of(SYSTEMS[name], options) for name in options.on}
    results: Results = defaultdict(list)
    for number in range(options.rounds):
        for script, workloads in PROGRAMS:
            for name in reversed(pythons) if number % 2 else pythons:
                system = SYSTEMS[name]
                if chosen := [workload for workload in workloads if workload in options.only and workload in system.workloads]:
                    command = [str(pythons[name]), str(HERE / script), name, *chosen]
                    for workload, figures in measure(name, command, system.variables, peer=system.package is not None).items():
                        print(f"round {number + 1}: {workload} on {name}: {figures['seconds']:.3f} s", file=sys.stderr, flush=True)
                        results[name, workload].append(figures)
    return results


def values(results: Results, system: str, row: Row) -> list[float]:
    return [figures[row.figure] for figures in results.get((system, row.workload), [])]


def medians(results: Results, heading: str, systems: list[str], rows: list[Row]) -> str:
    lines = []
    for row in rows:
        unit = "GB" if row.figure == "memory" else "s"
        cells = [f"{figure(statistics.median(found))} {unit}" if (found := values(results, system, row)) else "" for system in systems]
        if any(cells):
            lines.append([row.title, *cells])
    return table([heading, *(SYSTEMS[system].title for system in systems)], lines)


def goals(results: Results) -> str:
    """Returns the table of the goals. It compares the systems within each round, because the machine's speed changes between rounds."""
    lines = []
    for row in ROWS:
        for peer, least in row.goals.items():
            if ratios := [theirs / ours for ours, theirs in zip(values(results, "mobula", row), values(results, peer, row), strict=False)]:
                ratio, spread = statistics.median(ratios), f"{figure(min(ratios))} to {figure(max(ratios))}"
                lines.append([row.title, SYSTEMS[peer].title, figure(ratio), spread, f"{least:g}", "yes" if ratio >= least else "**no**"])
    return table(["Workload", "Compared with", "Times better", "Range", "Goal", "Holds"], lines)


def main() -> None:
    parser = argparse.ArgumentParser(
        description="Measure the work of AI programs on Mobula and on its peers. The first run installs the peers and torch into .venv-ai-peers.",
        epilog="workloads:\n" + "\n".join(f"  {name:12}{text}" for name, text in WORKLOADS.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--on", nargs="+", choices=SYSTEMS, default=DEFAULT_SYSTEMS, help=f"the systems (default: {' '.join(DEFAULT_SYSTEMS)})")
    parser.add_argument("--only", nargs="+", choices=WORKLOADS, default=[*WORKLOADS], help="the workloads (default: all)")
    parser.add_argument("--rounds", type=int, default=3, help="how often each workload runs on each system (default: 3)")
    parser.add_argument("--peer-python", type=Path, help="a Python that has torch and the chosen peers already")
    parser.add_argument("--json", type=Path, metavar="FILE", help="write the figures of every round there")
    options = parser.parse_args()
    if options.rounds < 1:
        parser.error("each system needs at least one round")
    if not any(workload in SYSTEMS[system].workloads for system in options.on for workload in options.only):
        parser.error("none of these workloads runs on these systems")
    results = measure_all(options)
    cpu_rows = [Row(workload, {}, "cpu") for workload in WORKLOADS if workload != "max-calls"]  # its workers exit, so their time is unknown
    print(medians(results, "Workload", options.on, ROWS), goals(results), medians(results, "CPU time", options.on, cpu_rows), sep="\n")
    if options.json:
        records = [{"system": system, "workload": workload, "rounds": rounds} for (system, workload), rounds in results.items()]
        options.json.write_text(json.dumps(records, indent=1) + "\n")


if __name__ == "__main__":
    main()
