"""Runs the programs of a suite, and collects their samples."""

from __future__ import annotations

import contextlib
import functools
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path

import psutil  # type: ignore[import-untyped]
from beside_ray import offline
from sample import ROOT

from .provenance import output
from .results import Cell, Result

VARIABLES = {
    "PYTHONPATH": str(ROOT / "tests" / "bench"),
    "MOBULA_BINARY": str(ROOT / "bin" / "mobula"),
    "MOBULA_PYTHON": sys.executable,
    "MOBULA_RAY_LIBRARIES": "mobula",  # Ray is installed, so Mobula would run Ray's libraries by default.
    "HF_HUB_OFFLINE": "1",
    "DO_NOT_TRACK": "1",
    "DAFT_ANALYTICS_ENABLED": "0",
}
# These variables could lead a program to the user's own cluster.
NOT_INHERITED = ("MOBULA_ADDRESS", "RAY_ADDRESS", "XDG_RUNTIME_DIR", "XDG_STATE_HOME")


@dataclass(frozen=True, slots=True)
class Step:
    """A program that measures one system. It is started once in each round."""

    system: str
    name: str
    command: list[str]
    rounds: int = 1
    variables: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Suite:
    """Steps with a common time limit.

    The result records the versions of ``packages``. The shell commands in ``build`` run first, in the root of the
    checkout, and do not count towards the limit.
    """

    steps: list[Step]
    packages: list[str] = field(default_factory=list)
    build: list[str] = field(default_factory=list)
    minutes: float = 20


def run(suite: Suite, result: Result) -> None:
    """Adds the samples and the failures of a suite to its result. A failed step does not stop the other steps."""
    for command in suite.build:
        if subprocess.run(command, shell=True, cwd=ROOT, stdout=sys.stderr, check=False).returncode:
            result.failures.append(f"the build has failed: {command}")
            return
    start = time.monotonic()
    try:
        for step in in_turn(suite.steps):
            elapsed = time.monotonic() - start
            print(f"{result.suite}, {elapsed:.0f} s: {step.name} on {step.system}", file=sys.stderr, flush=True)
            if failure := run_step(step, result, 60 * suite.minutes - elapsed):
                result.failures.append(f"`{step.name}` on {step.system} {failure}")
    finally:
        result.seconds = round(time.monotonic() - start)


def in_turn(steps: list[Step]) -> Iterator[Step]:
    """Yields the steps of all rounds.

    Every other round is reversed, which cancels a steady drift of the machine's speed.
    """
    for number in range(max(step.rounds for step in steps)):
        yield from (step for step in (reversed(steps) if number % 2 else steps) if number < step.rounds)


def run_step(step: Step, result: Result, timeout: float) -> str | None:
    """Runs a step in a new directory, and keeps its samples even if it fails. Returns the reason for a failure."""
    if timeout <= 0:
        return "was not started within the suite's time limit"
    with (
        tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as home,
        tempfile.TemporaryFile("w+", errors="replace") as log,
    ):
        samples = Path(home, "samples.jsonl")
        samples.touch()
        env = {name: value for name, value in os.environ.items() if name not in NOT_INHERITED}
        env |= {**go_directories(), **VARIABLES, **step.variables, **offline(Path(home))}
        env |= {"BENCH_SAMPLES": str(samples), "BENCH_SYSTEM": step.system, "BENCH_QUICK": str(int(result.quick))}
        failure = None
        try:
            process = subprocess.Popen(
                step.command,
                cwd=home,
                env=env,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        except OSError as error:
            return f"could not be started: {error}"
        try:
            failure = f"exited with status {process.returncode}" if process.wait(timeout) else None
        except subprocess.TimeoutExpired:
            failure = "was killed at the suite's time limit"
        finally:  # An interrupted step also keeps its samples.
            kill_step(process.pid, samples)
            process.wait()
            lines = samples.read_bytes().splitlines()
            for line in lines:
                try:
                    result.add(Cell(**json.loads(line)))
                except (ValueError, TypeError, OverflowError) as error:
                    failure = failure or f"reported an invalid sample: {error}"
        if failure := failure or (None if lines else "reported no samples"):
            log.seek(0)
            print(f"{log.read()}\n{step.name} on {step.system} {failure}", file=sys.stderr, flush=True)
        return failure


@functools.cache
def go_directories() -> dict[str, str]:
    """Returns the variables with which Go finds its caches and settings, although a step has a new home directory."""
    return dict(json.loads(output("go", "env", "-json", "GOCACHE", "GOMODCACHE", "GOPATH", "GOENV")))


def kill_step(group: int, samples: Path) -> None:
    """Kills the processes of a step.

    A detached node has left the process group, but has inherited the step's variables.
    """
    with contextlib.suppress(ProcessLookupError):
        os.killpg(group, signal.SIGKILL)
    for process in psutil.process_iter():
        with contextlib.suppress(psutil.Error):
            if process.environ().get("BENCH_SAMPLES") == str(samples):
                process.kill()
