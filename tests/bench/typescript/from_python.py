"""Calls per second from Python to an actor of Go, by name and through generated stubs."""

import importlib
import sys
import time

from sample import BUILT, QUICK, main, record

import mobula
from mobula import stubs

ROUNDS = 1 if QUICK else 11
CALLS = 20_000


def measure() -> None:
    sys.path.append(str(BUILT / "stubs"))
    program = str(BUILT / "actors")
    stubs.go_program(program)
    mobula.init(num_cpus=2)
    named = mobula.go_actor("github.com/mobula-dev/mobula/examples/actors.Account", executable=program).remote("Ann", 0)
    typed = importlib.import_module("actors").Account.remote("Bob", 0)
    ways = {"by name": lambda: named.Deposit.remote(1), "typed": lambda: typed.deposit.remote(1)}
    for turn in range(ROUNDS):
        for way, call in sorted(ways.items(), reverse=bool(turn % 2)):
            began = time.perf_counter()
            mobula.get([call() for _ in range(CALLS)])
            record("calls", "Python, pipelined", "/s", CALLS / (time.perf_counter() - began), column=way)


if __name__ == "__main__":
    main(measure)
