"""The first generation of the API: a registered function with a reporter, and run_experiments."""
# not on Ray: it has dropped this form

import tempfile
from pathlib import Path

import ray
from ray.tune import grid_search, register_trainable, run_experiments


def my_func(config, reporter):
    i = 0
    while True:
        reporter(timesteps_total=i, mean_accuracy=i ** config["alpha"])
        i += config["beta"]


register_trainable("my_func", my_func)
ray.init(num_cpus=2)
with tempfile.TemporaryDirectory() as storage:
    trials = run_experiments(
        {
            "my_experiment": {
                "run": "my_func",
                "resources": {"cpu": 1, "gpu": 0},
                "stop": {"mean_accuracy": 100},
                "config": {"alpha": grid_search([1, 2]), "beta": grid_search([1, 3])},
                "local_dir": storage,
            }
        }
    )
    assert [trial.last_result["mean_accuracy"] for trial in trials] == [100, 100, 102, 144]
    for name in ("result.json", "params.json", "progress.csv", "events.out.tfevents.*"):
        assert len(list(Path(storage, "my_experiment").glob(f"*/{name}"))) == 4
