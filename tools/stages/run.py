"""Runs stages of .ci/stages.toml in the current checkout, continues after a failure, and prints a table of results and times."""

from __future__ import annotations

import argparse
import os
import shutil
import signal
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
import summary
from plan import Queue, Stage
from summary import Result


@dataclass(frozen=True, slots=True)
class Runner:
    """Runs stages. Each stage gets a directory below `output` for its log and its reports."""

    output: Path
    allowed_skips: Sequence[reports.AllowedSkip]
    strict_skips: bool
    stop: threading.Event = field(default_factory=threading.Event)

    def run(self, stages: Sequence[Stage]) -> list[Result]:
        """Returns the results of all stages."""

        def run_queue(queue: Queue, at_a_time: int = 1) -> list[Result]:
            with ThreadPoolExecutor(at_a_time) as pool:
                return list(pool.map(self._run_stage, [stage for stage in stages if stage.queue == queue]))

        setup = run_queue(Queue.SETUP)
        # Without a complete setup, two stages could install the same tool at the same time.
        at_a_time = 2 if setup and all(result.passed for result in setup) else 1
        with ThreadPoolExecutor(at_a_time) as pool:
            tests = pool.submit(lambda: run_queue(Queue.SUITES) + run_queue(Queue.PAIRS, at_a_time))
            background = pool.submit(run_queue, Queue.BACKGROUND)
        return setup + tests.result() + background.result()

    def _run_stage(self, stage: Stage) -> Result:
        if self.stop.is_set():
            return Result(stage.name, "not run", process.Exit("not run"))
        directory = self.output / stage.name
        log, report_directory = directory / "log", directory / "reports"
        shutil.rmtree(directory, ignore_errors=True)
        report_directory.mkdir(parents=True)
        command = ["make", *stage.arguments]
        _say(f"### {stage.name}: `{' '.join(command)}` has started, and writes to {log}")
        if stage.queue == Queue.BACKGROUND:
            command = ["nice", "-n", "15", *command]
        # All stages must build bin/mobula in the same way, or one stage would replace the binary that another stage is testing.
        environment = os.environ | {"GO_BUILD": "go build", "MOBULA_TEST_REPORTS": str(report_directory)}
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


def main() -> int:
    """Runs the command and returns its exit status."""
    parser = argparse.ArgumentParser(prog=".ci/run", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="STAGE", help="a stage, or one of the groups ci (the default), check, slow and online")
    parser.add_argument("--list", action="store_true", help="list all stages, or the named ones, with their time limits")
    parser.add_argument("--strict-skips", action="store_true", help="fail on a skip that .ci/allowed-skips.toml does not list, as CI does")
    parser.add_argument("--output", type=Path, default=Path("bin/stages"), help="the directory for logs and reports (default: %(default)s)")
    options = parser.parse_args()
    try:
        stages = plan.select(Path(".ci/stages.toml"), options.names or ([] if options.list else ["ci"]))
    except LookupError as error:
        parser.error(str(error))
    if options.list:
        _say("\n".join(f"{stage.name:<24} {stage.minutes:>3} min" for stage in stages))
        return 0

    runner = Runner(options.output.resolve(), reports.allowed_skips(Path(".ci/allowed-skips.toml")), options.strict_skips)
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT):
        # A signal that is ignored, as under nohup, gets a handler too. Otherwise the tests would inherit that it is ignored.
        ignored = signal.getsignal(number) == signal.SIG_IGN
        signal.signal(number, (lambda *_: None) if ignored else (lambda *_: runner.stop.set()))
    start = time.monotonic()
    results = runner.run(stages)
    _say("\n".join(line.rstrip() for line in summary.lines(results, time.monotonic() - start)))
    return 0 if all(result.passed for result in results) else 1


if __name__ == "__main__":
    sys.exit(main())
