"""The suite ``network`` of ``make bench``.

More hosts have slower links, so that the links are the limit, and not two processors that encrypt for all hosts.
"""

from __future__ import annotations

from dataclasses import replace

from sample import QUICK, SYSTEM, main, record

from network.lab import MB, Setup
from network.runs import CASES, run

_BY_SIZE = ["one_value", "many_values", "by_value", "shuffle", "allreduce", "broadcast"]
_EVERY = [case for case in CASES["Mobula"] if not case.endswith("_update")]  # The suite ``weights`` has those.
RUNS = {
    "eight": (Setup(8, 15 * MB, 50 * MB), _EVERY),
    "small": (Setup(8, 15 * MB, 10 * MB, part=150_000), _BY_SIZE),
    "many": (Setup(24, 4 * MB, 16 * MB), [*_BY_SIZE, "working_dir", "slow_reader"]),
    "distant": (Setup(8, 4 * MB, 16 * MB, round_trip_ms=20), ["plain_tcp", "shards", "urgent", *_BY_SIZE]),
}
"""The hosts and the cases of each table. A process passes on each delayed frame, so "distant" has the slowest links."""


def measure(table: str) -> None:
    setup, cases = RUNS[table]
    if SYSTEM != "Mobula" and table == "many":  # The other cases would take the peers many minutes.
        cases = ["one_value", "allreduce"]
    if QUICK:
        setup = replace(setup, members=4, size=4 * MB)
        cases = [case for case in cases if case != "power_cut"]  # So small a value may have no relay.
    for case, (seconds, busiest_bytes) in run(setup, SYSTEM, cases):
        if case == "urgent" or not busiest_bytes:
            record(table, case, "ms", 1000 * seconds)
        else:
            record(table, case, "", seconds * setup.rate / busiest_bytes)


if __name__ == "__main__":
    main(measure)
