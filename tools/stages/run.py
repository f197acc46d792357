"""Runs stages of .ci/stages.toml in the current checkout.

It continues after a failure, and prints a table of results and times.
"""

from __future__ import annotations

import argparse
import os
import shutil
import sys
import threading
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

import plan
import process
import reports
import repository
import summary
from plan import Queue, Stage
from records import NotRecordableError, Records
from selection import Decision, Rules
from summary import Result


@dataclass(frozen=True, slots=True)
class Runner:
    """Runs stages. Each stage gets a directory below `output` for its log and its reports."""

    output: Path
    allowed_skips: Sequence[reports.AllowedSkip]
    strict_skips: bool
    records: Records | None
    """They receive the results of the slow stages."""
    resume: bool
    """Whether a slow stage is left out if the records say that it has passed."""
    stop: threading.Event = field(default_factory=threading.Event)

    def run(self, stages: Sequence[Stage]) -> list[Result]:
        """Returns the results of all stages."""

        def run_queue(queue: Queue, at_a_time: int = 1) -> list[Result]:
            with ThreadPoolExecutor(at_a_time) as pool:
                return list(pool.map(self._run_stage, [stage for stage in stages if stage.queue == queue]))

        setup = run_queue(Queue.SETUP)
        # Without a complete setup, two stages could install the same tool at the same time.
        at_a_time = 2 if setup and all(result.passed for result in setup) else 1
        # The tests occupy one thread. When they have finished, that thread takes background stages too.
        with ThreadPoolExecutor(at_a_time) as pool:
            tests = pool.submit(lambda: run_queue(Queue.SUITES) + run_queue(Queue.PAIRS, at_a_time))
            background = pool.map(self._run_stage, [stage for stage in stages if stage.queue == Queue.BACKGROUND])
        return setup + tests.result() + list(background)

    def _run_stage(self, stage: Stage) -> Result:
        records = self.records if stage.slow else None
        earlier = records.load(stage.name) if records and self.resume else None
        if earlier and earlier.passed and not (self.strict_skips and earlier.unlisted_skips):
            _say(f"### {stage.name}: it has already passed on this commit, and --again would repeat it")
            return earlier
        if self.stop.is_set():
            return _not_run(stage)
        # The checkout must be unchanged both before and after the stage.
        unchanged = records is not None and repository.clean_commit() == records.commit
        result = self._make(stage)
        try:
            if records and result.verdict != "interrupted" and not (unchanged and records.save(result)):
                _say(f"### {stage.name}: its result is not recorded, because the checkout has changed")
        except OSError as error:
            _say(f"### {stage.name}: its result is not recorded, because the cache cannot be written: {error}")
        return result

    def _make(self, stage: Stage) -> Result:
        directory = self.output / stage.name
        log = directory / "log"
        report_directory = directory / "reports"
        shutil.rmtree(directory, ignore_errors=True)
        report_directory.mkdir(parents=True)
        command = ["make", *stage.arguments]
        _say(f"### {stage.name}: `{' '.join(command)}` has started, and writes to {log}")
        if stage.queue == Queue.BACKGROUND:
            command = ["nice", "-n", "15", *command]
        environment = os.environ | {"MOBULA_TEST_REPORTS": str(report_directory)}
        ended = process.run(command, environment, log, stage.minutes * 60, self.stop)
        result = self._judge(stage, ended, log.read_text(errors="replace"), reports.read(report_directory))
        _say(f"{result.output}### {stage.name}: {result.verdict} after {summary.duration(ended.wall_s)}")
        return result

    def _judge(self, stage: Stage, ended: process.Exit, output: str, cases: Sequence[reports.Case]) -> Result:
        skipped = [case for case in cases if case.outcome == "skipped"]
        unlisted = [case for case in skipped if not any(entry.covers(stage.name, case) for entry in self.allowed_skips)]
        if ended.problem or any(case.outcome == "failed" for case in cases):
            verdict = ended.problem or "failed"
        else:
            verdict = "unlisted skips" if unlisted and self.strict_skips else "passed"
        return Result(stage.name, verdict, ended, output, cases, unlisted)


