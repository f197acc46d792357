"""How busy a node stays when its tasks come over a slow network.

The driver's host has no CPUs, and a second host runs the tasks. The tasks sleep, so that a few cores can stand for
many.
"""

from __future__ import annotations

import sys

from sample import QUICK, ROOT, main, record
from support.hosts import hosts, unavailable

CPUS = 8
TASK_SECONDS = 0.02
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


def measure() -> None:
    if reason := unavailable():
        sys.exit(reason)
    with hosts(str(ROOT / "bin/mobula")) as group:
        head = group.add("head")
        member = group.add("member")
        join = head.must(f"mobula up --detach --listen {head.address} --cpus 0").splitlines()[-1]
        member.must(f"{join} --detach --cpus {CPUS}")
        head.write("main.py", PROGRAM)
        for round_trip_ms in (20,) if QUICK else (0, 20, 100):
            member.cable.delay(round_trip_ms / 2000)
            share = float(head.must(f"python main.py {CPUS} {TASK_SECONDS}"))
            record("shares", f"A round trip of {round_trip_ms} ms", "", share, column="Share of the ideal speed")


if __name__ == "__main__":
    main(measure)
