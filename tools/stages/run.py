"""Runs stages of .ci/stages.toml. `.ci/run` calls it in a clean copy of the checkout.

It continues after a failure, and prints a table of results and times.
"""

from __future__ import annotations

import argparse
import os
import shutil
import sys
import threading
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

import process
import records
import reports
import repository
import summary
from plan import FOR_A_CHANGE, Plan, Queue, Stage
from records import Record
from summary import Result


@dataclass(frozen=True, slots=True)
class Runner:
    """Runs stages. Each stage gets a directory below `output` for its log and its reports."""

    plan: Plan
    output: Path
    allowed_skips: Sequence[reports.AllowedSkip]
    strict_skips: bool
    stores: bool
    """Whether results are stored and read."""
    again: bool
    """Whether a stage runs although it has passed with the same inputs."""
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

    def stored(self, stage: Stage) -> Result:
        """Returns the result of the last run with the same inputs."""
        key = self._key(stage)
        record = records.load(stage, key) if key else None
        return self._judge(stage, record, recorded=True) if record else _not_run(stage)

    def _key(self, stage: Stage) -> str | None:
        """Returns None if the result of the stage is not stored."""
        try:
            return records.key(self.plan, stage) if self.stores and stage.kind in FOR_A_CHANGE else None
        except (OSError, repository.GitError):
            return None

    def _run_stage(self, stage: Stage) -> Result:
        if not self.again and (earlier := self.stored(stage)).passed:
            _say(f"### {stage.name}: it has already passed with the same inputs, and --again would repeat it")
            return earlier
        if self.stop.is_set():
            return _not_run(stage)
        key = self._key(stage)
        record = self._make(stage)
        result = self._judge(stage, record)
        _say(f"{result.output}### {stage.name}: {result.verdict} after {summary.duration(record.exit.wall_s)}")
        try:
            if key and key != self._key(stage):
                _say(f"### {stage.name}: its result is not stored, because its inputs have changed")
            elif key and result.verdict != "interrupted":
                records.save(stage, key, record)
        except OSError as error:
            _say(f"### {stage.name}: its result is not stored, because the cache cannot be written: {error}")
        return result

    def _make(self, stage: Stage) -> Record:
        directory = self.output / stage.name
        log = directory / "log"
        report_directory = directory / "reports"
        shutil.rmtree(directory, ignore_errors=True)
        report_directory.mkdir(parents=True)
        command = ["make", stage.name]
        _say(f"### {stage.name}: `{' '.join(command)}` has started, and writes to {log}")
        if stage.queue == Queue.BACKGROUND:
            command = ["nice", "-n", "15", *command]
        environment = os.environ | {"MOBULA_TEST_REPORTS": str(report_directory)}
        ended = process.run(command, environment, log, self.plan.limit_s, self.stop)
        return Record(ended, log.read_text(errors="replace"), reports.read(report_directory, stopped=ended.stopped))

    def _judge(self, stage: Stage, record: Record, recorded: bool = False) -> Result:
        skipped = [case for case in record.cases if case.outcome == "skipped"]
        unlisted = [case for case in skipped if not any(entry.covers(stage.name, case) for entry in self.allowed_skips)]
        if record.exit.problem or any(case.outcome == "failed" for case in record.cases):
            verdict = record.exit.problem or "failed"
        else:
            verdict = "unlisted skips" if unlisted and self.strict_skips else "passed"
        return Result(stage.name, verdict, record.exit, record.output, record.cases, unlisted, recorded)


def _say(text: str) -> None:
    """Prints with one write, so that the texts of two queues do not mix."""
    print(f"{text}\n", end="", flush=True)


def _not_run(stage: Stage) -> Result:
    return Result(stage.name, "not run", process.Exit("not run"))


def _reasons(plan: Plan, stages: Sequence[Stage], since: str) -> dict[Stage, str]:
    """Returns the stages that the changes since a commit ask for, each with the first file that does."""
    changed = repository.changed_paths(since)
    found = {stage: next((path for path in changed if plan.runs_after(stage, path)), None) for stage in stages}
    return {stage: f"{path} has changed" for stage, path in found.items() if path}


def _list(plan: Plan, reasons: Mapping[Stage, str]) -> None:
    for stage, reason in reasons.items():
        minutes = f"{plan.minutes[stage.name]:g} min" if stage.name in plan.minutes else ""
        _say(f"{stage.name:<28} {stage.kind:<7} {minutes:>8}  {reason}".rstrip())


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
        help="a stage, a kind such as long or compat, or a group: ci, check, slow, change or all. "
        "The default is change with --since, slow with --results, all with --list, and otherwise ci",
    )
    parser.add_argument(
        "--since",
        metavar="COMMIT",
        help="run the stages that the changes since this commit need, and say why",
    )
    parser.add_argument(
        "--again", action="store_true", help="also run the stages that have already passed with the same inputs"
    )
    reading = parser.add_mutually_exclusive_group()
    reading.add_argument(
        "--list",
        action="store_true",
        help="only list the stages, with their kinds, their usual times and the reasons of --since",
    )
    reading.add_argument(
        "--results",
        action="store_true",
        help="only print the results and the times that are stored for this checkout",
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
    default = "change" if options.since else "slow" if options.results else "all" if options.list else "ci"
    names = options.names or [default]
    try:
        plan = Plan(Path())
        stages = plan.select(names)
        reasons = dict.fromkeys(stages, "") if options.since is None else _reasons(plan, stages, options.since)
    except (LookupError, repository.GitError) as error:
        parser.error(str(error))
    if options.since and not reasons:
        print(f"No stage is needed for the changes since {options.since}.", file=sys.stderr)
    if options.list or options.since:
        _list(plan, reasons)
    if options.list:
        return 0

    stages = list(reasons)
    setting = records.changed_setting()
    if setting and any(stage.kind in FOR_A_CHANGE for stage in stages):
        _say(f"### no result is stored or reused, because {setting} is set")
    allowed_skips = reports.allowed_skips(Path(".ci/allowed-skips.toml"))
    # CI runs every quick test, whatever has passed before.
    again = options.again or (options.since is None and all(stage.ci for stage in stages))
    runner = Runner(plan, options.output.resolve(), allowed_skips, options.strict_skips, not setting, again)
    if options.results:
        return _report([runner.stored(stage) for stage in stages], 0)
    process.stop_on_signals(runner.stop)
    start = time.monotonic()
    results = runner.run(stages)
    return _report(results, time.monotonic() - start)


if __name__ == "__main__":
    sys.exit(main())
