"""The program behind ``make bench``. It runs the chosen suites, and saves their results."""

from __future__ import annotations

import contextlib
import signal
import sys
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path

from sample import BUILT, ROOT

from . import execution, pages, provenance, tables
from .flags import chosen, parse
from .results import Result, save


@contextlib.contextmanager
def interruptible() -> Iterator[None]:
    """Turns the first signal to stop into KeyboardInterrupt.

    A step does not receive it, so this process must kill the step.
    """
    numbers = [
        number
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
        if signal.getsignal(number) != signal.SIG_IGN
    ]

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
    commit = provenance.commit()
    machine = provenance.machine()
    results = []
    saved = True
    interrupted = False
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
        saved &= try_save(
            (ROOT / pages.RESULTS if options.record and not interrupted else BUILT / "results") / f"{name}.json",
            [result],
        )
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
