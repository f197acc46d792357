"""New versions of a model's weights reach eight hosts, on the limited links of the suite ``network``."""

from __future__ import annotations

from network.lab import MB, Setup
from network.runs import run
from sample import QUICK, SYSTEM, main, record

CASES = {
    "one_copy": "One whole copy to one host",
    "one_value": "A plain broadcast to all hosts",
    "sparse_update": "An update of all hosts, if 1 % of the weights have changed",
    "dense_update": "An update of all hosts, if all weights have changed",
}


def measure() -> None:
    setup = Setup(4, 15 * MB, 4 * MB) if QUICK else Setup(8, 15 * MB, 50 * MB)
    seconds = {case: sample.seconds for case, sample in run(setup, SYSTEM, list(CASES))}
    for case, name in CASES.items():
        record("times", name, "s", seconds[case])
    record("ratios", "A sparse update, divided by one whole copy", "", seconds["sparse_update"] / seconds["one_copy"])
    record("ratios", "A dense update, divided by a plain broadcast", "", seconds["dense_update"] / seconds["one_value"])


if __name__ == "__main__":
    main(measure)
