"""Tunes a small classifier of handwritten digits with ASHA, which stops most of the 24 trials early.

Run it with `python examples/libraries/tune_asha.py`. It needs Mobula's `tune` extra and scikit-learn.
"""

from sklearn.datasets import load_digits
from sklearn.model_selection import train_test_split
from sklearn.neural_network import MLPClassifier

from mobula import tune

EPOCHS = 18


def train(config, data):
    """Trains until the scheduler stops the trial."""
    images, test_images, labels, test_labels = data
    network = MLPClassifier(
        [config["width"]], config["activation"], learning_rate_init=config["lr"], alpha=config["decay"], random_state=0
    )
    while True:
        network.partial_fit(images, labels, classes=range(10))
        tune.report({"accuracy": network.score(test_images, test_labels), "loss": network.loss_})


digits = load_digits()
results = tune.Tuner(
    tune.with_parameters(train, data=train_test_split(digits.data / 16, digits.target, random_state=0)),
    param_space={
        "lr": tune.loguniform(1e-4, 1e-1),
        "decay": tune.loguniform(1e-5, 1),
        "width": tune.choice([16, 32, 64]),
        "activation": tune.choice(["relu", "tanh"]),
    },
    tune_config=tune.TuneConfig(
        metric="accuracy",
        mode="max",
        num_samples=24,
        search_alg=tune.search.BasicVariantGenerator(random_state=0),
        scheduler=tune.schedulers.ASHAScheduler(max_t=EPOCHS, grace_period=2, reduction_factor=3),
        max_concurrent_trials=4,
        reuse_actors=True,
    ),
    run_config=tune.RunConfig(name="digits"),
).fit()
epochs = sum(result.metrics["training_iteration"] for result in results)
print(f"{epochs} of {24 * EPOCHS} epochs were run. See them with: mobula tune report {results.experiment_path}")
assert results.get_best_result().metrics["accuracy"] > 0.94
assert epochs < 0.75 * 24 * EPOCHS
