"""What a silent or a slow machine costs rounds of tasks, with and without extra attempts.

Four test hosts have two CPUs each. The tasks sleep, so that two cores can stand for eight.
"""

from __future__ import annotations

import contextlib
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from sample import QUICK, ROOT, main, record
from support.hosts import Hosts, hosts, unavailable

WARM_ROUNDS = 3
COLUMNS = {0: "Without the option", 2: "With two extra attempts"}


@dataclass(frozen=True, slots=True)
class Round:
    """How long a round has taken, and how long its tasks sleep on healthy hosts in total."""

    seconds: float
    work: float


@contextlib.contextmanager
def cluster() -> Iterator[Hosts]:
    """Yields four hosts with a cluster. The driver's host is "head"."""
    with hosts(str(ROOT / "bin/mobula")) as group:
        head = group.add("head")
        join = head.must(f"mobula up --detach --listen {head.address} --cpus 2").splitlines()[-1]
        for name in ("second", "third", "fourth"):
            group.add(name).must(f"{join} --detach --cpus 2")
        head.write("rounds.py", Path(__file__).with_name("rounds.py").read_text())
        yield group


def rounds(group: Hosts, attempts: int, count: int) -> Iterator[Round]:
    """Yields the rounds of one job as they finish."""
    prefix = group.added["head"].prefix(MOBULA_ADDRESS="auto", MOBULA_SPECULATIVE_ATTEMPTS=str(attempts))
    command = [*prefix, "python", "rounds.py", str(group.shared), str(count)]
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True) as process:
        for line in process.stdout or ():
            yield Round(*map(float, line.split()))
    if process.returncode:
        raise RuntimeError("the rounds have failed")


def silent(attempts: int) -> None:
    """Pulls a cable in the middle of a round."""
    with cluster() as group:
        seconds = []
        for number, finished in enumerate(rounds(group, attempts, WARM_ROUNDS + 3), 1):
            seconds.append(finished.seconds)
            if number == WARM_ROUNDS:
                time.sleep(0.2)
                group.added["fourth"].cable.pull()
        record("rounds", "The round in which a cable is pulled", "s", seconds[WARM_ROUNDS], column=COLUMNS[attempts])


def slow(attempts: int) -> None:
    """Makes one host slow after the first rounds, for a member and for the driver's own host."""
    with cluster() as group:
        for host, whose in (("fourth", "a member"), ("head", "the driver's host")):
            seconds = []
            for number, finished in enumerate(rounds(group, attempts, WARM_ROUNDS + (3 if QUICK else 9)), 1):
                seconds.append(finished.seconds)
                if number == WARM_ROUNDS:
                    time.sleep(0.2)  # The next round is still usual.
                    (group.shared / f"slow-{host}").touch()
            (group.shared / f"slow-{host}").unlink()
            record("rounds", "A usual round", "s", *seconds[1 : WARM_ROUNDS + 1], column=COLUMNS[attempts])
            case = f"A round while {whose} is ten times slower"
            record("rounds", case, "s", *seconds[WARM_ROUNDS + 1 :], column=COLUMNS[attempts])


def healthy() -> None:
    """Adds up the run time of all attempts, and compares it with that of a job without the option."""
    with cluster() as group:
        for case in ("Tasks of equal length", "Tasks whose length varies with their input"):
            total = {}
            for attempts in COLUMNS:
                work = sum(each.work for each in rounds(group, attempts, 3 if QUICK else 60))
                time.sleep(1)  # The last attempts that have lost are still stopping.
                logs = list(group.shared.glob("work-*"))
                total[attempts] = sum(float(line) for log in logs for line in log.read_text().split()) / work
                for log in logs:
                    log.unlink()
            record("work", case, "%", 100 * (total[2] / total[0] - 1), column="Work that the extra attempts add")
            (group.shared / "varies").touch()


def measure() -> None:
    if reason := unavailable():
        sys.exit(reason)
    for attempts in (2,) if QUICK else COLUMNS:
        slow(attempts)
        silent(attempts)
    healthy()


if __name__ == "__main__":
    main(measure)
