"""Ray's Tune: a grid, parameters that are given before init, a failure, and a retry from a checkpoint."""

import json
import pathlib
import subprocess
import sys
import tempfile

import ray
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
grid = tune.Tuner(
    tune.with_parameters(objective, offset=10), param_space={"x": tune.grid_search([1, 2])}, run_config=run
).fit()
assert tune.Tuner.__module__ == "ray.tune.tuner"
assert grid.get_best_result("score", "max").metrics["score"] == 12
assert grid.num_errors == 1 and "one is refused" in str(grid.errors[0])

listing = [
    sys.executable,
    "-m",
    "mobula",
    "list",
    "libraries",
    "--json",
    "--address",
    ray.init(ignore_reinit_error=True)["session_dir"],
]


def document():
    return next(
        row["status"] for row in json.loads(subprocess.check_output(listing))["libraries"] if row["library"] == "tune"
    )


assert "objective.train" in {
    task.func_or_class_name for task in ray.util.state.list_tasks(limit=10_000, raise_on_missing_output=False)
}
assert (document()["state"], document()["total"]) == ("FINISHED", 2)
failed, finished = sorted(document()["trials"], key=lambda trial: trial["config"]["x"])
assert (
    "one is refused" in failed["error"] and finished["curves"] == {"score": [[1, 0], [2, 12]]} and finished["actor"]
), (failed, finished)
