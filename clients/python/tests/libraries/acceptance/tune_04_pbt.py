"""The best learning rate falls as training goes on, so a population that follows it beats every constant rate."""

import json
import math
import random
import tempfile
from pathlib import Path

import ray
from ray import tune
from ray.tune.schedulers import PopulationBasedTraining

STEPS = 40


def gain(lr, step):
    return math.exp(-((math.log2(lr) + step / 8) ** 2))


def objective(config):
    step = 0
    score = 0.0
    if checkpoint := tune.get_checkpoint():
        with checkpoint.as_directory() as directory:
            step, score = json.loads(Path(directory, "state.json").read_text())
    while True:
        step, score = step + 1, score + gain(config["lr"], step)
        with tempfile.TemporaryDirectory() as directory:
            Path(directory, "state.json").write_text(json.dumps([step, score]))
            tune.report({"score": score, "step": step}, checkpoint=tune.Checkpoint.from_directory(directory))


random.seed(0)
scheduler = PopulationBasedTraining(
    time_attr="step",
    perturbation_interval=4,
    hyperparam_mutations={"lr": tune.loguniform(0.01, 1)},
    perturbation_factors=(0.5, 1.2),
    quantile_fraction=0.5,
    synch=True,
)
ray.init(num_cpus=2)
with tempfile.TemporaryDirectory() as storage:
    results = tune.Tuner(
        objective,
        param_space={"lr": tune.grid_search([1.0, 0.5, 0.25, 0.125])},
        tune_config=tune.TuneConfig(metric="score", mode="max", scheduler=scheduler, reuse_actors=True),
        run_config=tune.RunConfig(storage_path=storage, stop={"step": STEPS}),
    ).fit()
    assert len(Path(results.experiment_path, "pbt_global.txt").read_text().splitlines()) >= 5
constant = max(sum(gain(2 ** (-n / 10), step) for step in range(STEPS)) for n in range(70))
best = results.get_best_result().metrics
print(f"{best['score']:.1f} against {constant:.1f} at the best constant rate")
assert best["step"] == STEPS and best["score"] > constant
