"""Divides the stages of CI into the jobs of .github/jobs.toml, and prints them as JSON for a workflow's matrix."""

from __future__ import annotations

import argparse
import json
import subprocess
import sys
import tomllib
from collections.abc import Iterable, Mapping, Sequence
from fnmatch import fnmatchcase
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
JOBS = ROOT / ".github/jobs.toml"


def stages(names: Sequence[str], since: str) -> list[str]:
    """Asks the runner for the stages of groups or kinds. With `since`, a later change must need them."""
    command = [sys.executable, str(ROOT / "tools/stages/run.py"), "--list", *names]
    if since:
        command.append(f"--since={since}")
    listing = subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout
    print(listing, file=sys.stderr)  # The log of the workflow then says why a stage runs.
    return [line.split()[0] for line in listing.splitlines()]


def divide(names: Iterable[str], patterns: Mapping[str, Sequence[str]]) -> dict[str, list[str]]:
    """Returns the stages of each job that has work to do. A stage that no pattern matches gets a job of its own."""
    jobs: dict[str, list[str]] = {}
    for name in names:
        matching = (job for job in patterns if any(fnmatchcase(name, pattern) for pattern in patterns[job]))
        jobs.setdefault(next(matching, name), []).append(name)
    return jobs


def main() -> None:
    """Prints the jobs for the checkout in the current directory."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--since", metavar="COMMIT", default="", help="choose the stages that the changes need")
    parser.add_argument("--each", metavar="GROUP", nargs="+", help="print each stage of these groups as a job instead")
    options = parser.parse_args()
    if options.each:
        print(json.dumps(stages(options.each, options.since)))
    else:
        jobs = divide(stages(["change" if options.since else "ci"], options.since), tomllib.loads(JOBS.read_text()))
        print(json.dumps([{"name": job, "stages": " ".join(names)} for job, names in jobs.items()]))


if __name__ == "__main__":
    main()
