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
    """Asks the runner for the stages of groups or suites. With `since`, they must depend on a later change."""
    command = [sys.executable, str(ROOT / "tools/stages/run.py"), "--list", *names]
    if since:
        command.append(f"--since={since}")
    listing = subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout
    print(listing, file=sys.stderr)  # The log of the workflow then says why a stage is left out.
    rows = [line.split() for line in listing.splitlines()]
    return [name for name, *rest in rows if rest[:2] != ["left", "out"]]


def divide(names: Iterable[str], patterns: Mapping[str, Sequence[str]]) -> dict[str, list[str]]:
    """Returns the stages of each job that has work to do.

    Raises:
        LookupError: A stage belongs to no job.
    """
    jobs: dict[str, list[str]] = {job: [] for job in patterns}
    for name in names:
        matching = [job for job in patterns if any(fnmatchcase(name, pattern) for pattern in patterns[job])]
        if not matching:
            raise LookupError(f"{JOBS} has no job for the stage {name}")
        jobs[matching[0]].append(name)
    return {job: chosen for job, chosen in jobs.items() if chosen and chosen != ["setup"]}


def main() -> None:
    """Prints the jobs for the checkout in the current directory."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--since", metavar="COMMIT", default="", help="leave out the stages that no change can affect")
    parser.add_argument("--each", metavar="GROUP", nargs="+", help="print each stage of these groups as a job instead")
    options = parser.parse_args()
    if options.each:
        print(json.dumps(stages(options.each, options.since)))
    else:
        jobs = divide(stages(["ci"], options.since), tomllib.loads(JOBS.read_text()))
        print(json.dumps([{"name": job, "stages": " ".join(names)} for job, names in jobs.items()]))


if __name__ == "__main__":
    main()
