"""A grid over learning rates: one is too timid, one diverges, and one is right."""

from mobula import tune


def descend(config):
    """Minimizes (w - 3)² by gradient descent."""
    w = 0.0
    for _ in range(20):
        w -= config["lr"] * 2 * (w - 3)
        tune.report({"loss": (w - 3) ** 2})


results = tune.Tuner(
    descend,
    param_space={"lr": tune.grid_search([0.001, 0.1, 1.1])},
    tune_config=tune.TuneConfig(metric="loss", mode="min"),
).fit()
assert results.get_best_result().config == {"lr": 0.1}
