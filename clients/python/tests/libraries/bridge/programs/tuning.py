"""Ray's Tune: a grid, parameters that are given before init, a failure, and a retry from a checkpoint."""

import pathlib
import sys
import tempfile

from ray import tune


def objective(config, offset):
    assert "mobula.tune" not in sys.modules
    if config["x"] == 1:
        raise ValueError("one is refused")
    if tune.get_checkpoint() is None:
        with tempfile.TemporaryDirectory() as directory:
            pathlib.Path(directory, "state").write_text("saved")
            tune.report({"score": 0}, checkpoint=tune.Checkpoint.from_directory(directory))
        raise RuntimeError("once more")
    tune.report({"score": config["x"] + offset})


run = tune.RunConfig(failure_config=tune.FailureConfig(max_failures=1), verbose=0)
grid = tune.Tuner(tune.with_parameters(objective, offset=10), param_space={"x": tune.grid_search([1, 2])}, run_config=run).fit()
assert tune.Tuner.__module__ == "ray.tune.tuner"
assert grid.get_best_result("score", "max").metrics["score"] == 12
assert grid.num_errors == 1 and "one is refused" in str(grid.errors[0])
