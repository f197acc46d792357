"""Trains a model of house prices with an asynchronous parameter server, on the synthetic data in sales.csv.

Run it with `python examples/houses/houses.py`. It needs numpy.
"""

from pathlib import Path

import numpy as np

import mobula

WORKERS = 4
STEPS = 500
RATE = 0.01
TEST_SIZE = 160  # the number of sales that are left out of training, to measure the error


@mobula.remote
class ParameterServer:
    """Keeps the weights of a linear model."""

    def __init__(self, size: int) -> None:
        self.weights = np.zeros(size)

    def push(self, gradient: np.ndarray) -> np.ndarray:
        """Applies a gradient, which may have been computed from older weights, and returns the new weights."""
        self.weights -= RATE * gradient
        return self.weights

    def pull(self) -> np.ndarray:
        """Returns the weights."""
        return self.weights


@mobula.remote
def learn(server: mobula.ActorHandle, features: np.ndarray, prices: np.ndarray) -> None:
    """Pushes gradients of the squared error on a part of the sales. It never waits for other workers."""
    weights = mobula.get(server.pull.remote())
    for _ in range(STEPS):
        gradient = features.T @ (features @ weights - prices) / len(prices)
        weights = mobula.get(server.push.remote(gradient))


def read_sales() -> tuple[np.ndarray, np.ndarray]:
    """Returns the features and the prices.

    The first feature is always 1. The others are standardized, so that one learning rate suits all weights.
    """
    table = np.loadtxt(Path(__file__).with_name("sales.csv"), delimiter=",", skiprows=1)
    columns = table[:, :-1]
    return np.column_stack([np.ones(len(table)), (columns - columns.mean(0)) / columns.std(0)]), table[:, -1]


def main() -> None:
    features, prices = read_sales()
    server = ParameterServer.remote(features.shape[1])
    parts = np.array_split(np.arange(TEST_SIZE, len(prices)), WORKERS)
    mobula.get([learn.remote(server, features[part], prices[part]) for part in parts])
    errors = features[:TEST_SIZE] @ mobula.get(server.pull.remote()) - prices[:TEST_SIZE]
    print(f"mean error on unseen sales: {np.abs(errors).mean():.0f}")


if __name__ == "__main__":
    main()
