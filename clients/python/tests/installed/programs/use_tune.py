"""Searches with Optuna and a scheduler, and reads the results as a table."""

import os

import mobula
from mobula import tune
from mobula.tune.schedulers import ASHAScheduler
from mobula.tune.search.optuna import OptunaSearch


def objective(config: dict[str, float]) -> None:
    for step in range(1, 4):
        tune.report({"loss": (config["x"] - config["n"]) ** 2 + config["offset"] / step})


mobula.init(num_cpus=2)
results = tune.Tuner(
    objective,
    param_space={"x": tune.loguniform(0.1, 10), "n": tune.randint(1, 5), "offset": tune.choice([1, 2])},
    tune_config=tune.TuneConfig(
        metric="loss", mode="min", search_alg=OptunaSearch(seed=1), scheduler=ASHAScheduler(max_t=3), num_samples=4
    ),
    run_config=tune.RunConfig(storage_path=os.path.abspath("results")),
).fit()
assert len(results) == 4 and not results.errors
assert results.get_dataframe()["loss"].min() == results.get_best_result().metrics["loss"]