def _say(text: str) -> None:
    """Prints with one write, so that the texts of two queues do not mix."""
    print(f"{text}\n", end="", flush=True)


def _not_run(stage: Stage) -> Result:
    return Result(stage.name, "not run", process.Exit("not run"))


def _affected(stages: Sequence[Stage], since: str) -> list[Stage]:
    """Returns the stages that the changes since a commit can affect, and prints the reason for each decision."""
    try:
        decisions = Rules.read(Path(".ci/paths.toml")).decide(stages, repository.changed_paths(since))
    except repository.GitError as error:
        decisions = [Decision(stage, True, f"the changes are unknown: {error}") for stage in stages]
    _say(
        "\n".join(f"{each.stage.name:<24} {'runs' if each.runs else 'left out':<9} {each.reason}" for each in decisions)
    )
    return [each.stage for each in decisions if each.runs]


def _records(stages: Sequence[Stage]) -> Records | None:
    if not any(stage.slow for stage in stages):
        return None
    try:
        return Records.of_checkout()
    except NotRecordableError as error:
        _say(f"### no result is recorded or reused, because {error}")
        return None


def _report(results: Sequence[Result], wall_s: float) -> int:
    """Prints the summary, and returns the exit status."""
    _say("\n".join(line.rstrip() for line in summary.lines(results, wall_s)))
    return 0 if all(result.passed for result in results) else 1


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog=".ci/run", description=__doc__, allow_abbrev=False)
    parser.add_argument(
        "names",
        nargs="*",
        metavar="STAGE",
        help="a stage, a suite, or one of the groups ci (the default), check and slow",
    )
    parser.add_argument(
        "--since",
        metavar="COMMIT",
        help="run only the stages that the changes since this commit can affect, and say why",
    )
    parser.add_argument(
        "--again", action="store_true", help="also run the slow stages that have already passed on this commit"
    )
    reading = parser.add_mutually_exclusive_group()
    reading.add_argument(
        "--list",
        action="store_true",
        help="only list the stages, with their time limits and suites, or with the reasons of --since",
    )
    reading.add_argument(
        "--results",
        metavar="COMMIT",
        help="only print the table of the slow stages' results that are recorded for this commit",
    )
    parser.add_argument(
        "--strict-skips",
        action="store_true",
        help="fail on a skip that .ci/allowed-skips.toml does not list, as CI does",
    )
    parser.add_argument(
        "--output",
        type=Path,
        default=Path("bin/stages"),
        help="the directory for logs and reports (default: %(default)s)",
    )
    return parser


def main() -> int:
    """Runs the command and returns its exit status."""
    parser = _parser()
    options = parser.parse_intermixed_args()
    default = ["slow"] if options.results else [] if options.list and options.since is None else ["ci"]
    try:
        stages = plan.select(Path(".ci/stages.toml"), options.names or default)
        if options.since is not None:
            stages = _affected(stages, options.since)
        if options.results is not None:
            records = Records(repository.resolve(options.results))
            return _report([records.load(stage.name) or _not_run(stage) for stage in stages], 0)
    except (LookupError, repository.GitError) as error:
        parser.error(str(error))
    if options.list:
        if options.since is None:
            _say("\n".join(f"{stage.name:<24} {stage.minutes:>3} min  {stage.suite}" for stage in stages))
        return 0

    allowed_skips = reports.allowed_skips(Path(".ci/allowed-skips.toml"))
    runner = Runner(
        options.output.resolve(), allowed_skips, options.strict_skips, _records(stages), resume=not options.again
    )
    process.stop_on_signals(runner.stop)
    start = time.monotonic()
    results = runner.run(stages)
    return _report(results, time.monotonic() - start)


if __name__ == "__main__":
    sys.exit(main())
