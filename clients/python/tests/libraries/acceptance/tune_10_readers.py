"""TensorBoard and pandas read the results."""

import json
import tempfile
from pathlib import Path

import pandas
import ray
from ray import tune
from tensorboard.backend.event_processing.event_accumulator import EventAccumulator

ADDED = {
    "timestamp", "checkpoint_dir_name", "done", "training_iteration", "trial_id", "date", "time_this_iter_s",
    "time_total_s", "pid", "hostname", "node_ip", "time_since_restore", "iterations_since_restore",
}  # fmt: skip


def objective(config):
    for step in range(3):
        tune.report({"loss": config["lr"] * step, "nested": {"k": step}})


ray.init(num_cpus=2)
with tempfile.TemporaryDirectory() as storage:
    results = tune.Tuner(
        objective, param_space={"lr": tune.grid_search([0.5, 2.0])}, run_config=tune.RunConfig(storage_path=storage)
    ).fit()
    assert set(results.get_dataframe().columns) == ADDED | {"loss", "nested/k", "config/lr", "logdir"}
    for result in results:
        lr = result.config["lr"]
        events = EventAccumulator(result.path).Reload()
        assert [(event.step, event.value) for event in events.Scalars("ray/tune/loss")] == [
            (1, 0),
            (2, lr),
            (3, 2 * lr),
        ]
        table = pandas.read_csv(Path(result.path, "progress.csv"))
        assert set(table.columns) == ADDED | {"loss", "nested/k"}
        assert list(table["loss"]) == list(result.metrics_dataframe["loss"]) == [0, lr, 2 * lr]
        assert list(pandas.read_json(Path(result.path, "result.json"), lines=True)["config"]) == [{"lr": lr}] * 3
        assert json.loads(Path(result.path, "params.json").read_text()) == {"lr": lr}
