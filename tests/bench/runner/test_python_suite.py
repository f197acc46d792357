"""Tests how the suite of Ray's microbenchmarks takes its samples."""

import runpy
import time

import pytest
from sample import ROOT


def test_a_slow_warm_up_is_not_a_sample(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(ROOT / "clients/python/src")
    rates = runpy.run_path(str(ROOT / "tests/bench/python/measure.py"))["rates"]
    durations: list[int] = []
    with monkeypatch.context() as patch:
        patch.setattr(time, "perf_counter", lambda: sum(durations))
        samples = rates(lambda: durations.append(1 if durations else 100), 10)
    assert samples == [10]
