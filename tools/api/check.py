"""Compares the public API with the records of earlier versions, and fails if anything was removed.

    check.py                     checks this checkout against every folder in records/
    check.py --record VERSION    writes records/VERSION with the features that the other records lack

It needs a Python that can import every module of the package, and the installed dependencies of clients/typescript.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

import commands
import python_api

HERE = Path(__file__).resolve().parent
RECORDS = HERE / "records"


def _output(*command: str | Path, cwd: Path = HERE) -> list[str]:
    return subprocess.run(command, cwd=cwd, check=True, stdout=subprocess.PIPE, text=True).stdout.splitlines()


def _go(checkout: Path) -> list[str]:
    return _output("go", "run", "./golist", checkout, "./clients/go/...", "./gen/...")


def _typescript(checkout: Path) -> list[str]:
    package = checkout / "clients" / "typescript"
    return _output("node", "typescript.mjs", package) if package.exists() else []


def _commands(checkout: Path) -> list[str]:
    with tempfile.TemporaryDirectory() as folder:
        _output("go", "build", "-ldflags=-s -w", "-o", folder, "./cmd/mobula", "./codegen/cmd/mobula-gen", cwd=checkout)
        return commands.features(Path(folder, "mobula"), Path(folder, "mobula-gen"))


LISTERS: dict[str, Callable[[Path], list[str]]] = {
    "commands": _commands,
    "go": _go,
    "python": lambda _: python_api.features(),
    "typescript": _typescript,
}


def recorded(surface: str, records: Path = RECORDS) -> dict[str, str]:
    """Returns the recorded features of one surface, each with the name of its record."""
    return {
        line: file.parent.name
        for file in sorted(records.glob(f"*/{surface}.txt"))
        for line in file.read_text().splitlines()
    }


def removals(surface: str, checkout: Path, records: Path = RECORDS) -> list[str]:
    """Returns one sentence for each recorded feature of a surface that the checkout no longer offers."""
    promised = recorded(surface, records)
    if not promised:
        return [f"{surface}: {records} has no record to compare with"]
    if surface == "python":
        problems = {feature: python_api.problem(feature) for feature in promised}
    else:
        problems = dict.fromkeys(promised.keys() - LISTERS[surface](checkout), "it is gone or has changed")
    return [
        f"{surface}: {promised[feature]} offered `{feature}`, but {why}"
        for feature, why in sorted(problems.items())
        if why
    ]


def record(name: str, checkout: Path) -> None:
    """Writes the features of the checkout that no record has yet."""
    (RECORDS / name).mkdir(parents=True)
    for surface, lister in LISTERS.items():
        known = recorded(surface)
        if lines := [line for line in lister(checkout) if line not in known]:
            (RECORDS / name / f"{surface}.txt").write_text("".join(f"{line}\n" for line in lines))


def main() -> int:
    """Runs the command and returns its exit status."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--record", metavar="VERSION", help="write a new record instead of checking")
    parser.add_argument(
        "--checkout", type=Path, default=HERE.parents[1], help="the checkout to look at (default: this one)"
    )
    args = parser.parse_args()
    checkout = args.checkout.resolve()
    sys.path.insert(0, str(checkout / "clients" / "python" / "src"))
    if args.record:
        record(args.record, checkout)
        return 0
    problems = [problem for surface in LISTERS for problem in removals(surface, checkout)]
    if problems:
        print(*problems, "Programs that use these no longer work. Restore each feature; an alias is enough.", sep="\n")
        return 1
    print(
        "All recorded features are there:", ", ".join(f"{len(recorded(surface))} of {surface}" for surface in LISTERS)
    )
    return 0


if __name__ == "__main__":
    sys.exit(main())
