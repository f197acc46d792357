"""An asynchronous parameter server learns house prices from sales.csv, which is generated."""

from pathlib import Path

import numpy as np

import mobula

WORKERS, STEPS, RATE = 4, 500, 0.01
HELD_BACK = 160  # sales that are not learnt from, to measure the error on


@mobula.remote
class ParameterServer:
    """Keeps the weights of a linear model."""

    def __init__(self, size: int) -> None:
        self.weights = np.zeros(size)

    def push(self, gradient: np.ndarray) -> np.ndarray:
        """Applies a gradient, which may be of older weights, and returns the new ones."""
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
    """Returns features and prices. The first feature is 1, and the others have mean 0 and deviation 1, so that one rate suits all."""
    table = np.loadtxt(Path(__file__).with_name("sales.csv"), delimiter=",", skiprows=1)
    columns = table[:, :-1]
    return np.column_stack([np.ones(len(table)), (columns - columns.mean(0)) / columns.std(0)]), table[:, -1]


def main() -> None:
    features, prices = read_sales()
    server = ParameterServer.remote(features.shape[1])
    parts = np.array_split(np.arange(HELD_BACK, len(prices)), WORKERS)
    mobula.get([learn.remote(server, features[part], prices[part]) for part in parts])
    errors = features[:HELD_BACK] @ mobula.get(server.pull.remote()) - prices[:HELD_BACK]
    print(f"mean error on unseen sales: {np.abs(errors).mean():.0f}")


if __name__ == "__main__":
    main()
