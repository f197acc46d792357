"""What the tests of Tune share. Workers import it too."""

import json
from pathlib import Path

from mobula import tune


def counting(config):
    """Adds x to its score at each step, with a checkpoint.

    It fails at step fail_at for as long as the file broken exists.
    """
    checkpoint = tune.get_checkpoint()
    state = checkpoint.to_dict() if checkpoint else {"step": 0, "score": 0}
    while state["step"] < config.get("steps", 1000):
        state = {"step": state["step"] + 1, "score": state["score"] + config.get("x", 1)}
        if state["step"] == config.get("fail_at") and Path(config["broken"]).exists():
            raise KeyError("broken")
        tune.report(state, checkpoint=tune.Checkpoint.from_dict(state))


class Counting(tune.Trainable):
    """Adds x to its score at each step."""

    def setup(self, config, start=0):
        self.score = start

    def step(self):
        self.score += self.config.get("x", 1)
        return {"step": self.iteration + 1, "score": self.score}

    def save_checkpoint(self, checkpoint_dir):
        return {"score": self.score}

    def load_checkpoint(self, checkpoint):
        self.score = checkpoint["score"]

    def cleanup(self):
        Path(self.logdir, "cleaned").touch()


def run(storage, trainable, xs=None, **options):
    """Runs a quiet experiment in storage/e, over a grid of x."""
    config = {**options.pop("config", {}), **({} if xs is None else {"x": tune.grid_search(xs)})}
    return tune.run(trainable, **{"name": "e", "config": config, "storage_path": storage, "verbose": 0, **options})


def logged(trial, metric):
    return [json.loads(line).get(metric) for line in Path(trial.path, "result.json").read_text().splitlines()]


def last(analysis, metric):
    return [trial.last_result.get(metric) for trial in analysis.trials]
