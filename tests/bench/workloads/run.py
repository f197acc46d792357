"""Measures tasks that do work, on Mobula and on its peers: ``python tests/bench/workloads/run.py``.

It prints the times, whether each goal holds, and where Mobula's CPU time goes. With ``--readme`` it prints only the table of the README.
Ray, Dask and Frisky are installed into environments of their own, which stay for the next run.
"""

from __future__ import annotations

import argparse
import math
import subprocess
import sys
from collections import defaultdict
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent))

from beside_ray import RAY, ROOT, install  # noqa: E402
from peers import FRISKY  # noqa: E402
from rounds import Figures, measure, table  # noqa: E402

DASK = "distributed==2026.8.0"
SYSTEMS = {"mobula": "Mobula", "ray": "Ray 2.60", "dask": "Dask", "frisky": "Frisky", "multiprocessing": "`multiprocessing`", "go": "Mobula, in Go"}
DEFAULT_SYSTEMS = list(SYSTEMS)
SYSTEMS["portable"] = "Mobula, portable"
README_SYSTEMS = ["mobula", "ray", "multiprocessing"]
WORKLOADS = {
    "empty": "5,000 empty tasks",
    "once": "5,000 empty tasks with `max_retries=0`",
    "short": "10,000 independent tasks of 100 µs",
    "long": "2,000 independent tasks of 1 ms",
    "graph": "2,000 steps of two 100 µs tasks, each needing both results of the step before",
    "actor": "5,000 actor calls, one at a time",
    "dicts": "100 tasks that take and return 5,000 small dicts",
}
README_WORKLOADS = [name for name in WORKLOADS if name != "once"]
SWEEPS = {"metg-independent": "METG(50%), independent tasks", "metg-graph": "METG(50%), steps of two tasks"}
IDEAL_SECONDS = {"short": 0.5, "long": 1.0, "graph": 0.2}
GOALS = [
    ("short", "ideal", 0.65),
    ("short", "multiprocessing", 1.5),
    ("long", "ideal", 0.93),
    ("graph", "ray", 14),
    ("actor", "multiprocessing", 1),
    ("dicts", "ray", 1.7),
]
"""Each goal is a workload, what Mobula in Python is compared with, and the least ratio of their speeds."""

Results = dict[tuple[str, str], Figures]


def command(system: str, options: argparse.Namespace) -> list[str]:
    """Returns the command that runs workloads on a system. It installs or builds what the command needs."""
    if system == "go":
        program = ROOT / "bin" / "workloads"
        subprocess.run(["go", "build", "-o", str(program), "."], cwd=HERE, check=True)
        return [str(program)]
    if system == "portable":
        subprocess.run(["make", "portable-build"], cwd=ROOT, stdout=sys.stderr, check=True)
        return ["env", "MOBULA_PORTABLE=1", f"MOBULA_BINARY={ROOT}/bin/portable/mobula", *command("mobula", options)]
    python = sys.executable
    if system == "ray":
        python = options.ray_python or install(ROOT / ".venv-ray", RAY, "numpy")
    elif system == "dask":
        python = options.dask_python or install(ROOT / ".venv-dask", DASK)
    elif system == "frisky":
        python = options.frisky_python or install(ROOT / ".venv-frisky", FRISKY)
    return [str(python), str(HERE / "systems.py"), system]


def measure_all(systems: list[str], workloads: list[str], options: argparse.Namespace) -> Results:
    """Runs the systems in turn, and returns the round with the median time for each system and workload."""
    commands = {system: command(system, options) for system in systems}
    rounds: dict[tuple[str, str], list[Figures]] = defaultdict(list)
    for number in range(max(options.rounds, options.slow_rounds)):
        for system in systems:
            chosen = [workload for workload in workloads if (system, workload) != ("frisky", "actor")]
            if chosen and number < (options.slow_rounds if system == "dask" else options.rounds):
                print(f"round {number + 1}: {system}", file=sys.stderr, flush=True)
                for workload, figures in measure(system, commands[system] + chosen, {}, peer=system in ("ray", "frisky")).items():
                    rounds[system, workload].append(figures)
    return {key: median(found) for key, found in rounds.items()}


