"""The program behind ``make bench-network``. It makes one run on test hosts, and records nothing."""

from __future__ import annotations

import argparse
from pathlib import Path

from sample import ROOT

from network.lab import MB, Setup
from network.runs import CASES, run


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="make bench-network",
        description="Measure transfers between test hosts with limited links.",
        formatter_class=argparse.ArgumentDefaultsHelpFormatter,
    )
    add = parser.add_argument
    add("cases", nargs="*", metavar="CASE", default=CASES["Mobula"], help="the cases to run")
    add("--on", action="append", choices=list(CASES), help="a system to measure instead of Mobula; may be repeated")
    add("--hosts", type=int, default=8, help="the number of hosts besides the driver's host")
    add("--rate", type=float, default=10, help="the rate of each link in MB/s")
    add("--megabytes", type=float, default=20, help="what each host receives in most cases")
    add("--part-megabytes", type=float, default=0.5, help="the size of each value of many_values")
    add("--round-trip-ms", type=float, default=0, help="the time of a round trip between any two hosts")
    add("--rounds", type=int, default=1, help="how often each case runs")
    add("--checkout", type=Path, default=ROOT, help="the checkout to measure, in which `make python` has run")
    add("--binary", type=Path, help="the program mobula to measure instead of that of the checkout")
    options = parser.parse_intermixed_args()
    if unknown := [case for case in options.cases if case not in CASES["Mobula"]]:
        parser.error(f"there is no case {unknown[0]}; choose from {', '.join(CASES['Mobula'])}")
    if options.hosts < 3:
        parser.error("--hosts must be at least 3")
    if min(options.rate, options.megabytes, options.part_megabytes, options.rounds) <= 0 or options.round_trip_ms < 0:
        parser.error("the rate, the sizes, the round trip and the rounds must be positive")
    setup = Setup(
        options.hosts,
        options.rate * MB,
        round(options.megabytes * MB),
        round(options.part_megabytes * MB),
        options.round_trip_ms,
        options.checkout,
        options.binary,
    )
    print(f"{'SYSTEM':<8}{'CASE':<22}{'SECONDS':>9}{'LINK NEEDS':>12}{'RATIO':>8}", flush=True)
    for system in options.on or ["Mobula"]:
        for case, (seconds, busiest_bytes) in run(setup, system, options.cases, options.rounds):
            needs = busiest_bytes / setup.rate
            limit = f"{needs:>12.4f}{seconds / needs:>8.2f}" if needs else ""
            print(f"{system:<8}{case:<22}{seconds:>9.4f}{limit}", flush=True)


if __name__ == "__main__":
    main()
