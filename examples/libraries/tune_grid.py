"""A grid search over three learning rates: one is too small, one converges, and one diverges.

Run it with `python examples/libraries/tune_grid.py`. It needs Mobula's `tune` extra.
"""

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