def median(rounds: list[Figures]) -> Figures:
    """Returns the round with the median time. A search that has found no efficient length counts as the slowest."""
    return sorted(rounds, key=lambda figures: (math.isnan(figures["seconds"]), figures["seconds"]))[len(rounds) // 2]


def times(results: Results, systems: list[str], workloads: list[str]) -> str:
    rows = []
    for workload in workloads:
        seconds = [results.get((system, workload), {}).get("seconds") for system in systems]
        if workload in SWEEPS:
            rows.append([SWEEPS[workload], "", *("none found" if math.isnan(s) else f"{s * 1e6:,.0f} µs" for s in seconds)])
        else:
            ideal = f"{IDEAL_SECONDS[workload]:.2f} s" if workload in IDEAL_SECONDS else ""
            rows.append([WORKLOADS[workload], ideal, *("" if s is None else f"{s:.2f} s" for s in seconds)])
    return table(["Workload", "Ideal", *(SYSTEMS[system] for system in systems)], rows)


def goals(results: Results) -> str:
    rows = []
    for workload, other, least in GOALS:
        seconds = IDEAL_SECONDS[workload] if other == "ideal" else results.get((other, workload), {}).get("seconds")
        if seconds is not None and ("mobula", workload) in results:
            ratio = seconds / results["mobula", workload]["seconds"]
            rows.append([WORKLOADS[workload], SYSTEMS.get(other, "the ideal"), f"{ratio:.2f}", f"{least:g}", "yes" if ratio >= least else "**no**"])
    for workload, text in WORKLOADS.items():
        if ("portable", workload) in results and ("ray", workload) in results:
            ratio = results["ray", workload]["seconds"] / results["portable", workload]["seconds"]
            rows.append([f"{text}, portable", SYSTEMS["ray"], f"{ratio:.2f}", "1", "yes" if ratio > 1 else "**no**"])
    return table(["Workload", "Compared with", "Ratio of speeds", "Goal", "Holds"], rows)


def profile(results: Results) -> str:
    rows = [
        [WORKLOADS[workload], SYSTEMS[system], *(f"{found[role] * 1e6:,.0f}" for role in ("driver", "node", "workers")), f"{found['switches']:.1f}"]
        for workload in WORKLOADS
        for system in ("mobula", "multiprocessing")
        if (found := results.get((system, workload)))
    ]
    return table(["Per task", "System", "Driver (µs)", "Node (µs)", "Workers, with the task (µs)", "Context switches"], rows)


def main() -> None:
    parser = argparse.ArgumentParser(
        description="Measure tasks that do work, on Mobula and on its peers. The first run installs each peer into .venv-NAME.",
        epilog="workloads:\n" + "\n".join(f"  {name:18}{text}" for name, text in (WORKLOADS | SWEEPS).items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--readme", action="store_true", help="print only the table of the README")
    parser.add_argument("--on", action="extend", nargs="+", choices=SYSTEMS, help="the systems (default: all but portable, the back end for macOS)")
    parser.add_argument("--only", action="extend", nargs="+", choices=[*WORKLOADS, *SWEEPS], help="the workloads (default: all)")
    parser.add_argument("--rounds", type=int, default=3, help="how often each system but Dask runs (default: 3)")
    parser.add_argument("--slow-rounds", type=int, default=1, help="how often Dask runs (default: 1)")
    parser.add_argument("--ray-python", type=Path, help="a Python that has Ray already")
    parser.add_argument("--dask-python", type=Path, help="a Python that has Dask's `distributed` already")
    parser.add_argument("--frisky-python", type=Path, help="a Python that has Frisky already")
    options = parser.parse_args()
    if min(options.rounds, options.slow_rounds) < 1:
        parser.error("each system needs at least one round")
    if options.ray_python:
        SYSTEMS["ray"] = "Ray"  # That Python may have another version.
    systems = options.on or (README_SYSTEMS if options.readme else DEFAULT_SYSTEMS)
    workloads = options.only or (README_WORKLOADS if options.readme else [*WORKLOADS, *SWEEPS])
    results = measure_all(systems, workloads, options)
    print(times(results, systems, workloads))
    if not options.readme:
        print(goals(results), profile(results), sep="\n")


if __name__ == "__main__":
    main()
