"""Calls per second from Python to an actor of Go, by name and through generated stubs: ``make bench-typescript`` runs it too."""

import importlib
import statistics
import sys
import time

import mobula
from mobula import stubs

ROUNDS = 11
CALLS = 20_000


def main(program: str) -> None:
    """Measures both ways in turn; the package that was generated for examples/actors is on the path."""
    stubs.go_program(program)
    mobula.init(num_cpus=2)
    named = mobula.go_actor("github.com/mobula-dev/mobula/examples/actors.Account", executable=program).remote("Ann", 0)
    typed = importlib.import_module("actors").Account.remote("Bob", 0)
    ways = {"by name": lambda: named.Deposit.remote(1), "typed": lambda: typed.deposit.remote(1)}
    rates: dict[str, list[float]] = {way: [] for way in ways}
    for turn in range(ROUNDS):
        for way, call in sorted(ways.items(), reverse=bool(turn % 2)):
            began = time.perf_counter()
            mobula.get([call() for _ in range(CALLS)])
            rates[way].append(CALLS / (time.perf_counter() - began))
    for way, figures in rates.items():
        print(f"Python, pipelined, {way}: {statistics.median(figures):,.0f} calls/s")


if __name__ == "__main__":
    main(sys.argv[1])
