"""Finds a learning rate schedule with population based training.

All four trials start with a rate that is too small, and the scheduler raises the rates during training.

Run it with `python examples/libraries/tune_pbt.py`. It needs Mobula's `tune` extra.
"""

import random

from mobula import tune


class Descent(tune.Trainable):
    """Minimizes w² by gradient descent."""

    def setup(self, config):
        """Begins far from the minimum."""
        self.w = 10.0

    def step(self):
        """Runs one step of gradient descent."""
        self.w -= self.config["lr"] * 2 * self.w
        return {"loss": self.w**2}

    def save_checkpoint(self, checkpoint_dir):
        """Returns the state, which the scheduler may copy to a worse trial."""
        return {"w": self.w}

    def load_checkpoint(self, checkpoint):
        """Restores the state from a checkpoint."""
        self.w = checkpoint["w"]


random.seed(0)
scheduler = tune.schedulers.PopulationBasedTraining(
    time_attr="training_iteration",
    perturbation_interval=4,
    hyperparam_mutations={"lr": tune.loguniform(0.001, 0.1)},
    perturbation_factors=(2, 0.5),
    quantile_fraction=0.5,
    synch=True,
)
results = tune.Tuner(
    Descent,
    param_space={"lr": tune.grid_search([0.001, 0.002, 0.004, 0.008])},
    tune_config=tune.TuneConfig(metric="loss", mode="min", scheduler=scheduler),
    run_config=tune.RunConfig(stop={"training_iteration": 40}),
).fit()
without_pbt = (10 * (1 - 2 * 0.008) ** 40) ** 2
assert results.get_best_result().metrics["loss"] < without_pbt / 10
