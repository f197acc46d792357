"""Turns the profiles of `make coverage` into a list of uncovered lines, and prints the least covered packages.

Usage: report.py DIRECTORY LANGUAGE...
"""

from __future__ import annotations

import re
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

_SHOWN_PACKAGES = 15
_GO_MODULE = "github.com/mobula-dev/mobula/"
_GO_BLOCK = re.compile(r"(.+):(\d+)\.\d+,(\d+)\.\d+ (\d+) (\d+)")
# Tests, examples, tools and generated code are left out of the report.
_NOT_PRODUCT = re.compile(r"^(tests|examples|tools|nodemanager/nodetest)/|(^|/)(_?gen|testdata)/|_gen\.go$")


@dataclass(frozen=True, slots=True)
class Block:
    """Consecutive lines of one file that have either all run or not run."""

    file: str
    first: int
    last: int
    size: int
    """The number of statements in Go, and of lines in the other languages."""
    covered: bool


def read_go(profile: str) -> Iterator[Block]:
    """Reads the text format of Go's profiles. If several programs have a block, one that has run it is enough."""
    covered: dict[tuple[str, int, int, int, str], bool] = defaultdict(bool)
    for line in profile.splitlines():
        if (found := _GO_BLOCK.fullmatch(line)) and found[1].startswith(_GO_MODULE):
            position = line.partition(" ")[0]
            key = found[1].removeprefix(_GO_MODULE), int(found[2]), int(found[3]), int(found[4]), position
            covered[key] |= found[5] != "0"
    for (file, first, last, size, _), has_run in covered.items():
        yield Block(file, first, last, size, has_run)


def read_lcov(profile: str, base: str = "") -> Iterator[Block]:
    """Reads the LCOV format. `base` is the folder of the repository to which its paths are relative."""
    file = ""
    for line in profile.splitlines():
        kind, _, value = line.partition(":")
        if kind == "SF":
            file = str(PurePosixPath(base, value))
        elif kind == "DA":
            number, count, *_ = value.split(",")
            yield Block(file, int(number), int(number), 1, count != "0")


def _read(directory: Path, language: str) -> list[Block]:
    if language == "go":
        blocks = read_go((directory / "go.out").read_text())
    else:
        base = "clients/typescript" if language == "typescript" else ""
        blocks = read_lcov((directory / f"{language}.lcov").read_text(), base)
    return [block for block in blocks if block.size and not _NOT_PRODUCT.search(block.file)]


def _missing(blocks: Iterable[Block]) -> int:
    return sum(block.size for block in blocks if not block.covered)


def _share(blocks: Sequence[Block]) -> float:
    return 1 - _missing(blocks) / sum(block.size for block in blocks)


def _row(name: str, blocks: Sequence[Block]) -> str:
    return f"{100 * _share(blocks):5.1f} % {_missing(blocks):6} not run  {name}"


def _package_rows(blocks: Iterable[Block]) -> list[str]:
    """Returns one row for each folder, the least covered first."""
    packages: dict[str, list[Block]] = defaultdict(list)
    for block in blocks:
        packages[str(PurePosixPath(block.file).parent)].append(block)
    return [_row(name, packages[name]) for name in sorted(packages, key=lambda name: (_share(packages[name]), name))]


def uncovered_lines(blocks: Iterable[Block]) -> Iterator[str]:
    """Yields a text such as "a.go: 3-7, 12" for each file that has uncovered lines."""
    files: dict[str, list[list[int]]] = defaultdict(list)
    for block in sorted(blocks, key=lambda block: (block.file, block.first)):
        if block.covered:
            continue
        ranges = files[block.file]
        if ranges and block.first <= ranges[-1][1] + 1:
            ranges[-1][1] = max(ranges[-1][1], block.last)
        else:
            ranges.append([block.first, block.last])
    for file, ranges in files.items():
        yield f"{file}: " + ", ".join(str(first) if first == last else f"{first}-{last}" for first, last in ranges)


def _commit() -> str:
    command = ["git", "describe", "--always", "--dirty", "--abbrev=12", "--exclude=*"]
    return subprocess.run(command, capture_output=True, text=True).stdout.strip() or "unknown"


def report(directory: Path, language: str) -> None:
    """Writes the complete report of one language into the directory, and prints its beginning."""
    blocks = _read(directory, language)
    if not blocks:
        sys.exit(f"the profile of {language} in {directory} is empty")
    unit = "statements" if language == "go" else "lines"
    head = [f"Coverage of {language} at commit {_commit()}, in {unit}", _row("in all", blocks)]
    if (directory / "data" / f"{language}.failed").exists():
        head.append("Some tests failed, so the report may list lines that a passing run covers.")
    head.append("\nThe least covered packages:")
    packages = _package_rows(blocks)
    file = directory / f"{language}.txt"
    file.write_text("\n".join([*head, *packages, "\nThe lines that no test has run:", *uncovered_lines(blocks), ""]))
    print("", *head, *packages[:_SHOWN_PACKAGES], f"{file} has all packages, and the uncovered lines.", sep="\n")


if __name__ == "__main__":
    for name in sys.argv[2:]:
        report(Path(sys.argv[1]), name)
