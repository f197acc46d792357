#!/usr/bin/env python3
"""How busy a node stays when its tasks come over a slow network: ``make bench-latency``. docs/internals/scaling.md explains the figures.

The driver's host has no CPUs, and a second host runs the tasks. The tasks sleep, so that a few cores can stand for many.
"""

from __future__ import annotations

import argparse
import statistics
import sys
from pathlib import Path

from support.hosts import hosts, unavailable

CPUS = 8
PROGRAM = """
import sys, time, mobula

cpus, seconds = int(sys.argv[1]), float(sys.argv[2])

@mobula.remote
def sleep(number):
    time.sleep(seconds)
    return number

start_worker = mobula.remote(lambda: time.sleep(1))
mobula.get([start_worker.remote() for _ in range(cpus)])
numbers = list(range(cpus * round(4 / seconds)))
start = time.perf_counter()
assert mobula.get([sleep.remote(number) for number in numbers]) == numbers
print(len(numbers) * seconds / cpus / (time.perf_counter() - start))
"""


def main() -> None:
    """Prints the share of the ideal speed for each round trip and each length of a task."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", type=Path, default=Path(__file__).parents[2] / "bin/mobula", help="the program of the nodes")
    parser.add_argument("--round-trips", type=float, nargs="+", default=[0, 20, 100], metavar="MS")
    parser.add_argument("--tasks", type=float, nargs="+", default=[20], metavar="MS", help="the lengths of the tasks")
    parser.add_argument("--repeats", type=int, default=3, help="print the median of this many jobs")
    options = parser.parse_args()
    if reason := unavailable():
        sys.exit(reason)
    with hosts(str(options.binary.resolve())) as group:
        head, member = group.add("head"), group.add("member")
        join = head.must(f"mobula up --detach --listen {head.address} --cpus 0").splitlines()[-1]
        member.must(f"{join} --detach --cpus {CPUS}")
        head.write("main.py", PROGRAM)
        print("| round trip, ms | task, ms | share of the ideal speed |\n|--:|--:|--:|")
        for round_trip in options.round_trips:
            member.cable.delay(round_trip / 2000)
            for task in options.tasks:
                shares = [float(head.must(f"python main.py {CPUS} {task / 1000}")) for _ in range(options.repeats)]
                print(f"| {round_trip:g} | {task:g} | {statistics.median(shares):.2f} |", flush=True)


if __name__ == "__main__":
    main()
