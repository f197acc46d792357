"""A Tune experiment with two trials, stored in the directory that the first argument names."""

import sys
from typing import Any

import mobula
from mobula import tune


def descend(config: dict[str, Any]) -> None:
    print(f"descending at {config['rate']}")
    for loss in 1, float("nan"), 1 - config["rate"]:
        tune.report({"loss": loss, "<img src=x onerror=alert(1)>": -loss})


mobula.init()
tune.Tuner(
    descend,
    param_space={"rate": tune.grid_search([0.25, 0.75])},
    tune_config=tune.TuneConfig(metric="loss", mode="min", reuse_actors=True, max_concurrent_trials=1),
    run_config=tune.RunConfig(name="rates", storage_path=sys.argv[1], verbose=0),
).fit()
print(f"job {mobula.get_runtime_context().get_job_id()}\n", end="", flush=True)
