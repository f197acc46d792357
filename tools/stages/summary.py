"""Formats the results of a run."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from process import Exit
from reports import Case

_SHOWN = 20
_MESSAGE_CHARACTERS = 300
_CRASH = "Fatal Python error"


@dataclass(frozen=True, slots=True)
class Result:
    """The result of one stage."""

    stage: str
    verdict: str
    exit: Exit
    output: str = ""
    cases: Sequence[Case] = ()
    unlisted_skips: Sequence[Case] = ()
    recorded: bool = False
    """Whether the result comes from an earlier run."""

    @property
    def passed(self) -> bool:
        """Whether the stage has passed."""
        return self.verdict == "passed"


def duration(seconds: float) -> str:
    """Returns minutes and seconds, such as 3:07."""
    return "{}:{:02}".format(*divmod(round(seconds), 60))


def lines(results: Sequence[Result], wall_s: float) -> Iterator[str]:
    """Yields the slowest tests, then the problems, and then the table of stages.

    `wall_s` is the elapsed time of this run.
    """
    tests = sorted(
        ((case.seconds, result.stage, case.name) for result in results for case in result.cases), reverse=True
    )
    if tests:
        yield "\n### The slowest tests"
        yield from (f"{seconds:6.1f} s  {stage}: {name}" for seconds, stage, name in tests[:_SHOWN])
    for result in results:
        yield from _problems(result)

    row = "{:<28} {:<14} {:>7} {:>7} {:>7} {:>7}  {}".format
    yield "\n" + row("Stage", "Result", "Wall", "CPU", "Tests", "Skipped", "")
    for result in results:
        skipped = sum(case.outcome == "skipped" for case in result.cases)
        times = duration(result.exit.wall_s), duration(result.exit.cpu_s)
        yield row(
            result.stage,
            result.verdict,
            *times,
            len(result.cases) or "",
            skipped or "",
            "from an earlier run" if result.recorded else "",
        )
    counts = Counter(case.outcome for result in results for case in result.cases)
    verdict = "passed" if all(result.passed for result in results) else "failed"
    wall_s += sum(result.exit.wall_s for result in results if result.recorded)
    yield row(
        "all",
        verdict,
        duration(wall_s),
        duration(sum(result.exit.cpu_s for result in results)),
        counts.total(),
        counts["skipped"],
        "",
    )
    if tests:
        yield f"\ntests: {counts['passed']} passed, {counts['failed']} failed, {counts['skipped']} skipped"


def _crash(output: str) -> list[str]:
    """Returns the cause of the first crash of Python in the output, and the top of the crashed thread's stack."""
    _, found, rest = output.partition(_CRASH)
    if not found:
        return []
    cause, _, stacks = rest.partition("\n")
    return [found + cause, *stacks[max(stacks.find("Current thread"), 0) :].splitlines()[:_SHOWN]]


def _problems(result: Result) -> Iterator[str]:
    failed = [case for case in result.cases if case.outcome == "failed"]
    unfinished = [case for case in result.cases if case.outcome == "not run"]
    if failed or (result.exit.problem and result.output):
        yield f"\n### {result.stage}: {result.verdict}. Its output ends with:"
        yield from (line[:_MESSAGE_CHARACTERS] for line in result.output.splitlines()[-_SHOWN:])
        if crash := _crash(result.output):
            yield f"\n### {result.stage}: Python has crashed"
            yield from (line[:_MESSAGE_CHARACTERS] for line in crash)
    for title, cases in (
        ("these tests failed", failed),
        ("these tests were not run to their end", unfinished),
        (".ci/allowed-skips.toml does not list these skips", result.unlisted_skips),
    ):
        if cases:
            yield f"\n### {result.stage}: {title}"
            yield from (f"{case.name}: {case.message[:_MESSAGE_CHARACTERS]}" for case in cases[:_SHOWN])
        if len(cases) > _SHOWN:
            yield f"and {len(cases) - _SHOWN} more"
