"""The command line of ``make bench``."""

from __future__ import annotations

import argparse
import contextlib
import os
import signal
import sys
from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

from sample import BUILT, ROOT

from . import execution, pages, provenance, tables
from .execution import Suite
from .results import Result, save
from .suites import SUITES

# Each round that misses the time limit adds a failure to the result, so the number of rounds needs a bound.
ROUNDS_MAX = 10_000


class Once(argparse.Action):
    """Stores the value of a flag, and refuses a second value."""

    def __call__(self, parser: argparse.ArgumentParser, namespace: argparse.Namespace, values: object, option_string: str | None = None) -> None:
        if getattr(namespace, self.dest) != self.default:
            parser.error(f"{option_string} may be given only once")
        setattr(namespace, self.dest, values)


def parse(arguments: list[str]) -> argparse.Namespace:
    """Parses the arguments, and exits if they are wrong."""
    parser = argparse.ArgumentParser(prog="make bench", description="Run benchmark suites, and save their results in bin/bench/results.")
    parser.add_argument("suites", nargs="*", metavar="SUITE", help=f"{', '.join(SUITES)} (default: all)")
    parser.add_argument("--on", action="append", metavar="SYSTEM", help="run only the steps of this system, such as Mobula; may be repeated")
    parser.add_argument("--only", action=Once, default="", metavar="PART", help="run only the steps whose name contains PART")
    parser.add_argument("--rounds", action=Once, type=int, metavar="N", help="start each step N times")
    parser.add_argument("--minutes", action=Once, type=float, metavar="N", help="the time limit of each suite (default: 20, multiplied by --rounds)")
    parser.add_argument("--quick", action="store_true", help="only check that the suites work, with one round and mostly tiny sizes")
    parser.add_argument("--json", action=Once, type=Path, metavar="FILE", help="also save the results of all chosen suites in this file")
    parser.add_argument("--record", action="store_true", help="save the results in tests/bench/results instead, and update the pages")
    parser.add_argument("--pages", action="store_true", help="measure nothing, and update the pages from the recorded results")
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
        parser.error("the pages describe whole suites with their default sizes, so --record excludes --quick, --on, --only and --rounds")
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
        steps = [step for step in suite.steps if options.only in step.name and (not options.on or step.system in options.on)]
        if rounds := options.rounds or (1 if options.quick else None):
            steps = [replace(step, rounds=rounds) for step in steps]
        if steps:
            suites[name] = replace(suite, steps=steps, minutes=options.minutes or suite.minutes * (rounds or 1))
    return suites


@contextlib.contextmanager
def interruptible() -> Iterator[None]:
    """Turns the first signal to stop into KeyboardInterrupt. A step does not receive it, so this process must kill the step."""
    numbers = [number for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP) if signal.getsignal(number) != signal.SIG_IGN]

    def interrupt(*_: object) -> None:
        for number in numbers:
            signal.signal(number, lambda *_: None)
        raise KeyboardInterrupt

    previous = {number: signal.signal(number, interrupt) for number in numbers}
    try:
        yield
    finally:
        for number, handler in previous.items():
            signal.signal(number, handler)


def try_save(path: Path, results: list[Result]) -> bool:
    """Saves results, or prints the error and returns False."""
    try:
        save(path, results)
    except OSError as error:
        print(f"cannot write {path}: {error}", file=sys.stderr)
        return False
    return True


def update_pages() -> None:
    """Updates the pages, and exits if that fails."""
    try:
        pages.write(ROOT)
    except (OSError, ValueError) as error:
        sys.exit(f"cannot update the pages: {error}")


@interruptible()
def main(arguments: list[str]) -> int:
    """Runs the command, and returns its exit status."""
    options = parse(arguments)
    if options.pages:
        update_pages()
        return 0
    commit, machine, results = provenance.commit(), provenance.machine(), []
    saved, interrupted = True, False
    for name, suite in chosen(options).items():
        date = datetime.now(UTC).isoformat(timespec="seconds")
        result = Result(suite=name, commit=commit, date=date, machine=machine, versions={}, quick=options.quick)
        try:
            result.versions = provenance.versions(suite.packages)
            execution.run(suite, result)
        except KeyboardInterrupt:
            interrupted = True
            result.failures.append("the run was interrupted")
        results.append(result)
        # A part of a run must not replace a recorded result.
        saved &= try_save((ROOT / pages.RESULTS if options.record and not interrupted else BUILT / "results") / f"{name}.json", [result])
        if options.json:
            saved &= try_save(options.json, results)
        print(tables.report(result), flush=True)
        if interrupted:
            break
    if options.record:
        update_pages()
    if failed := [result.suite for result in results if result.failures]:
        print(f"these suites have failures: {', '.join(failed)}", file=sys.stderr)
    if interrupted:
        return 128 + signal.SIGINT
    return 1 if failed or not saved else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
