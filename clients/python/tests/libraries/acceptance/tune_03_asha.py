"""ASHA finds one of the best of 50 random samples with a fraction of the iterations."""

import math
import tempfile

import ray
from ray import tune
from ray.tune.schedulers import ASHAScheduler
from ray.tune.search.basic_variant import BasicVariantGenerator


def accuracy(config, epoch):
    return (1 - 0.2 * abs(math.log10(config["lr"]) + 2.5)) * (1 - math.exp(-epoch * config["pace"]))


def objective(config):
    for epoch in range(1, 28):
        tune.report({"accuracy": accuracy(config, epoch)})


ray.init(num_cpus=2)
with tempfile.TemporaryDirectory() as storage:
    results = tune.Tuner(
        objective,
        param_space={"lr": tune.loguniform(1e-5, 1), "pace": tune.uniform(0.300, 0.303)},
        tune_config=tune.TuneConfig(
            metric="accuracy",
            mode="max",
            num_samples=50,
            scheduler=ASHAScheduler(max_t=27, reduction_factor=3),
            search_alg=BasicVariantGenerator(random_state=1),
        ),
        run_config=tune.RunConfig(storage_path=storage),
    ).fit()
iterations = sum(result.metrics["training_iteration"] for result in results)
print(f"{iterations} of {50 * 27} iterations")
assert iterations < 0.4 * 50 * 27
full_run = sorted((result.config for result in results), key=lambda config: -accuracy(config, 27))
assert results.get_best_result().config in full_run[:3]
