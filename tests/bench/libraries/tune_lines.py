"""What Tune itself costs: whole programs, from the start of Python to its end, whose trials do nothing but report.

Every trial has a fresh process, and every result is written as JSON, CSV and TensorBoard events. Ray takes seconds for a trial, so a quick run gives
it fewer of them, and the two sides are compared by their rates within ``fit``.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from pathlib import Path
from typing import NamedTuple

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


def run(peer: bool, trials: int, reports: int) -> Cost:
    """Runs the program, and checks that it wrote every result."""
    Path("program.py").write_text(PROGRAM)
    storage = Path(f"results_{time.time_ns()}").resolve()
    runner = [] if peer else ["-m", "mobula.ray"]
    env = {name: value for name, value in os.environ.items() if name != "PYTHONDONTWRITEBYTECODE"}  # pip compiles what it installs
    began = time.perf_counter()
    subprocess.run([sys.executable, *runner, "program.py", str(trials), str(reports), str(storage)], env=env, check=True)
    whole_s = time.perf_counter() - began
    assert sum(path.read_bytes().count(b"\n") for path in storage.glob("run/*/result.json")) == trials * reports
    return Cost(whole_s, *json.loads(Path("cost.json").read_text()))


def four_trials(peer: bool, quick: bool) -> dict[str, float]:
    """Measures the smallest experiment: the better of two runs, since the first may compile modules."""
    cost = min(run(peer, 4, 3) for _ in range(2))
    return {"tune: 4 trials, start to end (s)": cost.whole_s, "tune: the driver of 4 trials (MB)": cost.driver_mb}


def many_trials(peer: bool, quick: bool) -> dict[str, float]:
    """Measures what a trial costs."""
    trials = 8 if peer and quick else 200
    cost = run(peer, trials, 3)
    whole = {"tune: 200 trials, start to end (s)": cost.whole_s} if trials == 200 else {}
    return {**whole, "tune: trials of 3 reports (trials/s)": trials / cost.fit_s}


def many_reports(peer: bool, quick: bool) -> dict[str, float]:
    """Measures what a report costs. Ray would need an hour for 1,000 trials, so it never gets them all."""
    trials = (4 if quick else 50) if peer else 1000
    cost = run(peer, trials, 300)
    whole = {"tune: 1,000 trials of 300 reports, start to end (s)": cost.whole_s, "tune: the driver of those (MB)": cost.driver_mb}
    return {**({} if peer else whole), "tune: trials of 300 reports (reports/s)": trials * 300 / cost.fit_s}


MEASUREMENTS = [four_trials, many_trials, many_reports]
