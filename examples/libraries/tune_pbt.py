"""Population based training finds a schedule: all four trials begin with too small a rate, and the population raises it as it trains."""

import random

from mobula import tune


class Descent(tune.Trainable):
    """Minimizes w² by gradient descent."""

    def setup(self, config):
        """Begins far from the minimum."""
        self.w = 10.0

    def step(self):
        """Does one step."""
        self.w -= self.config["lr"] * 2 * self.w
        return {"loss": self.w**2}

    def save_checkpoint(self, checkpoint_dir):
        """Returns the state that a worse trial takes over."""
        return {"w": self.w}

    def load_checkpoint(self, checkpoint):
        """Takes it over."""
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
