"""A Trainable class is saved every second step; its best checkpoint loads and goes on."""

import tempfile
from pathlib import Path

import ray
from ray import tune


class Climber(tune.Trainable):
    def setup(self, config):
        self.position = 0

    def step(self):
        self.position += self.config["stride"]
        return {"position": self.position, "height": -abs(self.position - 8)}

    def save_checkpoint(self, checkpoint_dir):
        Path(checkpoint_dir, "position").write_text(str(self.position))

    def load_checkpoint(self, checkpoint_dir):
        self.position = int(Path(checkpoint_dir, "position").read_text())


ray.init(num_cpus=2)
with tempfile.TemporaryDirectory() as storage:
    analysis = tune.run(
        Climber,
        config={"stride": tune.grid_search([1, 2])},
        stop={"training_iteration": 6},
        checkpoint_freq=2,
        storage_path=storage,
    )
    trial = analysis.get_best_trial("height", "max", scope="all")
    assert trial.config == {"stride": 2}
    assert len(list(Path(trial.path).glob("checkpoint_*"))) == 3
    climber = Climber(trial.config)
    climber.restore(analysis.get_best_checkpoint(trial, "height", "max"))
    assert climber.train()["position"] == 10
