"""Repeats tests while two busy processes compete for each core, and stops at the first failure.

`make stress` calls it.
"""

from __future__ import annotations

import argparse
import contextlib
import math
import os
import re
import subprocess
import sys
import tempfile
import threading
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import added_tests
import process
import repository

_MINUTES_FOR_ADDED_TESTS = 10
# A run starts only if it may take this many times as long as the longest run so far. So a run that reaches the time
# limit has hung.
_MARGIN = 3
_NEED_THEIR_OWN_STAGE = ("tests/compat/", "tests/search/")


@dataclass(slots=True)
class Batch:
    """The tests of one file or one Go package, which one command runs."""

    title: str
    directory: Path
    builds: Sequence[Sequence[str]]
    """These commands run once in the directory, before the load starts."""
    command: Sequence[str]
    passed: str
    """The output matches this expression if at least one test has passed."""
    runs: int = 0
    longest_s: float = 0.0
    skipped: bool = False


def _make(*targets: str) -> list[str]:
    return ["make", "-C", os.getcwd(), *targets]


def _go(package: str, pattern: str, scratch: Path, long: bool = False) -> Batch:
    program = f"{tempfile.mkdtemp(dir=scratch)}/test"
    variables = [f"MOBULA_TEST_BINARY={Path('bin/mobula').resolve()}", *(["MOBULA_TEST_LONG=1"] if long else [])]
    command = ["env", *variables, program, "-test.v", "-test.timeout=20m", f"-test.run={pattern}"]
    return Batch(
        package + (" (long tests)" if long else ""),
        Path(package),
        [["go", "test", "-c", "-vet=off", "-o", program]],
        command,
        "^--- PASS",
    )


def _python(tests: Sequence[str], pattern: str = "") -> Batch:
    path = tests[0].partition("::")[0]
    client = path.startswith("clients/python/")
    libraries = path.startswith(("clients/python/tests/libraries", "clients/python/tests/hosts"))
    python = str(Path.cwd() / ".venv-libraries/bin/python") if libraries else sys.executable
    command = [
        "env",
        f"MOBULA_BINARY={Path('bin/mobula').resolve()}",
        python,
        "-m",
        "pytest",
        "-q",
        "-x",
        "-m",
        "",
        "-k",
        pattern,
    ]
    command += [f"{Path.cwd()}/{test}" for test in tests]
    directory = Path("clients/python") if client else Path(path).parent
    return Batch(path, directory, [_make(".venv-libraries/built")] if libraries else [], command, r"\d+ passed")


def _typescript(file: str, pattern: str) -> Batch:
    package = Path(file).parents[1]
    project = ["-p", "tsconfig.test.json"] if (package / "tsconfig.test.json").exists() else ["--noCheck"]
    builds = [_make(f"{package}/node_modules/.built", "go-actors"), ["node_modules/.bin/tsc", *project]]
    variables = [
        f"MOBULA_BINARY={Path('bin/mobula').resolve()}",
        f"MOBULA_PYTHON={sys.executable}",
        "MOBULA_TEST_LONG=1",
    ]
    command = ["env", *variables, "node", "--test", "--test-reporter=tap"]
    return Batch(
        file,
        package,
        builds,
        [*command, f"--test-name-pattern={pattern or '.'}", f"build/test/{Path(file).stem}.js"],
        "^# pass [1-9]",
    )


def _is_stage(name: str) -> bool:
    return name.endswith("-quick")


def _named(path: str, pattern: str, scratch: Path) -> Batch:
    if _is_stage(path):
        return Batch(path, Path(), [], _make(path), r"\d+ passed|DONE \d+ tests")
    if path.endswith(".ts"):
        return _typescript(path, pattern)
    return (
        _python([path], pattern) if ".py" in path or path.startswith("clients/python/") else _go(path, pattern, scratch)
    )


def _added(since: str, scratch: Path) -> Iterator[Batch]:
    names: dict[tuple[str, bool], list[str]] = defaultdict(list)
    for test in added_tests.since(since):
        if any(folder in test.file for folder in _NEED_THEIR_OWN_STAGE):
            print(f"left out, because only its stage can run it: {test.file}: {test.name}")
            continue
        print(f"new: {test.file}: {test.name}")
        names[str(Path(test.file).parent) if test.file.endswith(".go") else test.file, test.long].append(test.name)
    for (path, long), tests in names.items():
        if path.endswith(".py"):
            yield _python([f"{path}::{name}" for name in tests])
        else:
            pattern = f"^({'|'.join(map(_expression, tests))})$"
            yield _typescript(path, pattern) if path.endswith(".ts") else _go(path, pattern, scratch, long)


