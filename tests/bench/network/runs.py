"""Runs cases in a lab. Besides the patterns, there are cases that need control over the hosts."""

from __future__ import annotations

import hashlib
import json
import os
import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from sample import BUILT
from support.hosts import Host

from mobula._network_bench.patterns import PATTERNS, Sample
from network.driver import PREFIX, STARTING
from network.lab import Lab, Setup, lab

GO_PROGRAM = BUILT / "program"
_COLLECTIVES = ["allreduce", "broadcast", "small_allreduce", "small_allreduce_plain"]
CASES = {
    "Mobula": ["plain_tcp", *PATTERNS, "sparse_update", "dense_update", "go_program", "slow_reader", "power_cut"],
    "Ray": [*(name for name in PATTERNS if name not in _COLLECTIVES), "slow_reader"],
    "gloo": [name for name in _COLLECTIVES if name != "small_allreduce"],
}
"""The cases of each system, in the order in which they run."""


def _drive(started: Lab, cases: Sequence[str]) -> Iterator[Any]:
    """Runs the driver on the head, and yields what it reports."""
    setup = started.setup
    arguments = [started.system, str(setup.size), str(setup.part), str(setup.rate), *cases]
    process = started.start(started.head, "python", "-m", "network.driver", *arguments)
    assert process.stdout
    with process.stdout:
        yield from (json.loads(line.removeprefix(PREFIX)) for line in process.stdout if line.startswith(PREFIX))
    if process.wait():
        raise RuntimeError(f"the driver has exited with status {process.returncode}")


def go_program(started: Lab) -> Sample:
    """A job whose Go program no member has, less the time of the next job with the same program."""
    program = GO_PROGRAM.read_bytes() + os.urandom(16)  # The end makes it a new program.
    path = started.head.path("program")
    path.write_bytes(program)
    path.chmod(0o755)
    command = f"./program {hashlib.sha256(program).hexdigest()}"
    first, second = (float(started.must(started.head, command)) for _ in range(2))
    return Sample(first - second, len(program))


def slow_reader(started: Lab) -> Sample:
    """The time of the other readers of one value, if the first reader's link has a tenth of the rate."""
    cable = started.members[0].cable
    cable.limit(started.setup.rate / 10)
    _, sample = _drive(started, ["all_but_one"])
    cable.limit(started.setup.rate)
    return Sample(*sample)


def power_cut(started: Lab) -> Sample:
    """The time that the other readers of one value lose, if a host loses its power while it passes the value on."""
    reports = _drive(started, ["all_but_one", "all_but_one"])
    assert next(reports) == STARTING
    undisturbed = Sample(*next(reports))
    assert next(reports) == STARTING
    finished = threading.Event()
    with ThreadPoolExecutor(1) as pool:
        cut = pool.submit(_cut_relay, started, finished)
        try:
            (disturbed,) = reports
        finally:
            finished.set()
    if (relay := cut.result()) is None:
        raise RuntimeError("no reader has passed on a quarter of the value, so no power was cut")
    started.members.remove(relay)
    return Sample(Sample(*disturbed).seconds - undisturbed.seconds, 0)


def _cut_relay(started: Lab, finished: threading.Event) -> Host | None:
    """Cuts the power of the first member that has sent a quarter of the size, and returns that member."""
    before = {host: host.cable.sent_bytes() for host in started.members}
    while not finished.wait(0.02):
        for host, sent in before.items():
            if host.cable.sent_bytes() - sent >= started.setup.size / 4:
                host.power_off()
                return host
    return None


_WITH_HOSTS: dict[str, Callable[[Lab], Sample]] = {
    "go_program": go_program,
    "slow_reader": slow_reader,
    "power_cut": power_cut,
}


def run(setup: Setup, system: str, cases: Sequence[str], rounds: int = 1) -> Iterator[tuple[str, Sample]]:
    """Yields the samples of those cases that the system has.

    A fault leaves its cluster damaged or busy, so each round of a fault gets a new cluster.
    """
    chosen = [case for case in CASES[system] if case in cases for _ in range(rounds)]
    faults = [case for case in chosen if case in ("slow_reader", "power_cut")]
    if others := [case for case in chosen if case not in faults]:
        with lab(setup, system) as started:
            if patterns := [case for case in others if case not in _WITH_HOSTS]:
                yield from zip(patterns, (Sample(*report) for report in _drive(started, patterns)), strict=True)
            yield from ((case, _WITH_HOSTS[case](started)) for case in others if case in _WITH_HOSTS)
    for case in faults:
        with lab(setup, system) as started:
            yield case, _WITH_HOSTS[case](started)
