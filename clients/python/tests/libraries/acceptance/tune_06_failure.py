"""One of eight trials raises. The others end, and the results have its exception."""

import tempfile
from pathlib import Path

import ray
from ray import tune


def objective(config):
    return {"score": 1 / (config["x"] - 5)}


ray.init(num_cpus=2)
with tempfile.TemporaryDirectory() as storage:
    results = tune.Tuner(
        objective, param_space={"x": tune.grid_search(list(range(8)))}, run_config=tune.RunConfig(storage_path=storage)
    ).fit()
    assert (results.num_errors, results.num_terminated) == (1, 7)
    assert isinstance(results.errors[0], ZeroDivisionError)
    assert "line 11, in objective" in Path(results[5].path, "error.txt").read_text()
    assert results.get_best_result("score", "max").config == {"x": 6}