def _expression(name: str) -> str:
    """Returns a regular expression for the name of a test, in which ${...} stands for any text."""
    return ".*".join(map(re.escape, re.split(r"\$\{.*?\}", name)))


@contextlib.contextmanager
def _load(processes: int) -> Iterator[None]:
    # Each process also exits by itself if this program is killed.
    loop = ["sh", "-c", f"while kill -0 {os.getpid()} 2>/dev/null; do :; done"]
    busy = [subprocess.Popen(loop) for _ in range(processes)]
    try:
        yield
    finally:
        for child in busy:
            child.kill()
            child.wait()


def _repeat(batches: Sequence[Batch], count: int, limit_s: float, log: Path) -> str:
    """Runs the batches in turn, so that each gets its share of the time.

    Returns the first problem, or an empty text.
    """
    deadline = time.monotonic() + limit_s
    stop = threading.Event()
    process.stop_on_signals(stop)
    for run in range(1, count + 1):
        for batch in batches:
            left_s = deadline - time.monotonic()
            if batch.skipped or (batch.runs and left_s < _MARGIN * batch.longest_s):
                continue
            with contextlib.chdir(batch.directory):
                ended = process.run(batch.command, os.environ, log, left_s, stop)
            output = log.read_text(errors="replace")
            if ended.problem:
                print(output)
                return f"{batch.title}: run {run} of {count} {ended.problem}"
            if re.search(batch.passed, output, re.MULTILINE):
                batch.runs, batch.longest_s = batch.runs + 1, max(batch.longest_s, ended.wall_s)
                print(f"{batch.title}: run {run} of {count} passed", flush=True)
            else:
                batch.skipped = True
                print(output)
    return "" if any(batch.runs for batch in batches) else "no test ran: none matches, or all were skipped"


def _options() -> argparse.Namespace:
    usage = (
        "make stress TEST=PATH [RUN=PATTERN] [COUNT=20] [MINUTES=N]\n"
        "       make stress SINCE=COMMIT [COUNT=20] [MINUTES=10]"
    )
    parser = argparse.ArgumentParser(prog="make stress", usage=usage, description=__doc__)
    parser.add_argument(
        "--test", default="", help="a Go package, a file of Python or TypeScript tests, or a stage NAME-quick"
    )
    parser.add_argument("--run", default="", help="a pattern for the names of the tests in that package or file")
    parser.add_argument("--since", default="", help="repeat the tests that were added since this commit")
    parser.add_argument("--count", type=int, default=20, help="the number of runs")
    parser.add_argument("--minutes", type=float, help="the time limit for all runs, which starts after the builds")
    parser.add_argument("--busy", type=int, default=2 * (os.cpu_count() or 1), help="the number of busy processes")
    options = parser.parse_args()
    if bool(options.test) == bool(options.since) or (options.since and options.run):
        parser.error("give either TEST, or SINCE without RUN")
    path = Path(options.test.partition("::")[0])
    if options.test and not path.exists() and not _is_stage(options.test):
        parser.error(f"{options.test} does not exist")
    if path.is_file() and path.suffix not in (".py", ".ts"):
        advice = (
            f"give its package, as in TEST={path.parent}, and choose tests with RUN"
            if path.suffix == ".go"
            else "give a Go package instead"
        )
        parser.error(f"{path} is not a file of Python or TypeScript tests: {advice}")
    if options.minutes is None:
        options.minutes = _MINUTES_FOR_ADDED_TESTS if options.since else math.inf
    if options.count < 1 or not options.minutes > 0:
        parser.error("COUNT and MINUTES must be positive")
    return options


def main() -> int | str:
    """Runs the command, and returns its exit status or its error message."""
    options = _options()
    with tempfile.TemporaryDirectory() as name:
        scratch = Path(name)
        try:
            batches = (
                list(_added(options.since, scratch))
                if options.since
                else [_named(os.path.relpath(options.test), options.run, scratch)]
            )
            if not batches:
                print(f"there is no new test to repeat since {options.since}")
                return 0
            sys.stdout.flush()
            for directory, *command in dict.fromkeys(
                (str(batch.directory), *build) for batch in batches for build in batch.builds
            ):
                subprocess.run(command, cwd=directory, check=True)
        except (repository.GitError, SyntaxError, subprocess.CalledProcessError) as error:
            return str(error)
        with _load(options.busy):
            problem = _repeat(batches, options.count, options.minutes * 60, scratch / "log")
    print()
    for batch in batches:
        print(
            f"{batch.title}: "
            + ("its tests were skipped" if batch.skipped else f"{batch.runs} of {options.count} runs passed")
        )
    sys.stdout.flush()
    return problem or 0


if __name__ == "__main__":
    sys.exit(main())
