"""Optuna finds the minimum of a quadratic in 100 trials: one at a time, so that its seed decides them."""

import tempfile

import ray
from ray import tune
from ray.tune.search.optuna import OptunaSearch


def objective(config):
    return {"loss": (config["x"] - 6) ** 2 + 1}


ray.init(num_cpus=2)
with tempfile.TemporaryDirectory() as storage:
    results = tune.Tuner(
        objective,
        param_space={"x": tune.uniform(-10, 10)},
        tune_config=tune.TuneConfig(
            metric="loss", mode="min", search_alg=OptunaSearch(seed=1), num_samples=100, max_concurrent_trials=1
        ),
        run_config=tune.RunConfig(storage_path=storage),
    ).fit()
best = results.get_best_result()
near = sum(abs(result.config["x"] - 6) < 2 for result in results)
print(best.config, f"{near} trials near it")
assert len(results) == 100 and abs(best.config["x"] - 6) < 0.3
assert near > 32, "by chance it would be 20"
