"""A grid of two by two over a function that reports three scores."""

import tempfile
from pathlib import Path

import ray
from ray import tune


def objective(config):
    for step in range(3):
        tune.report({"score": config["a"] * config["b"] + step})


ray.init(num_cpus=2)
with tempfile.TemporaryDirectory() as storage:
    results = tune.Tuner(
        objective,
        param_space={"a": tune.grid_search([1, 2]), "b": tune.grid_search([10, -10])},
        tune_config=tune.TuneConfig(metric="score", mode="max"),
        run_config=tune.RunConfig(storage_path=storage),
    ).fit()
    best = results.get_best_result()
    print(best.config)
    assert best.config == {"a": 2, "b": 10}
    assert [result.metrics["score"] for result in results] == [12, 22, -8, -18]
    assert sum(len(Path(result.path, "result.json").read_text().splitlines()) for result in results) == 12
