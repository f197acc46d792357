"""The command line of ``make bench``."""

from __future__ import annotations

import argparse
import signal
import sys
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

from sample import BUILT, ROOT

from . import execution, pages, provenance, tables
from .execution import Suite
from .results import Result, save
from .suites import SUITES


def parse(arguments: list[str]) -> argparse.Namespace:
    """Parses the arguments, and exits if they are wrong."""
    parser = argparse.ArgumentParser(prog="make bench", description="Run benchmark suites, and save their results in bin/bench/results.")
    parser.add_argument("suites", nargs="*", metavar="SUITE", help=f"{', '.join(SUITES)} (default: all)")
    parser.add_argument("--on", action="append", metavar="SYSTEM", help="run only the steps of this system, such as Mobula; may be repeated")
    parser.add_argument("--only", default="", metavar="PART", help="run only the steps whose name contains PART")
    parser.add_argument("--rounds", type=int, metavar="N", help="start each step N times")
    parser.add_argument("--minutes", type=float, metavar="N", help="the time limit of each suite (default: 20, multiplied by --rounds)")
    parser.add_argument("--quick", action="store_true", help="only check that the suites work, with one round and mostly tiny sizes")
    parser.add_argument("--json", type=Path, metavar="FILE", help="also save the results of all chosen suites in this file")
    parser.add_argument("--record", action="store_true", help="save the results in tests/bench/results instead, and update the pages")
    parser.add_argument("--pages", action="store_true", help="measure nothing, and update the pages from the recorded results")
    options = parser.parse_args(arguments)
    if options.pages and len(arguments) > 1:
        parser.error("--pages measures nothing and updates all pages, so it takes no suite and no other flag")
    if unknown := [name for name in options.suites if name not in SUITES]:
        parser.error(f"there is no suite {unknown[0]}; choose from {', '.join(SUITES)}")
    if any(value is not None and value <= 0 for value in (options.rounds, options.minutes)):
        parser.error("--rounds and --minutes must be positive")
    if options.record and (options.quick or options.on or options.only or options.rounds):
        parser.error("the pages describe whole suites with their default sizes, so --record excludes --quick, --on, --only and --rounds")
    if options.record and provenance.commit().endswith(provenance.MODIFIED):
        parser.error("a recorded result names its commit, so commit your changes first")
    if not chosen(options):
        parser.error("no step of these suites matches --on and --only")
    return options


def chosen(options: argparse.Namespace) -> dict[str, Suite]:
    """Returns the suites with the steps, rounds and time limits that the options ask for."""
    suites = {}
    for name in options.suites or SUITES:
        suite = SUITES[name]
        steps = [step for step in suite.steps if options.only in step.name and (not options.on or step.system in options.on)]
        if rounds := options.rounds or (1 if options.quick else None):
            steps = [replace(step, rounds=rounds) for step in steps]
        if steps:
            suites[name] = replace(suite, steps=steps, minutes=options.minutes or suite.minutes * (rounds or 1))
    return suites


def main(arguments: list[str]) -> int:
    """Runs the command, and returns its exit status."""
    options = parse(arguments)
    if options.pages:
        pages.write(ROOT)
        return 0
    commit, machine, results = provenance.commit(), provenance.machine(), []
    for name, suite in chosen(options).items():
        date, versions = datetime.now(UTC).isoformat(timespec="seconds"), provenance.versions(suite.packages)
        result = Result(suite=name, commit=commit, date=date, machine=machine, versions=versions, quick=options.quick)
        execution.run(suite, result)
        results.append(result)
        save((ROOT / pages.RESULTS if options.record else BUILT / "results") / f"{name}.json", [result])
        if options.json:
            save(options.json, results)
        print(tables.report(result), flush=True)
    if options.record:
        pages.write(ROOT)
    if failed := [result.suite for result in results if result.failures]:
        print(f"these suites have failures: {', '.join(failed)}", file=sys.stderr)
    return 1 if failed else 0


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # A step has its own session, so this process must kill it.
    sys.exit(main(sys.argv[1:]))
