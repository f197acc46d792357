"""Training on eight test hosts, of which one loses its power and is replaced again and again."""

from __future__ import annotations

import collections
import json
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

from sample import QUICK, ROOT, main, record
from support.hosts import Host, Hosts, hosts, unavailable

SPOT_HOSTS = 3 if QUICK else 8
WORKERS = 3 * SPOT_HOSTS
CUTS = 1 if QUICK else 4
STABLE_SECONDS = 3 if QUICK else 15
PERIOD_SECONDS = 5 if QUICK else 30
COLUMNS = {0: "Without the option", 2: "With two extra attempts"}
BENCH = Path(__file__).resolve().parents[1]


class Fleet:
    """A head without CPUs, and the spot hosts that have joined it."""

    def __init__(self, group: Hosts) -> None:
        self._group = group
        self.head = group.add("head")
        up = f"mobula up --detach --listen {self.head.address} --cpus 0 --resource head=1"
        self._join = self.head.must(up).splitlines()[-1]
        self._spot: collections.deque[Host] = collections.deque()
        for _ in range(SPOT_HOSTS):
            self._add()

    def _add(self) -> None:
        self._spot.append(self._group.add(f"spot{len(self._group.added)}"))
        self._spot[-1].must(f"PYTHONPATH={BENCH} {self._join} --detach --cpus 8")

    def replace_oldest(self) -> None:
        """Cuts the power of a host, and boots a new one."""
        self._spot.popleft().power_off()
        self._add()


def train(kind: str, attempts: int) -> tuple[float, dict[str, Any]]:
    """Returns the time of the first power cut, and what job.py has printed. The hosts share the clock."""
    with hosts(str(ROOT / "bin/mobula"), [BENCH]) as group:
        fleet = Fleet(group)
        prefix = fleet.head.prefix(PYTHONPATH=str(BENCH), MOBULA_SPECULATIVE_ATTEMPTS=str(attempts))
        arguments = [kind, str(WORKERS), str(STABLE_SECONDS + CUTS * PERIOD_SECONDS)]
        command = [*prefix, "python", "-m", "mobula.ray", str(BENCH / "spot/job.py"), *arguments]
        with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True) as job:
            assert job.stdout
            if not job.stdout.readline():
                raise RuntimeError("the job has not started")
            first_cut = time.monotonic() + STABLE_SECONDS
            for number in range(CUTS):
                time.sleep(max(0, first_cut + number * PERIOD_SECONDS - time.monotonic()))
                fleet.replace_oldest()
            printed = job.stdout.read()
        if job.returncode:
            raise RuntimeError("the job has failed")
    return first_cut, json.loads(printed)


def measure(kind: str) -> None:
    """Runs the program of a kind, which is "actors" or "rounds", with and without extra attempts."""
    if reason := unavailable():
        sys.exit(reason)
    for attempts in (2,) if QUICK else COLUMNS:
        first_cut, progress = train(kind, attempts)
        before = [end for end in progress["ends"] if end < first_cut]
        # The interval ends with a step, so that the step which the first cut interrupts does not lower this rate.
        stable = len(before) / (before[-1] - (first_cut - STABLE_SECONDS))
        seconds = CUTS * PERIOD_SECONDS
        unstable = sum(first_cut <= end < first_cut + seconds for end in progress["ends"]) / seconds
        for case, unit, value in (
            ("steps on stable hosts", "/s", stable),
            ("steps while hosts are replaced", "/s", unstable),
            ("share of the rate that is kept", "%", 100 * unstable / stable),
            ("the longest step", "s", max(progress["seconds"])),
            ("steps that have failed", "", progress["failed"]),
        ):
            record("power", f"{kind.capitalize()}: {case}", unit, value, column=COLUMNS[attempts])


if __name__ == "__main__":
    main(measure)
