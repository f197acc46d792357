"""The built-in network of dense layers, in NumPy."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

import numpy as np

from mobula.rl._models.network import Layout, views
from mobula.rl._types import Array

if TYPE_CHECKING:
    from torch import nn


def _sigmoid(x: Array) -> Array:
    return 0.5 + 0.5 * np.tanh(0.5 * x)


# Each function, and its slope at an input x with the output y.
_ACTIVATIONS: dict[str, tuple[Callable[[Array], Array], Callable[[Array, Array], Array | float]]] = {
    "linear": (lambda x: x, lambda x, y: 1.0),
    "tanh": (np.tanh, lambda x, y: 1 - y * y),
    "relu": (lambda x: np.maximum(x, 0), lambda x, y: x > 0),
    "elu": (lambda x: np.maximum(x, np.expm1(np.minimum(x, 0))), lambda x, y: np.minimum(y, 0) + 1),
    "silu": (lambda x: x * _sigmoid(x), lambda x, y: y + _sigmoid(x) * (1 - y)),
}


class _Layer:
    """A layer whose weights and gradients are views of the network's vectors."""

    def __init__(self, name: str, activation: str, weights: dict[str, Array], gradients: dict[str, Array]) -> None:
        self._matrix = weights[f"{name}.weight"]
        self._bias = weights[f"{name}.bias"]
        self._by_matrix = gradients[f"{name}.weight"]
        self._by_bias = gradients[f"{name}.bias"]
        self._activate, self._slope = _ACTIVATIONS[activation]

    def infer(self, rows: Array) -> Array:
        return self._activate(rows.dot(self._matrix.T) + self._bias)

    def forward(self, rows: Array) -> Array:
        self._rows = rows
        self._sums = rows.dot(self._matrix.T)
        self._sums += self._bias
        self._outputs = self._activate(self._sums)
        return self._outputs

    def backward(self, by_outputs: Array) -> Array:
        by_sums = by_outputs * self._slope(self._sums, self._outputs)
        np.dot(by_sums.T, self._rows, out=self._by_matrix)
        by_sums.sum(0, out=self._by_bias)
        return by_sums.dot(self._matrix)


class DenseNetwork:
    """A Network. Threads may call ``infer`` at the same time."""

    input_dtype: type = np.float32

    def __init__(self, layout: Layout, rng: np.random.Generator) -> None:
        self._layout = layout
        initial = layout.initial_weights(rng)
        self.shapes = {name: part.shape for name, part in initial.items()}
        self.weights = np.concatenate([part.ravel() for part in initial.values()])
        self._gradient = np.zeros_like(self.weights)
        self._free = layout.free_outputs  # they are the first weights
        weights = views(self.weights, self.shapes)
        gradients = views(self._gradient, self.shapes)
        self._trunk, self._pi, self._vf = (
            [_Layer(f"{stack}.{i}", layer.activation, weights, gradients) for i, layer in enumerate(layers)]
            for stack, layers in layout.stacks.items()
        )

    def frozen(self) -> list[slice]:
        return []

    def get_buffers(self) -> dict[str, Array]:
        return {}

    def set_buffers(self, buffers: Mapping[str, Array]) -> None:
        if buffers:
            raise ValueError(f"the weights belong to another network: this one has no {', '.join(buffers)}")

    def act(self, rows: Array, explore: bool) -> tuple[Array, None]:
        return self.infer(rows), None

    def infer(self, rows: Array) -> Array:
        for layer in self._trunk + self._pi:
            rows = layer.infer(rows)
        return self._with_free(rows)

    def forward(self, rows: Array) -> tuple[Array, Array]:
        features = _forward(self._trunk, rows)
        values = _forward(self._vf, features)[:, 0] if self._vf else np.zeros(len(rows), np.float32)
        return self._with_free(_forward(self._pi, features)), values

    def backward(self, by_outputs: Array, by_values: Array) -> Array:
        if self._free:
            self._gradient[: self._free] = by_outputs[:, -self._free :].sum(0)
            by_outputs = by_outputs[:, : -self._free]
        by_features = _backward(self._pi, by_outputs)
        if self._vf:
            by_features += _backward(self._vf, by_values[:, None])
        _backward(self._trunk, by_features)
        return self._gradient

    def as_torch(self) -> nn.Module:
        from mobula.rl._models.torch_network import BuiltIn

        return BuiltIn.over(self._layout, self.weights)

    def _with_free(self, outputs: Array) -> Array:
        return np.hstack([outputs, self.weights[None, : self._free].repeat(len(outputs), 0)]) if self._free else outputs


def _forward(layers: list[_Layer], rows: Array) -> Array:
    for layer in layers:
        rows = layer.forward(rows)
    return rows


def _backward(layers: list[_Layer], gradient: Array) -> Array:
    for layer in reversed(layers):
        gradient = layer.backward(gradient)
    return gradient
