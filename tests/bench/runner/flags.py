"""The flags of ``make bench``, and the steps that they choose."""

from __future__ import annotations

import argparse
import os
from dataclasses import replace
from pathlib import Path

from . import provenance
from .execution import Suite
from .suites import SUITES

# Each round that misses the time limit adds a failure to the result, so the number of rounds needs a bound.
ROUNDS_MAX = 10_000


class Once(argparse.Action):
    """Stores the value of a flag, and refuses a second value."""

    def __call__(
        self,
        parser: argparse.ArgumentParser,
        namespace: argparse.Namespace,
        values: object,
        option_string: str | None = None,
    ) -> None:
        if getattr(namespace, self.dest) != self.default:
            parser.error(f"{option_string} may be given only once")
        setattr(namespace, self.dest, values)


def parse(arguments: list[str]) -> argparse.Namespace:
    """Parses the arguments, and exits if they are wrong."""
    parser = argparse.ArgumentParser(
        prog="make bench", description="Run benchmark suites, and save their results in bin/bench/results."
    )
    parser.add_argument("suites", nargs="*", metavar="SUITE", help=f"{', '.join(SUITES)} (default: all)")
    parser.add_argument(
        "--on",
        action="append",
        metavar="SYSTEM",
        help="run only the steps of this system, such as Mobula; may be repeated",
    )
    parser.add_argument(
        "--only", action=Once, default="", metavar="PART", help="run only the steps whose name contains PART"
    )
    parser.add_argument("--rounds", action=Once, type=int, metavar="N", help="start each step N times")
    parser.add_argument(
        "--minutes",
        action=Once,
        type=float,
        metavar="N",
        help="the time limit of each suite (default: 20, multiplied by --rounds)",
    )
    parser.add_argument(
        "--quick", action="store_true", help="only check that the suites work, with one round and mostly tiny sizes"
    )
    parser.add_argument(
        "--json", action=Once, type=Path, metavar="FILE", help="also save the results of all chosen suites in this file"
    )
    parser.add_argument(
        "--record", action="store_true", help="save the results in tests/bench/results instead, and update the pages"
    )
    parser.add_argument(
        "--pages", action="store_true", help="measure nothing, and update the pages from the recorded results"
    )
    options = parser.parse_args(arguments)
    if options.pages and len(arguments) > 1:
        parser.error("--pages measures nothing and updates all pages, so it takes no suite and no other flag")
    if unknown := [name for name in options.suites if name not in SUITES]:
        parser.error(f"there is no suite {unknown[0]}; choose from {', '.join(SUITES)}")
    if any(value is not None and not value > 0 for value in (options.rounds, options.minutes)):
        parser.error("--rounds and --minutes must be positive")
    if options.rounds and options.rounds > ROUNDS_MAX:
        parser.error(f"--rounds must be at most {ROUNDS_MAX}")
    if options.record and (options.quick or options.on or options.only or options.rounds):
        parser.error(
            "the pages describe whole suites with their default sizes, so --record excludes --quick, --on, "
            "--only and --rounds"
        )
    if options.record and provenance.commit().endswith(provenance.MODIFIED):
        parser.error("a recorded result names its commit, so commit your changes first")
    suites = chosen(options)
    for name in options.suites:
        if name not in suites:
            steps = ", ".join(f"{step.name!r} on {step.system!r}" for step in SUITES[name].steps)
            parser.error(f"no step of {name} matches --on and --only; its steps are {steps}")
    if not suites:
        parser.error("no step of these suites matches --on and --only")
    for system in options.on or []:
        if not any(step.system == system for suite in suites.values() for step in suite.steps):
            parser.error(f"--on {system!r} matches none of the chosen steps")
    if options.json and not writable(options.json):
        parser.error(f"--json cannot write a file at {options.json.absolute()}")
    return options


def writable(path: Path) -> bool:
    """Reports whether a file can be replaced, or created with its missing directories."""
    nearest = next(each for each in (path, *path.absolute().parents) if os.access(each, os.F_OK))
    return os.access(nearest, os.W_OK) and (not path.is_dir() if nearest == path else nearest.is_dir())


def chosen(options: argparse.Namespace) -> dict[str, Suite]:
    """Returns the suites with the steps, rounds and time limits that the options ask for."""
    suites = {}
    for name in options.suites or SUITES:
        suite = SUITES[name]
        steps = [
            step for step in suite.steps if options.only in step.name and (not options.on or step.system in options.on)
        ]
        if rounds := options.rounds or (1 if options.quick else None):
            steps = [replace(step, rounds=rounds) for step in steps]
        if steps:
            suites[name] = replace(suite, steps=steps, minutes=options.minutes or suite.minutes * (rounds or 1))
    return suites
