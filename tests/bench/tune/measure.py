"""What Tune itself costs: whole programs, from the start of Python to its end, whose trials do nothing but report.

Every trial has a fresh process, and every result is written as JSON, CSV and TensorBoard events. Ray takes seconds for
a trial, so it gets fewer of them, and the two sides are compared by their rates within ``fit``.
"""

from __future__ import annotations

import json
import subprocess
import sys
import time
from pathlib import Path
from typing import NamedTuple

from sample import QUICK, SYSTEM, main, record

PROGRAM = """
import json, pathlib, re, sys, time
import ray
from ray import tune

trials, reports = map(int, sys.argv[1:3])

def objective(config):
    for step in range(reports):
        tune.report({"score": config["x"] * step})

ray.init()
began = time.perf_counter()
results = tune.Tuner(
    objective,
    param_space={"x": tune.uniform(0, 1)},
    tune_config=tune.TuneConfig(metric="score", mode="max", num_samples=trials),
    run_config=tune.RunConfig(name="run", storage_path=sys.argv[3]),
).fit()
fit_s = time.perf_counter() - began
assert results.get_best_result().config["x"] == max(result.config["x"] for result in results)
peak_kib = int(re.search(r"VmHWM:\\s*(\\d+)", pathlib.Path("/proc/self/status").read_text())[1])
pathlib.Path("cost.json").write_text(json.dumps([fit_s, peak_kib * 1024 / 1e6]))
"""


class Cost(NamedTuple):
    """What a program took."""

    whole_s: float
    fit_s: float
    driver_mb: float


def run(trials: int, reports: int) -> Cost:
    """Runs the program, and checks that it wrote every result."""
    Path("program.py").write_text(PROGRAM)
    storage = Path(f"results_{time.time_ns()}").resolve()
    runner = [] if SYSTEM == "Ray" else ["-m", "mobula.ray"]
    began = time.perf_counter()
    subprocess.run([sys.executable, *runner, "program.py", str(trials), str(reports), str(storage)], check=True)
    whole_s = time.perf_counter() - began
    assert sum(path.read_bytes().count(b"\n") for path in storage.glob("run/*/result.json")) == trials * reports
    return Cost(whole_s, *json.loads(Path("cost.json").read_text()))


def four_trials() -> None:
    """Measures the smallest experiment."""
    cost = run(1 if QUICK else 4, 3)
    record("costs", "4 trials, from start to exit", "s", cost.whole_s)
    record("costs", "4 trials, peak memory of the driver", "MB", cost.driver_mb)


def many_trials() -> None:
    """Measures what a trial costs."""
    trials = 1 if QUICK else 4 if SYSTEM == "Ray" else 200
    cost = run(trials, 3)
    record("costs", "Trials of 3 reports", "trials/s", trials / cost.fit_s)
    if SYSTEM == "Mobula":
        record("costs", f"{trials} such trials, from start to exit", "s", cost.whole_s)


def many_reports() -> None:
    """Measures what a report costs."""
    trials = 1 if QUICK else 2 if SYSTEM == "Ray" else 100
    cost = run(trials, 300)
    record("costs", "Trials of 300 reports", "reports/s", trials * 300 / cost.fit_s)
    if SYSTEM == "Mobula":
        record("costs", f"{trials} such trials, from start to exit", "s", cost.whole_s)
        record("costs", f"{trials} such trials, peak memory of the driver", "MB", cost.driver_mb)


if __name__ == "__main__":
    main(four_trials, many_trials, many_reports)
